//! Compares declared properties with an object that Anneal did not create.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anneal_provider_core::value::{as_boolean, as_number, as_text};
use anneal_provider_core::{Failure, FailureClass, Values};
use serde_json::{Value, json};

use crate::cidr::{address_ranges, network_of};
use crate::cloud::exchange::ServiceRequest;
use crate::object::access::{AccessApi, projects};
use crate::object::descriptor::id;
use crate::object::{Call, ResourceType};

/// A property whose declared value differs from the object's.
#[derive(Clone, Debug)]
pub(crate) struct Mismatch {
    pub(crate) desired: Value,
    pub(crate) found: Value,
}

/// The result of comparing a property. `None` means that the property matches, or that the service
/// does not report it.
pub(crate) type Comparison = Result<Option<Mismatch>, Failure>;

/// Compares a declared value with the service's value. `field` selects how equivalent spellings are
/// normalized.
pub(crate) fn mismatch(field: &str, desired: &Value, found: &Value) -> Option<Mismatch> {
    (!satisfies(field, desired, found)).then(|| Mismatch {
        desired: desired.clone(),
        found: found.clone(),
    })
}

/// Reports the members of `wanted` that are missing from `present`. Additional members are allowed.
pub(crate) fn missing(wanted: &BTreeSet<String>, present: &BTreeSet<String>) -> Option<Mismatch> {
    (!wanted.is_subset(present)).then(|| Mismatch {
        desired: json!(wanted),
        found: json!(present),
    })
}

/// Returns `None` instead of an error if a name cannot be resolved. For example, the flavor or
/// image of a running server may have been deleted long ago.
pub(crate) fn if_resolved<T>(resolved: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match resolved {
        Err(failure) if failure.class == FailureClass::Permanent => Ok(None),
        resolved => resolved.map(Some),
    }
}

/// Compares a property by converting it to request fields and comparing those with the object.
pub(crate) async fn by_fields<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    object: &Value,
    properties: &Values,
    name: &str,
) -> Comparison {
    let Some(declared) = properties.get(name).filter(|value| **value != "") else {
        return Ok(None);
    };
    let only = BTreeSet::from([name.to_owned()]);
    let body = kind.fields(call, properties, Some(&only)).await?;
    if body.is_empty() {
        let found = kind.observed_value(object, name);
        return Ok(found.and_then(|found| mismatch(name, declared, &found)));
    }
    Ok(body.iter().find_map(|(field, desired)| {
        if let Some(found) = object.get(field) {
            if super::tag::is_shortened(kind.descriptor().collection.service, desired, found) {
                return None;
            }
            return mismatch(field, desired, &kind.descriptor().tag.strip(field, found));
        }
        // The object lacks this field, so try the plural form. For example, Octavia takes `pool_id`
        // in requests but returns `pools: [{id}]`.
        let parents = object.get(format!("{}s", field.strip_suffix("_id")?))?;
        let parents = parents.as_array().filter(|parents| !parents.is_empty())?;
        let is_parent = parents.iter().any(|parent| parent["id"] == *desired);
        mismatch(field, desired, &parents[0]["id"]).filter(|_| !is_parent)
    }))
}

/// Compares the projects listed in the property `name` with the projects that currently have access
/// to a private flavor or volume type.
pub(crate) async fn by_access(
    access: &AccessApi,
    call: &Call<'_>,
    object: &Value,
    properties: &Values,
    name: &str,
) -> Comparison {
    let wanted = projects(call, properties, name).await?;
    if wanted.is_empty() || properties.get("is_public") != Some(&Value::Bool(false)) {
        return Ok(None);
    }
    let path = format!("{}/{}/{}", access.path, id(object)?, access.list);
    let response = call.send(ServiceRequest::get(access.service, path)).await?;
    let key = format!("{}_id", access.project);
    let entries = response[access.list_key].as_array().into_iter().flatten();
    let present = entries.filter_map(|entry| as_text(&entry[&key])).collect();
    Ok(missing(&wanted, &present))
}

/// Returns whether the service's value satisfies the declared value. The comparison is loose,
/// because services add keys to maps, reorder lists, and report some numbers and booleans as
/// strings.
pub(crate) fn satisfies(field: &str, desired: &Value, found: &Value) -> bool {
    match (desired, found) {
        (Value::Object(desired), found) => desired
            .iter()
            .all(|(key, value)| satisfies(key, value, &found[key])),
        // For these fields, an empty list lets Neutron choose the addresses, so any value matches.
        (Value::Array(desired), _)
            if desired.is_empty() && matches!(field, "fixed_ips" | "allocation_pools") =>
        {
            true
        }
        // Neutron merges the adjacent prefixes of a subnet pool.
        (Value::Array(desired), Value::Array(found)) if field == "prefixes" => {
            let ranges =
                |prefixes: &[Value]| address_ranges(prefixes.iter().filter_map(Value::as_str));
            ranges(desired).is_some() && ranges(desired) == ranges(found)
        }
        (Value::Array(desired), found) => {
            let found = found.as_array().map_or(&[][..], Vec::as_slice);
            let is_found = |item| found.iter().any(|other| satisfies(field, item, other));
            desired.len() == found.len() && desired.iter().all(is_found)
        }
        (_, Value::Object(_) | Value::Array(_)) => false,
        (Value::Bool(flag), other) | (other, Value::Bool(flag)) => {
            as_boolean(other).unwrap_or_default() == *flag
        }
        (Value::Number(number), other) | (other, Value::Number(number)) => {
            let is_empty = other.is_null() || *other == "";
            number.as_f64() == as_number(other).or(is_empty.then_some(0.0))
        }
        (desired, found) => normalised(field, desired) == normalised(field, found),
    }
}

fn normalised(field: &str, value: &Value) -> String {
    let text = value.as_str().unwrap_or_default();
    match field {
        "mac_address" => text.to_lowercase().replace([':', '-', '.'], ""),
        "protocol" => text.to_lowercase(),
        // Keystone and Cinder remove the surrounding spaces.
        "name" | "description" => text.trim().to_owned(),
        "remote_ip_prefix" if text.ends_with("/0") => String::new(),
        "cidr" | "destination" | "remote_ip_prefix" => network_of(text),
        // Compare only the algorithm and the key, ignoring the comment.
        "public_key" => text.split_whitespace().take(2).collect(),
        _ => match text.parse::<IpAddr>() {
            Ok(address) => address.to_string(),
            Err(_) => text.to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_compared_as_the_services_store_them() {
        let halves = json!(["10.1.128.0/17", "10.1.0.0/17"]);
        for (field, declared, stored, is_same) in [
            ("prefixes", halves.clone(), json!(["10.1.0.0/16"]), true),
            ("prefixes", halves, json!(["10.1.0.0/17"]), false),
            (
                "prefixes",
                json!(["FD00:1:0::/48"]),
                json!(["fd00:1::/48"]),
                true,
            ),
            (
                "mac_address",
                json!("02-AB-00-00-04-02"),
                json!("02:ab:00:00:04:02"),
                true,
            ),
            ("name", json!(" a b "), json!("a b"), true),
            ("name", json!("A"), json!("a"), false),
        ] {
            assert_eq!(satisfies(field, &declared, &stored), is_same, "{declared}");
        }
    }
}
