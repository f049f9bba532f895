//! Supplies the compiler with the state of a stack's groups. Updates, patches, previews and scaling
//! signals all compile through this module, so they choose the same members.

use std::{cell::OnceCell, collections::BTreeMap};

use anneal_definition::nested::{
    ALL_GROUPS, DeployedGroups, MemberHealth, MemberReferences, reference_text,
};
use anneal_proto::v1;
use anneal_statemachine::level::Feature;

use super::{
    error::SubmitError,
    nested::NestedTemplateView,
    prepare::Compiler,
    reader::{CurrentStack, StackReader},
};

/// The stack that a submission updates.
pub(super) struct DeployedStack<'a> {
    compiler: &'a Compiler,
    stored: &'a dyn StackReader,
    header: &'a v1::SubmitHeader,
    now: &'a CurrentStack,
    /// The groups of the deployed revision, compiled on first use. Compiling is necessary because
    /// an `OS::stack_id` output is stored only if another resource refers to it and its whole
    /// template has been created.
    groups: OnceCell<Result<Option<NestedTemplateView>, SubmitError>>,
}

impl<'a> DeployedStack<'a> {
    pub(super) fn new(
        compiler: &'a Compiler,
        stored: &'a dyn StackReader,
        header: &'a v1::SubmitHeader,
        current: &'a CurrentStack,
    ) -> Self {
        Self {
            compiler,
            stored,
            header,
            now: current,
            groups: OnceCell::new(),
        }
    }

    /// Reports any read error that occurred during compilation. Call this once compilation has
    /// finished.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack could not be read, in which case the compiler may have chosen
    /// the wrong group members.
    pub(super) fn finish(self) -> Result<(), SubmitError> {
        self.groups.into_inner().transpose().map(drop)
    }

    fn groups(&self) -> Option<&NestedTemplateView> {
        let groups = self.groups.get_or_init(|| {
            let names = (&*self.header.namespace, &*self.header.name);
            let compiler = self.compiler;
            match compiler.nested_template(self.stored, names, self.now, ALL_GROUPS) {
                // A revision that no longer compiles must not block the update that fixes it.
                Err(SubmitError::Invalid(_)) => Ok(None),
                other => other,
            }
        });
        groups.as_ref().ok()?.as_ref()
    }

    /// Evaluates the `refs_map` of `group`. References that are not known yet are null.
    fn refs_map(&self, group: &str) -> Option<serde_json::Value> {
        let inside = &self.groups()?.inside;
        let output = inside.outputs.iter().find(|output| output.name == group)?;
        let values = self.stored.lookup(&self.compiler.registry, self.now.id);
        let frontend = &self.compiler.frontend;
        let evaluated = frontend.evaluate_inside(&output.body, inside, &*values);
        Some(evaluated.ok()?.value)
    }
}

impl DeployedGroups for DeployedStack<'_> {
    fn health(&self, group: &str) -> BTreeMap<String, MemberHealth> {
        self.stored.member_health(self.now.id, group)
    }

    fn references(&self, group: &str, members: &[String]) -> MemberReferences {
        let refs_map = self.refs_map(group).unwrap_or_default();
        let shown = members
            .iter()
            .filter_map(|member| Some((reference_text(&refs_map[member])?, member)));
        let stored_ids = members.iter().flat_map(|member| {
            let ids = self.stored.ids(self.now.id, &format!("{group}/{member}"));
            ids.into_iter().map(move |id| (id, member))
        });
        let paths = members
            .iter()
            .map(|member| (format!("{group}/{member}"), member));
        let mut references = MemberReferences::default();
        // As in Heat, a reference shared by several members resolves to the first of them.
        for (reference, member) in shown.chain(stored_ids).chain(paths) {
            let entry = references.members.entry(reference);
            entry.or_insert_with(|| member.clone());
        }
        let listed = self.groups().map(|all| &all.inside.removal_entries);
        if let Some(listed) = listed.and_then(|listed| listed.get(group)) {
            references.listed.clone_from(listed);
        }
        references
    }

    fn allows_gaps(&self) -> bool {
        self.stored.feature_level() >= Feature::ScalingGroupsHaveGaps.since()
    }
}
