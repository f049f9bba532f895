//! Tells the compiler about the existing members of a stack's resource groups. Updates, patches,
//! previews and scaling signals all use this module, so they agree on which members a group gets.

use std::{cell::OnceCell, collections::BTreeMap};

use anneal_definition::nested::{
    ALL_GROUPS, DeployedGroups, HEAT_FORM, MemberHealth, MemberReferences, NESTED, reference_text,
};
use anneal_proto::v1;

use super::{
    nested::NestedTemplateView,
    prepare::{Compiler, stored_parameters},
};
use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

/// The stack that a submission creates or updates.
pub(super) struct DeployedStack<'a> {
    compiler: &'a Compiler,
    stored: &'a dyn StackReader,
    header: &'a v1::SubmitHeader,
    /// `None` if the stack does not exist yet.
    now: Option<&'a CurrentStack>,
    /// The resource groups of the deployed revision, computed on first use by recompiling that
    /// revision.
    ///
    /// Recompiling is necessary to identify the group members. Stored state is not enough: a
    /// member's `OS::stack_id` output is stored only if the member is fully created and another
    /// resource references the output.
    groups: OnceCell<Result<Option<NestedTemplateView>, SubmitError>>,
    /// The result of [`DeployedGroups::uses_heat_form`], computed on first use.
    uses_heat_form: OnceCell<bool>,
    /// The first error that occurred while reading a definition or the parameters.
    read_error: OnceCell<SubmitError>,
}

impl<'a> DeployedStack<'a> {
    pub(super) fn new(
        compiler: &'a Compiler,
        stored: &'a dyn StackReader,
        header: &'a v1::SubmitHeader,
        current: Option<&'a CurrentStack>,
    ) -> Self {
        Self {
            compiler,
            stored,
            header,
            now: current,
            read_error: OnceCell::new(),
            groups: OnceCell::new(),
            uses_heat_form: OnceCell::new(),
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
        self.read_error.into_inner().map_or(Ok(()), Err)?;
        self.groups.into_inner().transpose().map(drop)
    }

    fn groups(&self) -> Option<&NestedTemplateView> {
        let now = self.now?;
        let groups = self.groups.get_or_init(|| {
            let names = (&*self.header.namespace, &*self.header.name);
            let compiler = self.compiler;
            match compiler.nested_template(self.stored, names, now, ALL_GROUPS) {
                // A revision that no longer compiles must not block the update that fixes it.
                Err(SubmitError::Invalid(_)) => Ok(None),
                other => other,
            }
        });
        groups.as_ref().ok()?.as_ref()
    }

    /// Returns whether the stack follows Heat's conventions for naming and structuring groups. This
    /// is the case if the stack's first group or nested template was added through the Heat API.
    fn has_heat_form(&self, now: &CurrentStack) -> bool {
        match stored_parameters(self.stored, now) {
            Ok(values) => values.get(NESTED).is_some_and(|it| it.value == HEAT_FORM),
            Err(error) => {
                self.read_error.get_or_init(|| error);
                false
            }
        }
    }

    /// Evaluates the `refs_map` of `group`. References that are not known yet are null.
    fn refs_map(&self, group: &str) -> Option<serde_json::Value> {
        let inside = &self.groups()?.inside;
        let output = inside.outputs.iter().find(|output| output.name == group)?;
        let values = self.stored.lookup(&self.compiler.registry, self.now?.id);
        let frontend = &self.compiler.frontend;
        let evaluated = frontend.evaluate_inside(&output.body, inside, &*values);
        Some(evaluated.ok()?.value)
    }
}

impl DeployedGroups for DeployedStack<'_> {
    fn health(&self, group: &str) -> BTreeMap<String, MemberHealth> {
        let health = self.now.map(|now| self.stored.member_health(now.id, group));
        health.unwrap_or_default()
    }

    fn references(&self, group: &str, members: &[String]) -> MemberReferences {
        let Some(now) = self.now else {
            return MemberReferences::default();
        };
        let refs_map = self.refs_map(group).unwrap_or_default();
        let shown = members
            .iter()
            .filter_map(|member| Some((reference_text(&refs_map[member])?, member)));
        let stored_ids = members.iter().flat_map(|member| {
            let ids = self.stored.ids(now.id, &format!("{group}/{member}"));
            ids.into_iter().map(move |id| (id, member))
        });
        let paths = members
            .iter()
            .map(|member| (format!("{group}/{member}"), member));
        let mut references = MemberReferences::default();
        // Several group members can have the same id. As in Heat, the id then refers to the first
        // of those members.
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

    fn uses_heat_form(&self) -> bool {
        let is_requested = || match (self.header.verb(), self.now) {
            // `Verb::Unspecified` means that the cluster itself is recompiling the stack, so no
            // client has set `heat_groups`. Use the setting stored with the stack instead.
            (v1::Verb::Unspecified, Some(now)) => self.has_heat_form(now),
            _ => self.header.heat_groups,
        };
        *self.uses_heat_form.get_or_init(is_requested)
    }

    fn is_single_resource(&self, path: &str) -> bool {
        let desired = self.now.and_then(|now| self.stored.desired(now.id, path));
        let Some(digest) = desired.and_then(|desired| desired.definition) else {
            return false;
        };
        match self.stored.definition(digest) {
            Ok(definition) => definition.type_name.ends_with("DeploymentGroup"),
            Err(error) => {
                self.read_error.get_or_init(|| error);
                true
            }
        }
    }
}
