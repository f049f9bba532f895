//! What the resource gives that stands for others: it refers to them for just what is asked of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::body::{self, Beside};
use anneal_definition::nested::{KNOWN_AT, KNOWN_ATTRIBUTE, with_marks};
use anneal_definition::order::needed;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledOutput, CompiledResource, Definition, Meta, Reference, budget};
use serde_json::Value as Json;

use super::OF_MEMBER;
use super::cost::{NAME_BYTES, names_bytes, references_bytes};
use crate::function::{self, Function};

/// The type of such a resource, if it is referred to. Its attributes are its property `attributes`.
pub(super) const TYPE: &str = "Anneal::Nested";
/// Attributes of a group as a whole.
pub(super) const OF_GROUP: [&str; 4] = ["refs", "refs_map", "current_size", "removed_rsrc_list"];
/// Attributes of a group that ask each of its members for another one.
pub(super) const OF_EACH: [&str; 3] = ["attributes", "outputs", "outputs_list"];
/// What stands between the name of an attribute and the way into it.
const WAY: char = '\u{1f}';
/// The output of a template that is what `get_resource` gives for it.
const ID: &str = "OS::stack_id";

/// Memory of the call that reads an attribute of one member, beside the names in it, in bytes.
const MEMBER_CALL_BYTES: usize = 256;

/// A resource that stands for others.
#[derive(Debug)]
pub(crate) struct Joint {
    pub(super) has: Has,
    /// What it waits for itself.
    pub(super) before: BTreeSet<String>,
    /// The values that say which others there are, where they are those of resources; null as long as none is known.
    pub(super) used: Option<Json>,
    /// Why the values that are known by now can't be used.
    pub(super) refused: Option<String>,
}

/// What is in it.
#[derive(Debug)]
pub(super) enum Has {
    /// The outputs of a template.
    Outputs(BTreeMap<String, Value>),
    /// The members of a group, by name, without their path.
    Members {
        names: Vec<String>,
        removed: Vec<String>,
    },
    /// That hangs on a value that is not there yet.
    Unknown,
}

/// An attribute of members: its name, and the way into it.
struct Part<'x> {
    name: &'x str,
    path: Vec<Value>,
}

impl Joint {
    /// The value of an attribute of the resource at this path.
    fn attribute(&self, path: &str, name: &str, exists: &dyn Fn(&str) -> bool) -> Value {
        if let Some(member) = name.strip_prefix(OF_MEMBER) {
            let (member, attribute) = member
                .split_once('.')
                .map_or((member, None), |(member, attribute)| {
                    (member, Some(attribute))
                });
            return match attribute {
                _ if !exists(&format!("{path}/{member}")) => Value::Null,
                None => id_of(path, member),
                Some(name) => attribute_of(path, member, &Part::plain(name)),
            };
        }
        let (members, removed) = match &self.has {
            Has::Outputs(outputs) => {
                let output = outputs.get(name);
                let output = output.filter(|value| budget::spend_bytes(value.weight()).is_ok());
                return output.cloned().unwrap_or(Value::Null);
            }
            Has::Unknown => return Value::Null,
            Has::Members { names, removed } => (names, removed),
        };
        let list = |of: &dyn Fn(&String) -> Value| Value::List(members.iter().map(of).collect());
        let map = |of: &dyn Fn(&String) -> Value| {
            let entries = members.iter().map(|member| (member.clone(), of(member)));
            Value::Map(entries.collect())
        };
        let (name, way) = named_parts(name);
        let each = MEMBER_CALL_BYTES + path.len() + name.len();
        let each = each + way.iter().map(Value::weight).sum::<usize>();
        let bytes = members.len().saturating_mul(each);
        if budget::spend_bytes(bytes)
            .and_then(|()| budget::probe(bytes))
            .is_err()
        {
            return Value::Null;
        }
        let part = |name| Part {
            name,
            path: way.clone(),
        };
        match (name.as_str(), name.split_once('.')) {
            ("refs", _) => list(&|member| id_of(path, member)),
            ("refs_map", _) => map(&|member| id_of(path, member)),
            ("current_size", _) => Value::Number(members.len().into()),
            ("removed_rsrc_list", _) => {
                Value::List(removed.iter().cloned().map(Value::Text).collect())
            }
            (_, Some(("outputs_list", name))) => {
                list(&|member| attribute_of(path, member, &part(name)))
            }
            (_, Some(("attributes" | "outputs", name))) => {
                map(&|member| attribute_of(path, member, &part(name)))
            }
            (name, _) => list(&|member| attribute_of(path, member, &part(name))),
        }
    }

