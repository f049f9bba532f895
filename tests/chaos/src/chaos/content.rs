//! The harness's model of a stack's content, with random generators and conversion to templates and
//! patches.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::checker::is_by_provider;
use anneal_test_harness::{SeededRng, cloud::Object};

/// Fraction of objects to manage through the Terraform provider when it is available, in
/// thousandths.
const HOSTED_PER_MILLE: u64 = 250;

/// Maximum number of objects in a stack.
const MAX_OBJECTS: u64 = 8;

/// Timeout of a resource's HTTP request, in seconds. After a timeout, the outcome is unknown.
const REQUEST_SECONDS: u64 = 2;

/// The protection that the cloud API offers against duplicate effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CloudProtocol {
    /// The API supports both idempotency keys and fencing tokens, so each change takes effect
    /// exactly once and in order.
    Fenced,
    /// Calls carry an idempotency key but no fencing token. A retried call takes effect only once,
    /// but calls are not guaranteed to take effect in order.
    Keyed,
    /// The API supports neither idempotency keys nor fencing, so a retried create could produce a
    /// duplicate. Before retrying, Anneal therefore searches for an object that carries the
    /// instance's ownership tag.
    Plain,
    /// The object is managed through a Terraform provider. The provider sends no fencing token. If
    /// a request gets no response, the provider retries with an idempotency key that it generated
    /// itself.
    Hosted,
}

/// The settings that generated templates need in order to reach the simulated cloud.
#[derive(Clone, Debug)]
pub struct CloudConfig {
    /// Base URL of the simulated cloud.
    pub url: String,
    /// Whether the cloud's Terraform provider is available to the members.
    pub has_provider: bool,
}

/// The declaration of a single cloud object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Item {
    /// The object's payload.
    pub value: u64,
    /// Names of the objects that this object references.
    pub needs: BTreeSet<String>,
    /// Whether the object can be updated in place. If not, a change replaces the object.
    pub mutable: bool,
    /// The protocol used to manage the object.
    pub dialect: CloudProtocol,
}

/// All objects of a stack, by name.
pub type Content = BTreeMap<String, Item>;

/// A change that sets or removes individual objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patch {
    /// Objects to add or overwrite.
    pub set: Content,
    /// Names of the objects to remove.
    pub remove: BTreeSet<String>,
}

impl Patch {
    /// Applies the patch to `content`. Returns `None` if the patch removes an unknown object, or
    /// leaves a dangling reference or a cycle.
    pub fn apply_to(&self, content: &Content) -> Option<Content> {
        let mut content = content.clone();
        for name in &self.remove {
            content.remove(name)?;
        }
        content.extend(self.set.clone());
        can_be_ordered(&content).then_some(content)
    }

    /// Generates a random patch that changes one or two objects, and may add an object or remove an
    /// unreferenced object.
    pub fn draw(chance: &mut SeededRng, content: &Content, has_provider: bool) -> Self {
        let mut patch = Self::default();
        let names: Vec<_> = content.keys().cloned().collect();
        for _ in 0..=chance.between(0, 2) {
            if let Some(name) = chance.choose(&names) {
                let mut item = content[name].clone();
                item.value = chance.between(0, 1_000_000);
                patch.set.insert(name.clone(), item);
            }
        }
        if chance.per_mille(400) && (content.len() as u64) < MAX_OBJECTS {
            let name = free_name(chance, content);
            let item = draw_item(chance, content, has_provider);
            patch.set.insert(name, item);
        }
        let used = |name: &String| {
            patch.set.contains_key(name)
                || content
                    .values()
                    .chain(patch.set.values())
                    .any(|item| item.needs.contains(name))
        };
        let unused: Vec<_> = names.iter().filter(|name| !used(name)).cloned().collect();
        if chance.per_mille(300)
            && let Some(name) = chance.choose(&unused)
        {
            patch.remove.insert(name.clone());
        }
        patch
    }

