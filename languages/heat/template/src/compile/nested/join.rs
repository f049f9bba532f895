//! Builds the resource that represents a nested template or group (a *composite*) as a whole, so
//! that other resources can reference it. That resource provides only the attributes that are
//! actually referenced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::eval::function::{self, Function};
use anneal_definition::body::{self, BodyExtras};
use anneal_definition::nested::{RESOLVED_ATTRIBUTE, RESOLVER_SUFFIX, with_marks};
use anneal_definition::order::dependency_names;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledOutput, CompiledResource, Definition, Meta, Reference, budget};
use serde_json::Value as Json;

use super::MEMBER_PREFIX;
use super::cost::{NAME_BYTES, names_bytes, references_bytes};
use super::group::{DEPLOYMENT_ATTRIBUTES, Group, INSTANCE_LIST, member_attribute};
use crate::compile::blocks::{Blocks, Requests};

/// The type of the resource that represents a nested template or group as a whole, so that other
/// resources can reference it. Each entry of the `attributes` property becomes an attribute of the
/// resource.
pub(super) const TYPE: &str = "Anneal::Nested";
/// Attributes that describe a group as a whole.
pub(super) const GROUP_ATTRIBUTES: [&str; 4] =
    ["refs", "refs_map", "current_size", "removed_rsrc_list"];
/// Group attributes that collect a named attribute from each member.
pub(super) const PER_MEMBER_ATTRIBUTES: [&str; 3] = ["attributes", "outputs", "outputs_list"];
/// The ASCII unit separator. `encode_attribute_path` puts this character between an attribute name
/// and the keys or indexes that follow the name.
const PATH_SEPARATOR: char = '\u{1f}';
/// The output that overrides the result of `get_resource` for a nested template.
const ID: &str = "OS::stack_id";

/// Estimated memory usage of a `get_attr` call on a group member, in bytes, excluding the resource
/// and attribute names.
const MEMBER_CALL_BYTES: usize = 256;

/// A nested template or group after expansion.
#[derive(Debug)]
pub(crate) struct ExpandedComposite {
    pub(super) contents: CompositeContents,
    /// The resources that the nested template or group as a whole depends on.
    pub(super) depends_on: BTreeSet<String>,
    /// The values used for properties that determine the expansion but come from other resources,
    /// such as a `count` set with `get_attr`. `Some(Json::Null)` while the values are unknown.
    /// `None` if no such property exists.
    pub(super) used: Option<Json>,
    /// Set if this nested template or group could not be expanded because a property computed from
    /// other resources, such as `count`, has an invalid value. Holds the reason.
    pub(super) rejection: Option<String>,
    /// The hooks to attach to the resource that represents the template or group as a whole.
    pub(super) hooks: Option<Arc<Meta>>,
}

/// The result of expanding a nested template or group: the template's outputs, or the group's
/// members.
#[derive(Debug)]
pub(super) enum CompositeContents {
    /// The outputs of a template.
    Outputs(BTreeMap<String, Value>),
    /// The members of a group. Names omit the group's path: `0` instead of `group/0`.
    Members {
        names: Vec<String>,
        removed: Vec<String>,
        /// A template reads a group member through the attribute `resource.N`. This map gives the
        /// member's name for each `N`, such as `7-1f0c9a2e`. Members that are simply named `N` are
        /// omitted.
        selectors: BTreeMap<String, String>,
        group: Group,
    },
    /// The nested template or group cannot be expanded yet, because a property such as `count` is
    /// not known.
    Unknown,
}

/// Selects a value from a group member: the attribute `name`, followed by the keys and indexes in
/// `path`.
struct MemberAttribute<'x> {
    name: &'x str,
    path: Vec<Value>,
}

impl ExpandedComposite {
    /// Creates the expansion of an `OS::Heat::Stack` that points to an existing stack. The
    /// expansion contains no resources. `reference` identifies the stack, and becomes the result of
    /// `get_resource`.
    pub(super) fn existing_stack(reference: &str, depends_on: &BTreeSet<String>) -> Self {
        let id = (ID.to_owned(), Value::Text(reference.to_owned()));
        Self {
            contents: CompositeContents::Outputs([id].into()),
            depends_on: depends_on.clone(),
            used: None,
            rejection: None,
            hooks: None,
        }
    }

