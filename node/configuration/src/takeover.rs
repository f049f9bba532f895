//! Finds the replacements that cannot take the name of another object that the plan deletes.
//!
//! Providers do not say which arguments identify an object. But two objects that exist together
//! differ in those arguments. A replacement can therefore take another object's name only by
//! changing some value to the value that the other object has.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_plan::{Action, Plan};
use anneal_hcl_value::{Data, Path, Value};

/// Returns the names of the replaced resources whose creates need not wait for the deletion of any
/// other object.
pub(crate) fn independent_replacements(plan: &Plan) -> BTreeSet<String> {
    let mut deleted = BTreeMap::<&str, DeletedObjects<'_>>::new();
    for change in &plan.resources {
        if change.action == Action::Delete || change.action.is_replace() {
            let of_type = deleted.entry(&change.address.resource.type_name);
            of_type.or_default().objects.push(&change.before);
        }
    }
    // The plan lacks the values of deposed objects, so such an object may have any name.
    for object in &plan.deposed {
        deleted.remove(&*object.address.resource.type_name);
    }
    let changes = plan.resources.iter();
    let replaced = changes.filter(|change| change.action.is_replace());
    let independent = replaced.filter(|change| {
        let config = plan.configs.get(&change.address).unwrap_or(&change.after);
        let (old, new) = (Some(&change.before), Some(&change.after));
        deleted
            .get_mut(&*change.address.resource.type_name)
            .is_some_and(|deleted| !deleted.may_take(&Path::default(), old, new, Some(config)))
    });
    (independent.map(|change| change.address.to_resource_name())).collect()
}

/// The objects of one type that the plan deletes or replaces.
#[derive(Default)]
struct DeletedObjects<'a> {
    objects: Vec<&'a Value>,
    /// The distinct values of `objects` at each path that has been examined.
    values: BTreeMap<Path, DistinctValues>,
}

struct DistinctValues {
    count: usize,
    /// The [`stem`] of each value.
    stems: BTreeSet<String>,
}

impl DeletedObjects<'_> {
    /// Returns whether a change from `old` to `new` may give a part under `path` the value that
    /// another deleted object has there. `config` holds the resource's arguments at `path`.
    fn may_take(
        &mut self,
        path: &Path,
        old: Option<&Value>,
        new: Option<&Value>,
        config: Option<&Value>,
    ) -> bool {
        let is_open = match new.map(Value::data) {
            // A value that the provider chooses, such as an id, is not one that is in use.
            Some(Data::Unknown(_)) if key(config).is_empty() => return false,
            Some(Data::Unknown(_)) => true,
            // The elements of a set have no paths, and may be partly unknown.
            Some(Data::Set(_)) => key(old) != key(new),
            _ => false,
        };
        if is_open {
            return self.values_at(path).count > 1;
        }
        let parts = old.into_iter().chain(new).flat_map(Value::steps);
        let steps: BTreeSet<_> = parts.map(|(step, _)| step).collect();
        if steps.is_empty() {
            return key(old) != key(new) && self.values_at(path).stems.contains(&stem(new));
        }
        steps.into_iter().any(|step| {
            let [old, new, part] = [old, new, config].map(|value| value?.child(&step));
            let config = config.filter(|config| config.is_unknown()).or(part);
            self.may_take(&path.join(step), old, new, config)
        })
    }

    fn values_at(&mut self, path: &Path) -> &DistinctValues {
        let values = self.objects.iter().map(|object| object.at(path));
        self.values
            .entry(path.clone())
            .or_insert_with(|| DistinctValues {
                count: BTreeSet::from_iter(values.clone().map(key)).len(),
                stems: values.map(stem).collect(),
            })
    }
}

/// Returns what the spellings of one name have in common, such as a relative and an absolute path,
/// a name and an ARN, or a host name with and without its final dot.
fn stem(value: Option<&Value>) -> String {
    let Some(text) = value.and_then(Value::as_str) else {
        return key(value);
    };
    let letters = |part: &str| part.replace(|c: char| !c.is_alphanumeric(), "");
    let mut parts = text.rsplit(['/', '\\', ':']).map(letters);
    let last = parts.find(|part| !part.is_empty());
    last.unwrap_or_default().to_lowercase()
}

/// Returns a key for comparing values. Many APIs ignore case, and many providers store an omitted
/// argument as an empty value.
fn key(value: Option<&Value>) -> String {
    let is_set = |value: &&Value| match value.data() {
        Data::Null | Data::Bool(false) => false,
        Data::String(text) => !text.is_empty(),
        Data::Number(number) => number.to_i64() != Some(0),
        Data::Bool(true) | Data::Unknown(_) => true,
        _ => value.children().next().is_some(),
    };
    let key = value.filter(is_set).map(Value::equality_key);
    key.unwrap_or_default().to_lowercase()
}

#[cfg(test)]
mod tests {
    use anneal_hcl_value::{Path, Value};

    use super::DeletedObjects;

    fn object(name: Value, image: Value) -> Value {
        let metadata = Value::tuple([Value::object([("name", name)])]);
        Value::object([("metadata", metadata), ("image", image)])
    }

    #[test]
    fn replacement_waits_only_if_it_may_take_a_value_of_another_object() {
        let (text, unknown) = (Value::string, Value::dynamic);
        let (own, other) = (object(text("a"), text("1")), object(text("b"), text("1")));
        let mut deleted = DeletedObjects {
            objects: vec![&own, &other],
            ..DeletedObjects::default()
        };
        let mut may_take = |new: &Value, config: &Value| {
            deleted.may_take(&Path::default(), Some(&own), Some(new), Some(config))
        };
        for (new, expected) in [
            (object(text("a"), text("2")), false),
            (object(text("a"), unknown()), false),
            (object(text("c"), text("1")), false),
            (object(text("B"), text("2")), true),
            (object(text("./b"), text("1")), true),
            (object(text("arn:service:b."), text("1")), true),
            (object(unknown(), text("1")), true),
        ] {
            assert_eq!(may_take(&new, &new), expected, "{new:?}");
        }
        let without_name = Value::object([("image", text("1"))]);
        assert!(!may_take(&object(unknown(), text("1")), &without_name));
    }
}