    /// Renders the patch as a JSON document.
    pub fn document(&self, stack: &str, outside: &CloudConfig) -> String {
        let remove: Vec<_> = self.remove.iter().collect();
        json!({ "resources": resources(&self.set, stack, outside), "remove": remove }).to_string()
    }
}

/// Returns whether the objects can be created in some order, each after all objects that it needs.
fn can_be_ordered(content: &Content) -> bool {
    let mut created = BTreeSet::new();
    let is_ready = |created: &BTreeSet<String>, (name, item): &(&String, &Item)| {
        !created.contains(*name) && item.needs.is_subset(created)
    };
    while let Some((name, _)) = content.iter().find(|entry| is_ready(&created, entry)) {
        created.insert(name.clone());
    }
    created.len() == content.len()
}

/// Picks a random name that is not used in `content`.
fn free_name(chance: &mut SeededRng, content: &Content) -> String {
    loop {
        let name = format!("r{}", chance.between(0, 100));
        if !content.contains_key(&name) {
            return name;
        }
    }
}

fn draw_item(chance: &mut SeededRng, content: &Content, has_provider: bool) -> Item {
    let names: Vec<_> = content.keys().cloned().collect();
    let mut needs = BTreeSet::new();
    for _ in 0..chance.between(0, 3) {
        needs.extend(chance.choose(&names).cloned());
    }
    let dialect = match chance.between(0, 10) {
        0..6 => CloudProtocol::Fenced,
        6..9 => CloudProtocol::Keyed,
        _ => CloudProtocol::Plain,
    };
    let is_hosted = has_provider && chance.per_mille(HOSTED_PER_MILLE);
    let dialect = if is_hosted {
        CloudProtocol::Hosted
    } else {
        dialect
    };
    Item {
        value: chance.between(0, 1_000_000),
        needs,
        mutable: chance.per_mille(700),
        dialect,
    }
}

/// Generates at least three objects, each of which may reference earlier objects.
pub fn draw_content(chance: &mut SeededRng, has_provider: bool) -> Content {
    let mut content = Content::new();
    for _ in 0..chance.between(3, MAX_OBJECTS) {
        let item = draw_item(chance, &content, has_provider);
        content.insert(free_name(chance, &content), item);
    }
    content
}

/// Renders `content` as a JSON template.
pub fn template(content: &Content, stack: &str, outside: &CloudConfig) -> String {
    let mut template = json!({
        "heat_template_version": "2021-04-16",
        "resources": resources(content, stack, outside),
    });
    // Always declare the provider, because a later patch may add a resource that needs it.
    if outside.has_provider {
        let config = json!({ "endpoint": outside.url });
        template["providers"] =
            json!({ "rehearsal": { "source": "anneal/rehearsal", "config": config } });
    }
    template.to_string()
}

fn resources(content: &Content, stack: &str, outside: &CloudConfig) -> Map<String, Value> {
    let resource = |(name, item): (&String, &Item)| {
        let resource = match item.dialect {
            CloudProtocol::Hosted => hosted(name, item, stack),
            _ => resource(name, item, stack, &outside.url),
        };
        (name.clone(), resource)
    };
    content.iter().map(resource).collect()
}

/// Returns a `get_attr` call for `attribute` on each dependency of `item`.
fn dependency_attributes(item: &Item, attribute: &str) -> Vec<Value> {
    let needs = item.needs.iter();
    needs
        .map(|need| json!({ "get_attr": [need, attribute] }))
        .collect()
}

fn hosted(name: &str, item: &Item, stack: &str) -> Value {
    // The test provider replaces an object when its `place` changes. For an immutable item, include
    // the value in `place`, so that every new value forces a replacement.
    let place = if item.mutable {
        "here".to_owned()
    } else {
        format!("at {}", item.value)
    };
    let properties = json!({
        "stack": stack,
        "name": name,
        "value": item.value,
        "refs": dependency_attributes(item, "id"),
        "saw": dependency_attributes(item, "value"),
        "place": place,
    });
    json!({ "type": "rehearsal_thing", "properties": properties })
}