    /// Returns the expression for the attribute `name` of the nested template or group at `path`.
    fn attribute(&self, path: &str, name: &str, exists: &dyn Fn(&str) -> bool) -> Value {
        if let Some(member) = name.strip_prefix(MEMBER_PREFIX) {
            let (member, attribute) = member
                .split_once('.')
                .map_or((member, None), |(member, attribute)| {
                    (member, Some(attribute))
                });
            let member = self.selected(member);
            return match attribute {
                _ if !exists(&format!("{path}/{member}")) => Value::Null,
                None => id_of(path, member),
                Some(name) => attribute_of(path, member, &MemberAttribute::plain(name)),
            };
        }
        let (members, removed, group) = match &self.contents {
            CompositeContents::Outputs(outputs) => {
                let output = outputs.get(name);
                let output = output.filter(|value| budget::spend_bytes(value.weight()).is_ok());
                return output.cloned().unwrap_or(Value::Null);
            }
            CompositeContents::Unknown => return Value::Null,
            CompositeContents::Members {
                names,
                removed,
                group,
                ..
            } => (names, removed, group),
        };
        let list = |of: &dyn Fn(&String) -> Value| Value::List(members.iter().map(of).collect());
        let map = |of: &dyn Fn(&String) -> Value| {
            let entries = members.iter().map(|member| (member.clone(), of(member)));
            Value::Map(entries.collect())
        };
        let (name, subpath) = decode_attribute_path(name);
        let each = MEMBER_CALL_BYTES + path.len() + name.len();
        let each = each + subpath.iter().map(Value::weight).sum::<usize>();
        let bytes = members.len().saturating_mul(each);
        if budget::spend_bytes(bytes)
            .and_then(|()| budget::probe(bytes))
            .is_err()
        {
            return Value::Null;
        }
        let part = |name| MemberAttribute {
            name,
            path: subpath.clone(),
        };
        match (name.as_str(), name.split_once('.')) {
            (name, _) if group.is_deployment() => {
                map(&|member| attribute_of(path, member, &part(member_attribute(name))))
            }
            (INSTANCE_LIST, _) if group.has_launch_config() && members.is_empty() => Value::Null,
            (INSTANCE_LIST, _) if group.has_launch_config() => {
                let addresses = list(&|member| attribute_of(path, member, &part("PublicIp")));
                let arguments = vec![Value::Text(",".to_owned()), addresses];
                Value::call(Function::ListJoin, Value::List(arguments))
            }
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

    /// Returns all attributes that describe the group as a whole.
    pub(super) fn group_attributes(&self, path: &str) -> Vec<(&'static str, Value)> {
        let names: &[&'static str] = match self.contents {
            CompositeContents::Members { group, .. } if group.is_deployment() => {
                &DEPLOYMENT_ATTRIBUTES
            }
            CompositeContents::Members { group, .. } if group.has_launch_config() => {
                &[INSTANCE_LIST]
            }
            _ => &GROUP_ATTRIBUTES,
        };
        let value = |name: &&'static str| (*name, self.attribute(path, name, &|_| true));
        names.iter().map(value).collect()
    }

    /// Returns the name of the nested resource that `resource.SELECTOR` refers to.
    fn selected<'x>(&'x self, selector: &'x str) -> &'x str {
        match &self.contents {
            CompositeContents::Members { selectors, .. } => {
                selectors.get(selector).map_or(selector, String::as_str)
            }
            CompositeContents::Outputs(_) | CompositeContents::Unknown => selector,
        }
    }

    /// Returns whether this nested template or group cannot be expanded yet, because its contents
    /// depend on a value that is not known.
    pub(crate) fn is_deferred(&self) -> bool {
        matches!(self.contents, CompositeContents::Unknown)
    }

    /// Returns the template's `OS::stack_id` output, which overrides the result of `get_resource`.
    fn id(&self) -> Option<&Value> {
        match &self.contents {
            CompositeContents::Outputs(outputs) => outputs.get(ID),
            CompositeContents::Members { .. } | CompositeContents::Unknown => None,
        }
    }
}

impl<'x> MemberAttribute<'x> {
    fn plain(name: &'x str) -> Self {
        Self {
            name,
            path: Vec::new(),
        }
    }
}

/// Encodes an attribute name and a path as a single name. Attribute names never contain the
/// separator.
pub(super) fn encode_attribute_path(name: &str, subpath: &[Value]) -> String {
    if subpath.is_empty() {
        name.to_owned()
    } else {
        format!(
            "{name}{PATH_SEPARATOR}{}",
            Value::List(subpath.to_vec()).to_json()
        )
    }
}

fn decode_attribute_path(name: &str) -> (String, Vec<Value>) {
    let Some((name, subpath)) = name.split_once(PATH_SEPARATOR) else {
        return (name.to_owned(), Vec::new());
    };
    let subpath = serde_json::from_str::<Vec<Json>>(subpath).unwrap_or_default();
    (
        name.to_owned(),
        subpath.iter().map(Value::from_json).collect(),
    )
}

fn id_of(path: &str, member: &str) -> Value {
    Value::call(
        Function::GetResource,
        Value::Text(format!("{path}/{member}")),
    )
}

fn attribute_of(path: &str, member: &str, attribute: &MemberAttribute<'_>) -> Value {
    let names = [format!("{path}/{member}"), attribute.name.to_owned()];
    let parts = names.map(Value::Text).into_iter();
    let parts = parts.chain(attribute.path.iter().cloned());
    Value::call(Function::GetAttr, Value::List(parts.collect()))
}

/// Adds all resource references in `value` to `found`.
pub(crate) fn references_in(value: &Value, found: &mut impl Extend<Reference>) {
    match value {
        Value::List(items) => items.iter().for_each(|item| references_in(item, found)),
        Value::Map(entries) => entries
            .values()
            .for_each(|value| references_in(value, found)),
        Value::Sensitive(inner) => references_in(inner, found),
        Value::Call(call) => match (
            Function::from_body_name(call.function.name),
            &call.arguments,
        ) {
            (Some(Function::GetResource), Value::Text(resource)) => {
                found.extend([Reference {
                    resource: resource.clone(),
                    attribute: None,
                }]);
            }
            (Some(Function::GetAttr), Value::List(parts)) => {
                if let [Value::Text(resource), Value::Text(attribute), path @ ..] = parts.as_slice()
                {
                    found.extend([Reference {
                        resource: resource.clone(),
                        attribute: Some(attribute.clone()),
                    }]);
                    path.iter().for_each(|part| references_in(part, found));
                }
            }
            (_, arguments) => references_in(arguments, found),
        },
        _ => {}
    }
}

/// Returns the distinct references in `values`, in ascending order. The members of a group are
/// almost in order already, so sorting is much faster than inserting into a set.
fn sorted_references<'v>(values: impl IntoIterator<Item = &'v Value>) -> Vec<Reference> {
    let mut found = Vec::new();
    for value in values {
        references_in(value, &mut found);
    }
    found.sort();
    found.dedup();
    found.shrink_to_fit();
    found
}

/// Maps the path of each nested template or group to the names of its attributes that are
/// referenced. `None` represents a `get_resource` reference.
type ReferencedAttributes<'x> = BTreeMap<&'x str, BTreeSet<Option<String>>>;

/// Generates the resource that represents each nested template or group, so that `get_attr` and
/// `get_resource` have a target. Only the resources and attributes in use are generated.
///
/// `resources` must be all resources of the stack, except those that `blocks` has skipped.
///
/// Returns a `(template or group, member)` pair for each referenced member that does not exist.
/// References from outputs are not included: as in Heat, such outputs are null.
pub(crate) fn join(
    resources: &mut [CompiledResource],
    composites: &BTreeMap<String, ExpandedComposite>,
    outputs: &[CompiledOutput],
    blocks: &mut Blocks,
) -> Vec<(String, String)> {
    if composites.is_empty() {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..resources.len()).collect();
    order.sort_unstable_by(|a, b| resources[*a].name.cmp(&resources[*b].name));
    let index_of = |name: &str| {
        let found = order.binary_search_by(|at| resources[*at].name.as_str().cmp(name));
        found.ok().map(|at| order[at])
    };
    let exists = |name: &str| index_of(name).is_some() || blocks.is_skipped(name);
    let (referenced, requests) =
        referenced_attributes(resources, composites, outputs, blocks, &exists);
    let mut missing = missing(&referenced, composites, &exists);
    let has_missing = !missing.is_empty();
    if has_missing && !outputs.is_empty() {
        let (by_resources, _) = referenced_attributes(resources, composites, &[], blocks, &exists);
        missing = self::missing(&by_resources, composites, &exists);
    }
    let mut definitions = Vec::new();
    for (path, attributes) in &referenced {
        let last = final_resources(path, resources, composites, &order, blocks);
        let definition = definition(path, &composites[*path], attributes, last, &exists);
        let edges = references_bytes(&definition.references) + names_bytes(&definition.depends_on);
        if budget::retain(definition.body.len() + edges).is_err() {
            return Vec::new();
        }
        definitions.extend(index_of(path).map(|at| (at, definition)));
    }
    drop(referenced);
    blocks.record_requests(requests);
    if has_missing {
        // Fall back to a full compilation. A reference to a missing member is an error in a
        // resource but not in an output, and the cached data does not record where a reference came
        // from.
        blocks.reject_all();
    }
    for (at, definition) in definitions {
        resources[at].definition = Some(definition);
    }
    missing
}

/// Finds references to members that do not exist, such as `resource.3` in a group of two. Returns
/// `(path of the template or group, member name)` pairs.
fn missing(
    referenced: &ReferencedAttributes<'_>,
    composites: &BTreeMap<String, ExpandedComposite>,
    exists: &dyn Fn(&str) -> bool,
) -> Vec<(String, String)> {
    let known = referenced
        .iter()
        .filter(|(path, _)| !matches!(composites[**path].contents, CompositeContents::Unknown));
    let members = known.flat_map(|(path, attributes)| {
        let names = attributes.iter().flatten();
        let members = names.filter_map(|name| name.strip_prefix(MEMBER_PREFIX));
        members.map(move |member| (*path, member.split('.').next().unwrap_or(member)))
    });
    members
        .filter(|(path, member)| !exists(&format!("{path}/{}", composites[*path].selected(member))))
        .map(|(path, member)| (path.to_owned(), member.to_owned()))
        .collect()
}

fn referenced_attributes<'x>(
    resources: &[CompiledResource],
    composites: &'x BTreeMap<String, ExpandedComposite>,
    outputs: &[CompiledOutput],
    blocks: &Blocks,
    exists: &dyn Fn(&str) -> bool,
) -> (ReferencedAttributes<'x>, Requests) {
    let mut referenced: ReferencedAttributes<'x> = BTreeMap::new();
    let mut open = Vec::new();
    let mut requests = Requests::default();
    // Records a reference to an attribute or the id of `resource`. `from` names the referencing
    // resource, and is empty if the reference comes from an output or a skipped block.
    let mut request =
        |from: &str, resource: &str, attribute: Option<&String>, open: &mut Vec<_>| {
            requests.add(blocks, from, resource, attribute);
            let Some((path, _)) = composites.get_key_value(resource) else {
                return;
            };
            let attributes = referenced.entry(path.as_str()).or_default();
            let bytes = NAME_BYTES + attribute.map_or(0, String::len);
            if attributes.insert(attribute.cloned()) && budget::retain(bytes).is_ok() {
                open.push((path, attribute.cloned()));
            }
        };
    let definitions = resources
        .iter()
        .filter_map(|resource| Some((&resource.name, resource.definition.as_ref()?)));
    for (from, definition) in definitions {
        for it in &definition.references {
            request(from, &it.resource, it.attribute.as_ref(), &mut open);
        }
        for name in &definition.depends_on {
            request(from, name, None, &mut open);
        }
    }
    // In two cases, generate the resource for a nested template or group even if nothing references
    // it. With hooks, the resource is needed to carry them. If the contents depend on other
    // resources' attributes, the resource keeps the stack from converging before expansion is
    // complete.
    let following = composites
        .iter()
        .filter(|(_, composite)| composite.used.is_some() || composite.hooks.is_some());
    following.for_each(|(path, _)| request(path, path, None, &mut open));
    let of_outputs = outputs.iter().flat_map(|output| &output.references);
    for it in of_outputs.chain(blocks.skipped_requests()) {
        request("", &it.resource, it.attribute.as_ref(), &mut open);
    }
    // Follow references transitively. For example, the output of a nested template may read an
    // attribute of a group, which must then be generated too.
    while let Some((path, attribute)) = open.pop() {
        let composite = &composites[path];
        let value = match attribute {
            Some(attribute) => Some(composite.attribute(path, &attribute, exists)),
            None => composite.id().cloned(),
        };
        for it in sorted_references(&value) {
            request(path, &it.resource, it.attribute.as_ref(), &mut open);
        }
        composite
            .depends_on
            .iter()
            .for_each(|name| request(path, name, None, &mut open));
    }
    (referenced, requests)
}

