//! The property paths of a resource's `ignore_changes`, and the request that asks a provider for
//! an object's current values at those paths.

use bytes::Bytes;
use serde_json::Value;

use crate::path::{PropertyPath, Step};
use crate::request::{Prior, Values};
use crate::schema::{SUSPENDED, TERRAFORM_PROPERTY};

/// A set of property paths whose changes are ignored after the object is created.
///
/// A segment is a list index or a map key, depending on the value that the path is applied to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IgnoredPaths(Vec<Vec<String>>);

impl IgnoredPaths {
    /// Parses the paths to ignore from JSON pointers, such as `/body/name`. Each pointer is
    /// relative to the resource's properties, so the empty pointer selects all of them.
    pub fn from_pointers(pointers: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let paths = pointers.into_iter();
        Self(paths.map(|pointer| segments(pointer.as_ref())).collect())
    }

    /// Returns `true` if no path is ignored.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if the whole value at `path` is ignored.
    pub fn covers(&self, path: &PropertyPath) -> bool {
        let segments = path.0.iter().map(|step| match step {
            Step::Name(name) => name.clone(),
            Step::Index(index) => index.to_string(),
        });
        self.covers_segments(&segments.collect::<Vec<_>>())
    }

    /// Returns `true` if the whole value at a JSON pointer is ignored.
    pub fn covers_pointer(&self, pointer: &str) -> bool {
        self.covers_segments(&segments(pointer))
    }

    fn covers_segments(&self, segments: &[String]) -> bool {
        let is_reserved = segments.first().is_some_and(|it| it == TERRAFORM_PROPERTY);
        !is_reserved && self.0.iter().any(|ignored| segments.starts_with(ignored))
    }

    /// Returns `true` if any part of the property `name` is ignored.
    pub fn touches(&self, name: &str) -> bool {
        let mut paths = self.0.iter();
        paths.any(|path| path.first().is_none_or(|first| first == name))
    }

    /// Copies the values at the ignored paths from `source` to `target`. A map key that `source`
    /// lacks is removed from `target`, but list items are never added or removed.
    ///
    /// The internal property [`SUSPENDED`] is never copied, because the stack controls it.
    ///
    /// When a whole property is copied, so is its Terraform type, which is stored in the internal
    /// property [`TERRAFORM_PROPERTY`].
    pub fn copy(&self, source: &Values, target: &mut Values) {
        let is_reserved = |name: &str| name == SUSPENDED || name == TERRAFORM_PROPERTY;
        for path in &self.0 {
            if path.len() <= 1 && target.contains_key(TERRAFORM_PROPERTY) {
                let types = [&["types".to_owned()][..], path].concat();
                copy_entry(
                    source.get(TERRAFORM_PROPERTY),
                    target,
                    TERRAFORM_PROPERTY,
                    &types,
                );
            }
            if let Some((name, rest)) = path.split_first() {
                copy_entry(source.get(name), target, name, rest);
                continue;
            }
            target.retain(|name, _| is_reserved(name));
            let entries = source.iter().filter(|(name, _)| !is_reserved(name));
            target.extend(entries.map(|(name, value)| (name.clone(), value.clone())));
        }
    }
}

fn segments(pointer: &str) -> Vec<String> {
    let escaped = pointer.split('/').skip(1);
    escaped
        .map(|segment| segment.replace("~1", "/").replace("~0", "~"))
        .collect()
}

/// Copies a nested value from `source` into `target[key]`. `rest` is the path to the value within
/// both. If `rest` is empty, the whole entry is replaced, or removed if `source` is `None`.
fn copy_entry(source: Option<&Value>, target: &mut Values, key: &str, rest: &[String]) {
    if rest.is_empty() {
        match source {
            Some(value) => drop(target.insert(key.to_owned(), value.clone())),
            None => target.retain(|name, _| name != key),
        }
    } else if let Some(value) = target.get_mut(key).filter(|value| !value.is_null()) {
        copy_within(source, value, rest);
    } else if source.is_some_and(Value::is_object) {
        let mut created = Value::Object(Values::new());
        copy_within(source, &mut created, rest);
        if created.as_object().is_some_and(|map| !map.is_empty()) {
            target.insert(key.to_owned(), created);
        }
    }
}

