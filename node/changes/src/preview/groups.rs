//! Previews of resource groups and nested templates whose members are not known yet.
//!
//! For example, a group's `count` may be known only after apply. An internal *resolver* resource
//! computes the value during the apply, and the stack is then recompiled.

use anneal_definition::{
    Lookup as _, ParameterValues,
    nested::{RESOLVED_ATTRIBUTE, RESOLVED_PREFIX, RESOLVER_SUFFIX, is_group, store_resolved},
};
use anneal_proto::v1;
use anneal_provider_core::Values;
use anneal_statemachine::{command::Definition, id::Text};

use super::{
    NESTED_TYPE, planned_change::PlannedChange, planned_values::PlannedValues, planner::Planner,
};

impl Planner<'_> {
    /// Returns whether the members of the group or nested template at `path` are known only after
    /// apply.
    ///
    /// `path` must have a *resolver*: a generated resource that evaluates properties such as
    /// `count`. The members were compiled from the resolver's previous result, so they are unknown
    /// if the plan may change that result.
    fn is_unknown(&self, path: &str) -> bool {
        let resolver = format!("{path}{RESOLVER_SUFFIX}");
        let Some(known) = PlannedValues::new(self).attribute(&resolver, RESOLVED_ATTRIBUTE) else {
            return true;
        };
        let name = format!("{RESOLVED_PREFIX}{path}");
        let used = self.parameters.get(&name).cloned();
        let mut used: ParameterValues = used.map(|it| (name, it)).into_iter().collect();
        store_resolved(&mut used, &resolver, known.value)
    }

    /// Handles a group or nested template whose members are not known yet, by marking its outputs
    /// as "known after apply".
    pub(super) fn plan_unknown_group(
        &self,
        name: &Text,
        definition: &Definition,
        change: &mut PlannedChange,
    ) {
        let mut referenced = definition.references.iter();
        let has_resolver = *definition.type_name == *NESTED_TYPE
            && referenced.any(|it| it.resource.strip_suffix(RESOLVER_SUFFIX) == Some(&**name));
        if has_resolver && change.action != "create" && self.is_unknown(name) {
            (change.action, change.attributes) = ("update", Some(Values::new()));
            if change.reason.is_empty() {
                "the group's members are known only after apply".clone_into(&mut change.reason);
            }
        }
    }

    /// Finds the groups whose membership is known only after apply, marks their existing members as
    /// possibly deleted, and returns the groups' paths. Must be called after every resource has
    /// been planned.
    pub(super) fn plan_unknown_members(&mut self) -> Vec<String> {
        let resolvers = self
            .planned
            .iter()
            .filter(|(_, (it, _))| it.action != "delete");
        let paths = resolvers.filter_map(|(name, _)| name.strip_suffix(RESOLVER_SUFFIX));
        let unknown: Vec<String> = (paths.filter(|path| self.is_unknown(path)))
            .map(str::to_owned)
            .collect();
        for path in &unknown {
            // In a nested template, the conditions are unknown until apply. A condition can change
            // a resource's properties as well as remove the resource.
            let is_template = !is_group(&self.parameters, path);
            let prefix = format!("{path}/");
            let inside = self.planned.range(Text::from(prefix.as_str())..);
            let members: Vec<_> = inside
                .take_while(|(name, _)| name.starts_with(&prefix))
                .filter(|(name, (it, _))| !name.contains("//") && it.action != "delete")
                .filter_map(|(name, _)| Some((name.clone(), self.instances(name).current?.0)))
                .collect();
            for (name, instance) in members {
                let Some((change, _)) = self.planned.get_mut(&name) else {
                    continue;
                };
                let reason = format!("the members of {path} are known only after apply");
                (change.may_be_deleted, change.instance) = (true, Some(instance));
                if is_template && matches!(change.action, "unchanged" | "update") {
                    change.note_possible_replacement(reason);
                } else if change.reason.is_empty() {
                    change.reason = reason;
                }
            }
        }
        unknown
    }
}

/// Warns that the preview is incomplete for the groups and nested templates in `unknown`, whose
/// contents are known only after apply. Skips those that contain no existing resources. `resources`
/// must be sorted by name.
pub(super) fn warnings(unknown: &[String], resources: &[v1::PreviewResource]) -> Vec<v1::Problem> {
    let has_objects = |path: &&String| {
        let prefix = format!("{path}/");
        let first = resources.partition_point(|resource| resource.name < prefix);
        resources[first..]
            .iter()
            .take_while(|resource| resource.name.starts_with(&prefix))
            .any(|resource| resource.action != "create")
    };
    let warning = |path: &String| {
        let message = format!(
            "the preview is incomplete: the contents of {path} depend on a value that this \
             update may change, so the update may create or delete resources in {path} that the \
             preview does not show"
        );
        super::incomplete_warning(path, message)
    };
    unknown.iter().filter(has_objects).map(warning).collect()
}
