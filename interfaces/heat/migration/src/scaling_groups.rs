//! Puts the members of exported scaling groups into Heat's order, which an export omits. The order
//! determines the group's list attributes, and which member a shrinking group deletes.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::error::Error;
use crate::heat::Heat;

/// Length of the random names that Heat gives the members of a scaling group.
const MEMBER_NAME_LENGTH: usize = 12;

/// Sorts the nested template of each scaling group, from which an adoption takes the order.
pub(crate) async fn sort_members(heat: &Heat<'_>, export: &mut Value) -> Result<(), Error> {
    let mut pending = children(export);
    while let Some(stack) = pending.pop() {
        let [name, id] =
            ["name", "id"].map(|key| stack[key].as_str().unwrap_or_default().to_owned());
        if let Some(Value::Object(members)) = stack.pointer_mut("/template/resources")
            && members.len() > 1
            && members.keys().all(|name| name.len() == MEMBER_NAME_LENGTH)
        {
            sort_by_age(members, &heat.part(&name, &id, "resources").await?);
        }
        pending.extend(children(stack));
    }
    Ok(())
}

fn children(stack: &mut Value) -> Vec<&mut Value> {
    let resources = stack.get_mut("resources").and_then(Value::as_object_mut);
    resources.into_iter().flat_map(Map::values_mut).collect()
}

fn sort_by_age(members: &mut Map<String, Value>, listing: &Value) {
    let listed = listing["resources"].as_array().into_iter().flatten();
    let created: BTreeMap<&str, &str> = listed
        .filter_map(|member| {
            member["resource_name"]
                .as_str()
                .zip(member["creation_time"].as_str())
        })
        .collect();
    let mut sorted = Vec::from_iter(std::mem::take(members));
    sorted.sort_by_cached_key(|(name, _)| (created.get(name.as_str()).copied(), name.clone()));
    members.extend(sorted);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn members_are_sorted_by_creation_time_and_then_by_name() {
        let times = [("a", "2"), ("c", "1"), ("b", "1")];
        let listed =
            times.map(|(name, time)| json!({ "resource_name": name, "creation_time": time }));
        let mut members = Map::from_iter(times.map(|(name, _)| (name.to_owned(), Value::Null)));
        sort_by_age(&mut members, &json!({ "resources": listed }));
        assert!(members.keys().eq(["b", "c", "a"]));
    }
}
