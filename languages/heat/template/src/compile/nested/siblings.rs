//! Looks up the other resources needed to expand a group, such as its launch configuration or
//! software config.

use std::collections::{BTreeMap, BTreeSet};

use crate::eval::function;
use anneal_definition::body::{self, GET_RESOURCE};
use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::nested::GROUP_STATE_PREFIX;
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledResource, Definition, ParameterValues};

use super::CompositeKind;
use super::batches::short_digest;
use super::expand::{Composite, ExpandedResources};
use super::group::{Group, GroupContext, LAUNCH_CONFIG, Member, SERVERS};
use super::join::references_in;
use crate::compile::fold::{Neighbour, Scope};
use crate::compile::resource::ResourceCompiler;

const LAUNCH_CONFIG_TYPE: &str = "AWS::AutoScaling::LaunchConfiguration";
/// Length of the digest that `inputs_digest` returns, in bytes before hex encoding.
const INPUTS_BYTES: usize = 8;

impl ResourceCompiler<'_, '_> {
    /// Collects the information about the rest of the stack that is needed to expand the group
    /// `composite`, such as its launch configuration.
    pub(super) fn group_context(
        &self,
        group: Group,
        properties: &Entries,
        composite: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
    ) -> GroupContext {
        let mut found = GroupContext::default();
        if group == Group::AutoScaling || group.has_launch_config() {
            let (own, _) = self.stored_state(GROUP_STATE_PREFIX, &composite.name);
            let stored = self.context.previous;
            found.has_peers = has_other_group(&expanded.internal_state, &composite.name)
                || stored.is_some_and(|values| has_other_group(values, &own))
                || declares_several_groups(scope);
        }
        if group.has_launch_config() {
            found.launch_config = launch_config(properties, &siblings(scope, expanded));
            let restricted = &composite.meta.restricted_actions;
            found.is_irreplaceable =
                restricted.contains("update") || restricted.contains("replace");
            found.stack_name = composite.stack_name(scope);
        }
        if group.is_deployment() && composite.update_policy.get("rolling_update").is_some() {
            // Disable incremental compilation. `inputs_digest` needs the definitions of nested
            // resources, which are unavailable if their compilation is skipped.
            expanded.blocks.reject_all();
            found.inputs = inputs_digest(properties, &siblings(scope, expanded));
        }
        found
    }
}

fn has_other_group(values: &ParameterValues, own: &str) -> bool {
    let names = values.range(GROUP_STATE_PREFIX.to_owned()..);
    let mut paths = names.map_while(|(name, _)| name.strip_prefix(GROUP_STATE_PREFIX));
    paths.any(|path| path != own)
}

fn group_named(scope: Scope<'_>, name: &str) -> Option<Group> {
    match scope.neighbours.neighbour(name) {
        Neighbour::Composite(CompositeKind::Group(group)) => Some(*group),
        _ => None,
    }
}

fn declares_several_groups(scope: Scope<'_>) -> bool {
    let names = scope.neighbours.names();
    let mut groups = names.filter_map(|name| group_named(scope, name));
    groups.nth(1).is_some()
}

type Siblings<'e> = BTreeMap<&'e str, &'e Definition>;

/// Returns the already compiled resources of the current template, including nested resources. A
/// group uses these to look up, for example, its launch configuration.
///
/// Omits other groups that make such lookups (`Group::reads_siblings`). Including them would make
/// the result depend on the order in which the groups are declared.
fn siblings<'e>(scope: Scope<'_>, expanded: &'e ExpandedResources) -> Siblings<'e> {
    let path = scope.level.path;
    let latest = expanded.resources.iter().rev();
    let own = latest.take_while(|resource| resource.name.starts_with(path));
    if budget::spend(own.clone().count() / KEYS_PER_STEP).is_err() {
        return Siblings::new();
    }
    let is_early = |resource: &&CompiledResource| {
        let outermost = resource.name[path.len()..].split('/').next();
        let group = outermost.and_then(|name| group_named(scope, name));
        !group.is_some_and(Group::reads_siblings)
    };
    own.filter(is_early)
        .filter_map(|resource| Some((resource.name.as_str(), resource.definition.as_ref()?)))
        .collect()
}

fn launch_config(properties: &Entries, siblings: &Siblings<'_>) -> Option<Member> {
    let Value::Call(call) = properties.get(LAUNCH_CONFIG)? else {
        return None;
    };
    let (GET_RESOURCE, Value::Text(name)) = (call.function.name, &call.arguments) else {
        return None;
    };
    let definition = siblings.get(name.as_str())?;
    let (type_name, properties) =
        body::decode_resource(&definition.body, function::resolve).ok()?;
    (type_name == LAUNCH_CONFIG_TYPE).then(|| Member {
        name: name.clone(),
        type_name,
        properties,
        metadata: definition.meta.metadata.clone(),
    })
}

/// Hashes the resources that a software deployment group uses, such as its software config. A
/// change in the digest starts a rolling update.
///
/// Follows references transitively within the same template. Ignores the `servers` property,
/// because adding a server must not update the other deployments.
fn inputs_digest(properties: &Entries, siblings: &Siblings<'_>) -> String {
    let mut references = BTreeSet::new();
    for (_, value) in properties.iter().filter(|(name, _)| *name != SERVERS) {
        references_in(value, &mut references);
    }
    let mut open: Vec<&str> = references.iter().map(|it| it.resource.as_str()).collect();
    let mut visited = BTreeSet::new();
    let mut digests = BTreeMap::new();
    while let Some(name) = open.pop() {
        if !visited.insert(name) {
            continue;
        }
        if let Some(definition) = siblings.get(name)
            && budget::spend_bytes(definition.body.len()).is_ok()
        {
            digests.insert(name, short_digest(&definition.body, INPUTS_BYTES));
            open.extend(definition.references.iter().map(|it| it.resource.as_str()));
        }
        let prefix = format!("{name}/");
        let following = siblings.range::<&str, _>(name..).map(|(name, _)| *name);
        let following = following.take_while(|it| it.starts_with(name));
        open.extend(following.filter(|it| it.starts_with(&prefix)));
    }
    let all: String = digests.into_values().collect();
    short_digest(all.as_bytes(), INPUTS_BYTES)
}