    /// What a group gives as a whole.
    pub(super) fn of_group(&self, path: &str) -> Vec<(&'static str, Value)> {
        let attributes = OF_GROUP.into_iter();
        attributes
            .map(|name| (name, self.attribute(path, name, &|_| true)))
            .collect()
    }

    /// Whether it is not known yet what it stands for.
    pub(crate) fn awaits(&self) -> bool {
        matches!(self.has, Has::Unknown)
    }

    /// What `get_resource` gives, if a template says so.
    fn id(&self) -> Option<&Value> {
        match &self.has {
            Has::Outputs(outputs) => outputs.get(ID),
            Has::Members { .. } | Has::Unknown => None,
        }
    }
}

impl<'x> Part<'x> {
    fn plain(name: &'x str) -> Self {
        Self {
            name,
            path: Vec::new(),
        }
    }
}

/// One name for an attribute of members and the way into it. Names of attributes have no such character.
pub(super) fn name_with(name: &str, way: &[Value]) -> String {
    match way.is_empty() {
        true => name.to_owned(),
        false => format!("{name}{WAY}{}", Value::List(way.to_vec()).to_json()),
    }
}

fn named_parts(name: &str) -> (String, Vec<Value>) {
    let Some((name, way)) = name.split_once(WAY) else {
        return (name.to_owned(), Vec::new());
    };
    let way = serde_json::from_str::<Vec<Json>>(way).unwrap_or_default();
    (name.to_owned(), way.iter().map(Value::from_json).collect())
}

fn id_of(path: &str, member: &str) -> Value {
    Value::call(
        Function::GetResource,
        Value::Text(format!("{path}/{member}")),
    )
}

fn attribute_of(path: &str, member: &str, attribute: &Part<'_>) -> Value {
    let names = [format!("{path}/{member}"), attribute.name.to_owned()];
    let parts = names.map(Value::Text).into_iter();
    let parts = parts.chain(attribute.path.iter().cloned());
    Value::call(Function::GetAttr, Value::List(parts.collect()))
}

/// What a value refers to.
pub(crate) fn references_in(value: &Value, found: &mut BTreeSet<Reference>) {
    match value {
        Value::List(items) => items.iter().for_each(|item| references_in(item, found)),
        Value::Map(entries) => entries
            .values()
            .for_each(|value| references_in(value, found)),
        Value::Sensitive(inner) => references_in(inner, found),
        Value::Call(call) => match (Function::in_body(call.function.name), &call.arguments) {
            (Some(Function::GetResource), Value::Text(resource)) => {
                found.insert(Reference {
                    resource: resource.clone(),
                    attribute: None,
                });
            }
            (Some(Function::GetAttr), Value::List(parts)) => {
                if let [Value::Text(resource), Value::Text(attribute), path @ ..] = parts.as_slice()
                {
                    found.insert(Reference {
                        resource: resource.clone(),
                        attribute: Some(attribute.clone()),
                    });
                    path.iter().for_each(|part| references_in(part, found));
                }
            }
            (_, arguments) => references_in(arguments, found),
        },
        _ => {}
    }
}

/// Attributes that are asked for, by resource.
type Asked<'x> = BTreeMap<&'x str, BTreeSet<Option<String>>>;