/// Returns whether Anneal looks up this resource's object by name instead of by ownership tag. To
/// exercise both methods, the harness uses lookup by name for names that end in an odd digit.
///
/// A cluster that was rebuilt after a disaster does not know the old tags. Such a cluster can adopt
/// only the objects that are found by name.
fn is_found_by_name(name: &str) -> bool {
    name.ends_with(['1', '3', '5', '7', '9'])
}

/// Returns whether a cluster that was bootstrapped after a disaster can find and adopt the object.
/// This works only for non-Terraform resources that look up their object by name.
pub(super) fn is_adoptable(object: &Object) -> bool {
    !is_by_provider(&object.instance) && is_found_by_name(&object.body.name)
}

fn resource(name: &str, item: &Item, stack: &str, url: &str) -> Value {
    // Exercise both ways of finding an existing object. Half of the resources search by the
    // ownership tag in the `X-Instance` header, and the other half search by name.
    let action = |path: &str| json!({ "path": path, "headers": { "X-Instance": "{instance}" } });
    let mut find = action("/objects");
    find["items"] = "/items".into();
    let mut body = json!({
        "stack": stack,
        "name": name,
        "value": item.value,
        "refs": dependency_attributes(item, "id"),
        "saw": dependency_attributes(item, "value"),
    });
    if is_found_by_name(name) {
        find["headers"] = json!({});
        body["instance"] = "{instance}".into();
    }
    let mut properties = json!({
        "url": url,
        "headers": { "X-Token": "{token}", "X-Stack": stack, "X-Name": name },
        "body": body,
        "create": action("/objects"),
        "read": action("/objects/{id}"),
        "delete": action("/objects/{id}"),
        "find": find,
        "attributes": { "id": "/id", "value": "/value" },
        "timeout_seconds": REQUEST_SECONDS,
    });
    if item.mutable {
        properties["update"] = action("/objects/{id}");
    }
    if item.dialect != CloudProtocol::Plain {
        properties["idempotency_header"] = "Idempotency-Key".into();
    }
    if item.dialect == CloudProtocol::Fenced {
        properties["fencing_header"] = "Fencing-Token".into();
    }
    // Set a short `timeout`. Without fencing, a create request that got no response can take effect
    // until the timeout has passed. Anneal must wait that long before concluding that the object
    // does not exist.
    json!({
        "type": "Anneal::Http",
        "timeout": 10,
        // Create a replacement before deleting the old object. The two have different ids, so they
        // can coexist. Deleting first could remove an object that is still referenced, which the
        // checkers report as an ordering violation.
        "replacement_policy": "create_first",
        "properties": properties,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_that_closes_a_cycle_is_invalid() {
        let item = |needs: &[&str]| Item {
            value: 0,
            needs: needs.iter().map(|&need| need.to_owned()).collect(),
            mutable: true,
            dialect: CloudProtocol::Plain,
        };
        let content = Content::from([("a".into(), item(&[])), ("b".into(), item(&["a"]))]);
        let set = |name: &str, needs| Patch {
            set: Content::from([(name.to_owned(), item(needs))]),
            ..Patch::default()
        };
        assert_eq!(set("a", &["b"]).apply_to(&content), None);
        assert!(set("c", &["b"]).apply_to(&content).is_some());
    }

    #[test]
    fn generated_content_has_no_dangling_references() {
        let mut chance = SeededRng::from_seed(3);
        for _ in 0..500 {
            let content = draw_content(&mut chance, true);
            let validated = Patch::default().apply_to(&content);
            assert_eq!(validated.as_ref(), Some(&content));
            let patch = Patch::draw(&mut chance, &content, true);
            assert!(
                patch.apply_to(&content).is_some(),
                "{patch:?} on {content:?}"
            );
        }
    }
}