/// Returns the last resources to converge in the nested template or group at `path`: those with no
/// dependents inside it. Once these have converged, so have all the others.
fn final_resources(
    path: &str,
    resources: &[CompiledResource],
    composites: &BTreeMap<String, ExpandedComposite>,
    order: &[usize],
    blocks: &Blocks,
) -> Vec<String> {
    let below = format!("{path}/");
    let name = |at: usize| resources[at].name.as_str();
    let first = order.partition_point(|at| name(*at) < below.as_str());
    let within: Vec<usize> = order[first..]
        .iter()
        .copied()
        .take_while(|at| name(*at).starts_with(&below))
        .filter(|at| resources[*at].definition.is_some() && !composites.contains_key(name(*at)))
        .collect();
    let definitions = within
        .iter()
        .filter_map(|at| resources[*at].definition.as_ref());
    let (skipped, needed) = blocks.final_and_needed(&below);
    let needed: BTreeSet<&str> = definitions
        .flat_map(dependency_names)
        .chain(needed)
        .collect();
    let last = within.iter().map(|at| name(*at)).chain(skipped);
    last.filter(|name| !needed.contains(name))
        .map(str::to_owned)
        .collect()
}

fn definition(
    path: &str,
    composite: &ExpandedComposite,
    referenced: &BTreeSet<Option<String>>,
    last: Vec<String>,
    exists: &dyn Fn(&str) -> bool,
) -> Definition {
    let named = referenced.iter().flatten();
    // All attribute values stay in memory until the definition is encoded. `held` keeps their
    // reservations against the memory budget alive until then.
    let mut held = Vec::new();
    let attributes = named.map_while(|name| {
        let value = composite.attribute(path, name, exists);
        held.push(budget::hold(value.weight()).ok()?);
        Some((name.clone(), value))
    });
    let mut extra = Entries::new();
    if let Some(id) = composite.id() {
        extra.insert("reference_id".to_owned(), id.clone());
    }
    if let Some(used) = &composite.used {
        let known = format!("{path}{RESOLVER_SUFFIX}");
        let known = [known, RESOLVED_ATTRIBUTE.to_owned()].map(Value::Text);
        let known = Value::call(Function::GetAttr, Value::List(known.into()));
        extra.insert("known".to_owned(), known);
        extra.insert("used".to_owned(), with_marks(used));
    }
    if let Some(reason) = &composite.rejection {
        extra.insert("refused".to_owned(), Value::Text(reason.clone()));
    }
    let mut depends_on = last;
    if depends_on
        .iter()
        .all(|name| name.ends_with(RESOLVER_SUFFIX))
    {
        // The template or group normally waits for its dependencies indirectly, because its nested
        // resources inherit them. This one has no nested resources, so add the dependencies
        // directly.
        depends_on.extend(composite.depends_on.iter().cloned());
    }
    depends_on.sort();
    depends_on.dedup();
    depends_on.shrink_to_fit();
    let mut definition = helper_definition(attributes.collect(), extra, depends_on);
    if let Some(hooks) = &composite.hooks {
        definition.meta = Arc::clone(hooks);
    }
    definition
}