/// Makes something of each of these resources that is referred to. `resources`: all of the stack. Gives what is asked for and not there:
/// the resource that is asked, and the name of what it does not have. Outputs may ask for that: as in Heat, they have no value then.
pub(crate) fn join(
    resources: &mut [CompiledResource],
    joints: &BTreeMap<String, Joint>,
    outputs: &[CompiledOutput],
) -> Vec<(String, String)> {
    if joints.is_empty() {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..resources.len()).collect();
    order.sort_unstable_by(|a, b| resources[*a].name.cmp(&resources[*b].name));
    let place = |name: &str| {
        let found = order.binary_search_by(|at| resources[*at].name.as_str().cmp(name));
        found.ok().map(|at| order[at])
    };
    let exists = |name: &str| place(name).is_some();
    let asked = all_asked(resources, joints, outputs, &exists);
    let mut missing = missing(&asked, joints, &exists);
    if !missing.is_empty() && !outputs.is_empty() {
        let by_resources = all_asked(resources, joints, &[], &exists);
        missing = self::missing(&by_resources, joints, &exists);
    }
    let mut made = Vec::new();
    for (path, attributes) in &asked {
        let last = last_of(path, resources, joints, &order);
        let definition = definition(path, &joints[*path], attributes, last, &exists);
        let edges = references_bytes(&definition.references) + names_bytes(&definition.depends_on);
        if budget::retain(definition.body.len() + edges).is_err() {
            return Vec::new();
        }
        made.extend(place(path).map(|at| (at, definition)));
    }
    drop(asked);
    for (at, definition) in made {
        resources[at].definition = Some(definition);
    }
    missing
}

/// The members that are asked for and not there, each with its group.
fn missing(
    asked: &Asked<'_>,
    joints: &BTreeMap<String, Joint>,
    exists: &dyn Fn(&str) -> bool,
) -> Vec<(String, String)> {
    let known = asked
        .iter()
        .filter(|(path, _)| !matches!(joints[**path].has, Has::Unknown));
    let members = known.flat_map(|(path, attributes)| {
        let names = attributes.iter().flatten();
        let members = names.filter_map(|name| name.strip_prefix(OF_MEMBER));
        members.map(move |member| (*path, member.split('.').next().unwrap_or(member)))
    });
    members
        .filter(|(path, member)| !exists(&format!("{path}/{member}")))
        .map(|(path, member)| (path.to_owned(), member.to_owned()))
        .collect()
}

fn all_asked<'x>(
    resources: &[CompiledResource],
    joints: &'x BTreeMap<String, Joint>,
    outputs: &[CompiledOutput],
    exists: &dyn Fn(&str) -> bool,
) -> Asked<'x> {
    let mut asked: Asked<'x> = BTreeMap::new();
    let mut open = Vec::new();
    let mut ask = |resource: &str, attribute: Option<&String>, open: &mut Vec<_>| {
        let Some((path, _)) = joints.get_key_value(resource) else {
            return;
        };
        let attributes = asked.entry(path.as_str()).or_default();
        let bytes = NAME_BYTES + attribute.map_or(0, String::len);
        if attributes.insert(attribute.cloned()) && budget::retain(bytes).is_ok() {
            open.push((path, attribute.cloned()));
        }
    };
    let definitions = resources
        .iter()
        .filter_map(|resource| resource.definition.as_ref());
    for definition in definitions {
        for reference in &definition.references {
            ask(&reference.resource, reference.attribute.as_ref(), &mut open);
        }
        for name in &definition.depends_on {
            ask(name, None, &mut open);
        }
    }
    // The stack is not complete before these have what they are to have.
    let following = joints.iter().filter(|(_, joint)| joint.used.is_some());
    following.for_each(|(path, _)| ask(path, None, &mut open));
    for reference in outputs.iter().flat_map(|output| &output.references) {
        ask(&reference.resource, reference.attribute.as_ref(), &mut open);
    }
    // What one of them gives or waits for may be another one.
    while let Some((path, attribute)) = open.pop() {
        let joint = &joints[path];
        let mut found = BTreeSet::new();
        let value = match attribute {
            Some(attribute) => Some(joint.attribute(path, &attribute, exists)),
            None => joint.id().cloned(),
        };
        value
            .iter()
            .for_each(|value| references_in(value, &mut found));
        for reference in found {
            ask(&reference.resource, reference.attribute.as_ref(), &mut open);
        }
        joint
            .before
            .iter()
            .for_each(|name| ask(name, None, &mut open));
    }
    asked
}