fn copy_within(source: Option<&Value>, target: &mut Value, path: &[String]) {
    let Some((segment, rest)) = path.split_first() else {
        if let Some(source) = source {
            source.clone_into(target);
        }
        return;
    };
    match target {
        Value::Object(map) => copy_entry(source.and_then(|it| it.get(segment)), map, segment, rest),
        Value::Array(items) => {
            let pair = segment.parse::<usize>().ok();
            let pair = pair.and_then(|index| source?.get(index).zip(items.get_mut(index)));
            if let Some((source, item)) = pair {
                copy_within(Some(source), item, rest);
            }
        }
        _ => {}
    }
}

/// A request to read an object's current values at the `ignore_changes` paths, so that these values
/// can be treated as already applied.
#[derive(Clone, Copy, Debug)]
pub struct AcceptRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The stored state of the instance.
    pub prior: Prior<'a>,
    /// The properties in the current template. Use these to connect to the object, because the
    /// stored credentials or other settings may be outdated.
    pub properties: &'a Values,
    /// The ignored paths.
    pub paths: &'a IgnoredPaths,
}

impl<'a> AcceptRequest<'a> {
    /// Returns the last applied properties. A newly imported object has none, so its desired
    /// properties are returned instead.
    pub fn applied(&self) -> &'a Values {
        self.prior.properties.unwrap_or(self.properties)
    }
}

/// The response to an `AcceptRequest`: a copy of the instance's state in which each ignored
/// property has the object's current value. Those values then no longer look like drift.
#[derive(Clone, Debug, PartialEq)]
pub struct Accepted {
    /// The [applied](AcceptRequest::applied) properties, with current values at the ignored paths.
    pub properties: Values,
    /// The provider's private state for the instance, updated as if `properties` had been applied.
    pub private: Bytes,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn copied(pointer: &str, source: Value, target: Value) -> Value {
        let mut target = target.as_object().cloned().unwrap();
        IgnoredPaths::from_pointers([pointer]).copy(source.as_object().unwrap(), &mut target);
        target.into()
    }

    #[test]
    fn ignored_map_key_is_replaced_added_or_removed() {
        let copy = |source, target| copied("/tags/a~1b", source, target);
        let old = json!({"tags": {"a/b": 1, "c": 1}});
        assert_eq!(
            copy(old.clone(), json!({"tags": {"a/b": 2, "c": 2}})),
            json!({"tags": {"a/b": 1, "c": 2}})
        );
        assert_eq!(copy(old.clone(), json!({})), json!({"tags": {"a/b": 1}}));
        assert_eq!(copy(json!({}), old), json!({"tags": {"c": 1}}));
        assert_eq!(copy(json!({"tags": {"c": 1}}), json!({})), json!({}));
    }

    #[test]
    fn list_items_are_neither_added_nor_removed() {
        let copy = |source, target| copied("/rules/0/port", source, target);
        let (old, none) = (json!({"rules": [{"port": 1}]}), json!({"rules": []}));
        assert_eq!(
            copy(old.clone(), json!({"rules": [{"port": 2}, {"port": 3}]})),
            json!({"rules": [{"port": 1}, {"port": 3}]})
        );
        assert_eq!(copy(old.clone(), none.clone()), none);
        assert_eq!(copy(none, old.clone()), old);
    }

    #[test]
    fn ignoring_all_properties_still_allows_suspension() {
        let target = json!({"a": 2, "b": 2, SUSPENDED: true});
        assert_eq!(
            copied("", json!({"a": 1}), target.clone()),
            json!({"a": 1, SUSPENDED: true})
        );
        assert_eq!(copied("", target, json!({})), json!({"a": 2, "b": 2}));
    }

    #[test]
    fn recorded_types_follow_ignored_values_but_other_metadata_does_not() {
        let properties = |a, b, provider| {
            let types = json!({"a": a, "b": b});
            json!({"a": a, "b": b, TERRAFORM_PROPERTY: {"provider": provider, "types": types}})
        };
        let (old, new) = (properties(1, 1, "old"), properties(2, 2, "new"));
        assert_eq!(
            copied("/a", old.clone(), new.clone()),
            properties(1, 2, "new")
        );
        assert_eq!(copied("", old, new), properties(1, 1, "new"));
        assert!(!IgnoredPaths::from_pointers([""]).covers_pointer("/$terraform/provisioners"));
    }

    #[test]
    fn path_covers_only_itself_and_nested_values() {
        let paths = IgnoredPaths::from_pointers(["/rules/0"]);
        let rules = PropertyPath::property("rules");
        assert!(paths.covers(&rules.index(0).name("port")));
        assert!(!paths.covers(&rules) && !paths.covers_pointer("/rules/01"));
        assert!(paths.touches("rules") && !paths.touches("rule"));
    }
}