/// Adds the error `reason` to `body`, the encoded resource that represents a nested template or
/// group, and returns the new body. Returns `None` for any other resource type.
///
/// Used when expansion fails because a property computed from other resources, such as `count`, is
/// invalid. The resource then fails with `reason` until the template or group has been expanded
/// with the current property values.
pub(crate) fn with_rejection(body: &[u8], reason: &str) -> Option<Vec<u8>> {
    let (type_name, mut properties) = body::decode_resource(body, function::resolve).ok()?;
    if type_name != TYPE {
        return None;
    }
    properties.insert("refused".to_owned(), Value::Text(reason.to_owned()));
    Some(body::encode_resource(
        TYPE,
        &properties,
        BodyExtras::default(),
    ))
}

/// Builds the definition of a generated resource that exposes `attributes` to `get_attr`. `extra`
/// holds its other properties.
pub(super) fn helper_definition(
    attributes: Entries,
    extra: Entries,
    depends_on: Vec<String>,
) -> Definition {
    let mut properties = extra;
    properties.insert("attributes".to_owned(), Value::Map(attributes));
    Definition {
        type_name: Arc::from(TYPE),
        body: body::encode_resource(TYPE, &properties, BodyExtras::default()),
        references: sorted_references(properties.values()),
        depends_on,
        meta: Arc::new(Meta::default()),
    }
}