/// The resources below a path that no other one there needs: when they are settled, all are.
fn last_of(
    path: &str,
    resources: &[CompiledResource],
    joints: &BTreeMap<String, Joint>,
    order: &[usize],
) -> Vec<String> {
    let below = format!("{path}/");
    let name = |at: usize| resources[at].name.as_str();
    let first = order.partition_point(|at| name(*at) < below.as_str());
    let within: Vec<usize> = order[first..]
        .iter()
        .copied()
        .take_while(|at| name(*at).starts_with(&below))
        .filter(|at| resources[*at].definition.is_some() && !joints.contains_key(name(*at)))
        .collect();
    let definitions = within
        .iter()
        .filter_map(|at| resources[*at].definition.as_ref());
    let needed: BTreeSet<&str> = definitions.flat_map(needed).collect();
    let last = within.iter().map(|at| name(*at));
    last.filter(|name| !needed.contains(name))
        .map(str::to_owned)
        .collect()
}

fn definition(
    path: &str,
    joint: &Joint,
    asked: &BTreeSet<Option<String>>,
    last: Vec<String>,
    exists: &dyn Fn(&str) -> bool,
) -> Definition {
    let named = asked.iter().flatten();
    // All attributes are in memory until the definition is encoded.
    let mut held = Vec::new();
    let attributes = named.map_while(|name| {
        let value = joint.attribute(path, name, exists);
        held.push(budget::hold(value.weight()).ok()?);
        Some((name.clone(), value))
    });
    let mut beside = Entries::new();
    if let Some(id) = joint.id() {
        beside.insert("reference_id".to_owned(), id.clone());
    }
    if let Some(used) = &joint.used {
        let known = format!("{path}{KNOWN_AT}");
        let known = [known, KNOWN_ATTRIBUTE.to_owned()].map(Value::Text);
        let known = Value::call(Function::GetAttr, Value::List(known.into()));
        beside.insert("known".to_owned(), known);
        beside.insert("used".to_owned(), with_marks(used));
    }
    if let Some(why) = &joint.refused {
        beside.insert("refused".to_owned(), Value::Text(why.clone()));
    }
    let mut depends_on: BTreeSet<String> = last.into_iter().collect();
    if depends_on.iter().all(|name| name.ends_with(KNOWN_AT)) {
        // Nothing in it waits for them.
        depends_on.extend(joint.before.iter().cloned());
    }
    giving(
        attributes.collect(),
        beside,
        depends_on.into_iter().collect(),
    )
}

/// The same definition of a resource that stands for others, which fails for this reason while what it was worked out with is not what is
/// known; none if the body is none of such a resource.
pub fn refusing(body: &[u8], why: &str) -> Option<Vec<u8>> {
    let (type_name, mut properties) = body::decode_resource(body, function::resolve).ok()?;
    if type_name != TYPE {
        return None;
    }
    properties.insert("refused".to_owned(), Value::Text(why.to_owned()));
    Some(body::encode_resource(TYPE, &properties, Beside::default()))
}

/// A resource that has these attributes. `beside`: its other properties.
pub(super) fn giving(attributes: Entries, beside: Entries, depends_on: Vec<String>) -> Definition {
    let mut properties = beside;
    properties.insert("attributes".to_owned(), Value::Map(attributes));
    let mut references = BTreeSet::new();
    properties
        .values()
        .for_each(|value| references_in(value, &mut references));
    Definition {
        type_name: Arc::from(TYPE),
        body: body::encode_resource(TYPE, &properties, Beside::default()),
        references: references.into_iter().collect(),
        depends_on,
        meta: Arc::new(Meta::default()),
    }
}
