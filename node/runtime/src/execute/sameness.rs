//! Decides whether two plugin objects of one type, with equal ids, are the same object.

use anneal_definition::provider::PLUGIN_KEY;
use anneal_provider_core::Values;
use serde_json::Value as Json;

/// The namespaces under which the public registries serve the official providers.
const OFFICIAL_NAMESPACES: [&str; 2] = ["hashicorp", "opentofu"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sameness {
    Same,
    Different,
    Unknown,
}

/// What a provider has just reported about an object.
#[derive(Default)]
pub(super) struct Description {
    pub(super) attributes: Values,
    /// The resource identity, if the provider defines one for the type.
    pub(super) identity: Option<Json>,
}

/// Compares two objects that were read with the provider configuration `config`.
pub(super) fn compare(config: &Json, one: &Description, other: &Description) -> Sameness {
    let is_same = match (official_provider(config), &one.identity, &other.identity) {
        // These objects exist only in the state, and their ids are values.
        (Some("random" | "time" | "tls"), ..) => false,
        // The id of a file is a digest of its content, and a read never reports its permissions.
        (Some("local"), ..) => one.attributes.get("filename") == other.attributes.get("filename"),
        _ if one.attributes == other.attributes => true,
        (_, Some(one), Some(other)) => one == other,
        // Arguments that the provider never reads back can differ although the object is the same.
        _ => return Sameness::Unknown,
    };
    if is_same {
        Sameness::Same
    } else {
        Sameness::Different
    }
}

fn official_provider(config: &Json) -> Option<&str> {
    let mut parts = config[PLUGIN_KEY]["source"].as_str()?.rsplit('/');
    let (name, namespace) = (parts.next()?, parts.next()?);
    OFFICIAL_NAMESPACES.contains(&namespace).then_some(name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Sameness::{Different, Same, Unknown};
    use super::*;

    #[test]
    fn only_facts_decide() {
        let object = |filename: &str, mode: &str, identity: Option<&str>| Description {
            attributes: serde_json::from_value(json!({"filename": filename, "mode": mode}))
                .unwrap(),
            identity: identity.map(Json::from),
        };
        let old = object("a", "0644", Some("west"));
        for (source, new, expected) in [
            ("hashicorp/local", object("a", "0600", None), Same),
            ("hashicorp/local", object("b", "0644", None), Different),
            ("acme/local", object("a", "0600", None), Unknown),
            ("hashicorp/aws", object("a", "0600", None), Unknown),
            ("hashicorp/aws", object("a", "0644", None), Same),
            ("hashicorp/aws", object("b", "0600", Some("west")), Same),
            (
                "hashicorp/aws",
                object("a", "0600", Some("east")),
                Different,
            ),
            ("hashicorp/random", object("a", "0644", None), Different),
        ] {
            let config = json!({PLUGIN_KEY: {"source": format!("registry.opentofu.org/{source}")}});
            let found = compare(&config, &old, &new);
            assert_eq!(found, expected, "{source} {:?}", new.attributes);
        }
    }
}
