//! Identifies the object that holds a name, if a provider refuses a create without saying which.
//!
//! After a rename, the old object may hold the name while its deletion waits for the new object.
//! Naming that object makes the state machine delete it first. Someone else may hold the name
//! instead, so the old object is named only if its properties show the same name.

use anneal_provider_core::{Applied, Failure, FailureClass, is_hosted};
use anneal_store::replica::Replica;
use serde_json::Value as Json;

use super::call::ProviderResponse;
use super::request::ProviderRequest;

/// The keys under which common APIs take an object's unique name.
const NAME_KEYS: [&str; 8] = [
    "bucket",
    "id",
    "identifier",
    "key",
    "label",
    "name",
    "slug",
    "title",
];

/// Minimum length of a value whose occurrence in an error message is unlikely to be an accident.
const MIN_QUOTED_BYTES: usize = 4;

/// Adds the holder's id to a conflict that lacks one. Returns any other response unchanged.
pub(super) fn identify(
    replica: &Replica,
    request: &ProviderRequest,
    response: ProviderResponse,
) -> ProviderResponse {
    let message = match response {
        ProviderResponse::Applied(Ok(Applied::Conflict {
            physical_id,
            message,
        })) if physical_id.is_empty() => message,
        other => return other,
    };
    let assignment = &request.snapshot.assignment;
    let new = Json::from(request.properties().clone());
    let holder = replica.read_then(
        |state| {
            let removed = state.removed_predecessors(assignment.instance).into_iter();
            Vec::from_iter(
                removed.filter_map(|id| Some((id, state.instance(id)?.row.physical_id.clone()?))),
            )
        },
        |removed, rows| {
            removed.into_iter().find(|(id, _)| {
                let old = rows.properties(*id).ok().flatten();
                let old = old.and_then(|bytes| serde_json::from_slice(&bytes).ok());
                old.is_some_and(|old| has_same_name(&old, &new, &message))
            })
        },
    );
    // A Terraform provider's conflict is only a phrase in an error, which by itself does not prove
    // that the call had no effect.
    if holder.is_none() && is_hosted(&assignment.type_name) {
        let failure = Failure::nothing_done(FailureClass::Transient, message).without_retry();
        return ProviderResponse::Applied(Err(failure));
    }
    ProviderResponse::Applied(Ok(Applied::Conflict {
        physical_id: holder.map(|(_, id)| id.to_string()).unwrap_or_default(),
        message,
    }))
}

/// Returns whether the properties `old` and `new` show the same name, and no different one.
fn has_same_name(old: &Json, new: &Json, error: &str) -> bool {
    let mut names = Vec::new();
    collect_names(("", old, new), error, &mut names);
    // Without a recognized name, the name may be the end of the URL, or anywhere in the body. If
    // that guess is wrong, a deletion that is already permitted happens early, as in Terraform.
    let url_name = |it: &Json| Some(it["url"].as_str()?.rsplit('/').next()?.to_owned());
    if names.is_empty() {
        return url_name(old).is_some_and(|name| Some(name) == url_name(new));
    }
    names.iter().all(|(old, new)| old == new)
}

/// Collects the old and the new value of each string that has a name's key, or that `error` quotes.
fn collect_names<'a>(
    (key, old, new): (&str, &'a Json, &'a Json),
    error: &str,
    names: &mut Vec<(&'a Json, &'a Json)>,
) {
    match new {
        Json::Object(fields) => {
            for (key, field) in fields {
                collect_names((key, &old[key], field), error, names);
            }
        }
        Json::String(text)
            if NAME_KEYS.contains(&key)
                || (text.len() >= MIN_QUOTED_BYTES && error.contains(text.as_str())) =>
        {
            names.push((old, new));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_object_holds_the_name_only_if_no_name_differs() {
        let http = |url: &str, body: Json| json!({"url": url, "body": body});
        let cases = [
            (
                json!({"name": "db", "size": 1}),
                json!({"name": "db", "size": 2}),
                true,
            ),
            (json!({"name": "blue"}), json!({"name": "green"}), false),
            (json!({"size": "1"}), json!({"size": "1"}), false),
            (
                json!({"domain": "shop.test"}),
                json!({"domain": "shop.test"}),
                true,
            ),
            (
                json!({"domain": "old.test"}),
                json!({"domain": "shop.test"}),
                false,
            ),
            (
                http("/east/db", json!({})),
                http("/west/db", json!({})),
                true,
            ),
            (
                http("/all", json!({"name": "a"})),
                http("/all", json!({"name": "b"})),
                false,
            ),
            (
                http("/db", json!({"size": "small"})),
                http("/db", json!({"size": "large"})),
                true,
            ),
            (http("/db", json!({})), http("/cache", json!({})), false),
        ];
        for (old, new, expected) in cases {
            let error = "shop.test already exists";
            assert_eq!(has_same_name(&old, &new, error), expected, "{old} {new}");
        }
    }
}
