//! Finds the deleted objects whose names a new object may take.
//!
//! Providers do not say which arguments identify an object. But two objects that exist together
//! differ in those arguments. Compared with any old object, the *base*, a new object therefore has
//! either the name of the base, or a name that involves one of the values that differ.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_plan::{Action, Plan};
use anneal_hcl_value::{Data, Path, Value};

/// The most objects that are listed for one create, which keeps the search linear in the plan's size.
const MAX_HOLDERS: usize = 16;

/// Maps resources that get a new object to the other resources whose deleted objects may have the
/// same name. Omits a resource if any deleted object of its type may.
pub(crate) fn name_holders(plan: &Plan) -> BTreeMap<String, Vec<String>> {
    let mut by_type = BTreeMap::<&str, (Vec<_>, DeletedObjects<'_>)>::new();
    for change in &plan.resources {
        if change.action == Action::Delete || change.action.is_replace() {
            let of_type = by_type.entry(&change.address.resource.type_name);
            let (changes, deleted) = of_type.or_default();
            changes.push(change);
            deleted.objects.push(&change.before);
        }
    }
    // The plan lacks the values of deposed objects, so such an object may have any name.
    for object in &plan.deposed {
        by_type.remove(&*object.address.resource.type_name);
    }
    let changes = plan.resources.iter();
    let created =
        changes.filter(|change| change.action == Action::Create || change.action.is_replace());
    let entries = created.filter_map(|change| {
        let (changes, deleted) = by_type.get_mut(&*change.address.resource.type_name)?;
        let config = plan.configs.get(&change.address).unwrap_or(&change.after);
        let old = change.action.is_replace().then_some(&change.before);
        // Objects of different provider configurations can have the same name.
        let is_base = |at: usize| changes[at].provider == change.provider;
        let holders = deleted.holders(old, &change.after, config, is_base)?;
        let holders = holders.into_iter().map(|at| &changes[at].address);
        let others = holders.filter(|address| **address != change.address);
        let names = others.map(InstanceAddress::to_resource_name).collect();
        Some((change.address.to_resource_name(), names))
    });
    let mut holders = BTreeMap::from_iter(entries);
    holders.extend(type_changes(plan));
    holders
}

/// Finds the new resources that may manage the object of a removed resource of a related type, as
/// when `aws_s3_object` succeeds `aws_s3_bucket_object`. The two must share a string argument.
fn type_changes(plan: &Plan) -> Vec<(String, Vec<String>)> {
    let with_action = |action: Action| {
        plan.resources
            .iter()
            .filter(move |change| change.action == action)
    };
    let mut removed = BTreeMap::<_, BTreeMap<&str, &InstanceAddress>>::new();
    for change in with_action(Action::Delete) {
        let type_name = &*change.address.resource.type_name;
        for argument in strings(&change.before) {
            let by_type = removed.entry((family(type_name), argument)).or_default();
            by_type.insert(type_name, &change.address);
        }
    }
    let entries = with_action(Action::Create).filter_map(|change| {
        let type_name = &*change.address.resource.type_name;
        let mut others = BTreeMap::<&str, &InstanceAddress>::new();
        for argument in strings(plan.configs.get(&change.address)?) {
            others.extend(
                removed
                    .get(&(family(type_name), argument))
                    .cloned()
                    .unwrap_or_default(),
            );
        }
        others.remove(type_name);
        let names = Vec::from_iter(others.into_values().map(InstanceAddress::to_resource_name));
        (!names.is_empty()).then(|| (change.address.to_resource_name(), names))
    });
    entries.collect()
}

/// Returns the first and the last word of a type name, without a version such as `_v1`.
fn family(type_name: &str) -> [Option<&str>; 2] {
    let is_version = |word: &str| matches!(word.as_bytes(), [b'v', b'0'..=b'9', ..]);
    let mut words = type_name.split('_').filter(|word| !is_version(word));
    [words.next(), words.next_back()]
}

/// Returns the nonempty string attributes of an object, and of its Kubernetes `metadata` block.
fn strings(object: &Value) -> Vec<(&str, &str)> {
    let metadata = object.get("metadata").into_iter().flat_map(Value::children);
    let attributes = metadata
        .chain([object])
        .flat_map(|block| block.entries().iter());
    let strings = attributes.filter_map(|(name, value)| Some((&**name, value.as_str()?)));
    strings.filter(|(_, text)| !text.is_empty()).collect()
}

/// Positions in [`DeletedObjects::objects`]. `None` stands for all objects.
type Holders = Option<BTreeSet<usize>>;

/// The objects of one type that the plan deletes or replaces.
#[derive(Default)]
struct DeletedObjects<'a> {
    objects: Vec<&'a Value>,
    /// The distinct values of `objects` at each path that has been examined.
    values: BTreeMap<Path, DistinctValues>,
}

struct DistinctValues {
    count: usize,
    /// The positions of the objects, by the [`stem`] of their value.
    by_stem: BTreeMap<String, BTreeSet<usize>>,
}

impl DeletedObjects<'_> {
    /// Returns the objects that may have the name of `new`, apart from its predecessor `old`.
    fn holders(
        &mut self,
        old: Option<&Value>,
        new: &Value,
        config: &Value,
        is_base: impl Fn(usize) -> bool,
    ) -> Holders {
        let (root, new, config) = (Path::default(), Some(new), Some(config));
        let changes = self.changes(&root, old, new, config);
        let from_old = old.and_then(|_| union(&changes));
        // In a `count` shift, another resource's object is a closer base than the predecessor.
        let shared = changes.iter().flatten().filter(|found| !found.is_empty());
        let rarest = shared.min_by_key(|found| found.len()).into_iter().flatten();
        let from_others = rarest.filter(|at| is_base(**at)).filter_map(|at| {
            let base = self.objects[*at];
            let changes = self.changes(&root, Some(base), new, config);
            // A create may be a rename that also spells the name differently, so only an exact copy
            // is trusted. Unlike a replacement, a create loses nothing by waiting.
            let mut holders = union(&changes).filter(|_| old.is_some() || changes.is_empty())?;
            holders.insert(*at);
            Some(holders)
        });
        let candidates = from_old.into_iter().chain(from_others);
        candidates.min_by_key(BTreeSet::len)
    }

    /// Returns, for each part under `path` that differs between `old` and `new`, the objects that
    /// may have the new value there. `config` holds the resource's arguments at `path`.
    fn changes(
        &mut self,
        path: &Path,
        old: Option<&Value>,
        new: Option<&Value>,
        config: Option<&Value>,
    ) -> Vec<Holders> {
        let is_open = match new.map(Value::data) {
            // A value that the provider chooses, such as an id, is not one that is in use.
            Some(Data::Unknown(_)) if key(config).is_empty() => return Vec::new(),
            Some(Data::Unknown(_)) => true,
            // The elements of a set have no paths, and may be partly unknown.
            Some(Data::Set(_)) => key(old) != key(new),
            _ => false,
        };
        if is_open {
            return vec![(self.values_at(path).count <= 1).then(BTreeSet::new)];
        }
        let parts = old.into_iter().chain(new).flat_map(Value::steps);
        let steps: BTreeSet<_> = parts.map(|(step, _)| step).collect();
        if steps.is_empty() && key(old) != key(new) {
            return vec![match self.values_at(path).by_stem.get(&stem(new)) {
                Some(found) if found.len() > MAX_HOLDERS => None,
                found => Some(found.cloned().unwrap_or_default()),
            }];
        }
        let changes = steps.into_iter().flat_map(|step| {
            let [old, new, part] = [old, new, config].map(|value| value?.child(&step));
            let config = config.filter(|config| config.is_unknown()).or(part);
            self.changes(&path.join(step), old, new, config)
        });
        changes.collect()
    }

    fn values_at(&mut self, path: &Path) -> &DistinctValues {
        let values = self.objects.iter().map(|object| object.at(path));
        self.values.entry(path.clone()).or_insert_with(|| {
            let mut by_stem = BTreeMap::<_, BTreeSet<_>>::new();
            for (at, value) in values.clone().enumerate() {
                by_stem.entry(stem(value)).or_default().insert(at);
            }
            let count = BTreeSet::from_iter(values.map(key)).len();
            DistinctValues { count, by_stem }
        })
    }
}

fn union(changes: &[Holders]) -> Holders {
    let mut all = BTreeSet::new();
    for holders in changes {
        all.extend(holders.as_ref()?);
    }
    (all.len() <= MAX_HOLDERS).then_some(all)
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
    use anneal_hcl_value::Value;

    use super::DeletedObjects;

    fn object(name: Value, image: Value) -> Value {
        let metadata = Value::tuple([Value::object([("name", name)])]);
        Value::object([("metadata", metadata), ("image", image)])
    }

    #[test]
    fn successor_type_is_in_the_family_of_its_predecessor() {
        for (old, new, is_related) in [
            ("local_file", "local_sensitive_file", true),
            ("kubernetes_secret", "kubernetes_secret_v1", true),
            ("aws_launch_configuration", "aws_launch_template", false),
            ("local_file", "archive_file", false),
        ] {
            assert_eq!(
                super::family(old) == super::family(new),
                is_related,
                "{new}"
            );
        }
    }

    #[test]
    fn shifted_object_waits_only_for_its_namesake() {
        let thing = |name: &str, image: &str| object(Value::string(name), Value::string(image));
        let old = [thing("a", "1"), thing("b", "2"), thing("c", "2")];
        let mut deleted = DeletedObjects {
            objects: old.iter().collect(),
            ..DeletedObjects::default()
        };
        for (own, new, is_base, expected) in [
            (old.first(), thing("b", "2"), true, Some(vec![1])),
            (old.first(), thing("b", "2"), false, Some(vec![1, 2])),
            (None, thing("c", "2"), true, Some(vec![2])),
            (None, thing("d", "2"), true, None),
        ] {
            let holders = deleted.holders(own, &new, &new, |_| is_base);
            assert_eq!(holders.map(Vec::from_iter), expected, "{new:?}");
        }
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
            let holders = deleted.holders(Some(&own), new, config, |_| true);
            holders.is_none_or(|holders| holders.contains(&1))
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
