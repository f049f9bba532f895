//! Resolves the names in a request's `replace` list to resources.

use std::collections::HashSet;

use crate::submission::SubmitError;
use anneal_statemachine::{command::MAX_APPROVALS_PER_ENTRY, id::Text};

use super::{NESTED_TYPE, planner::Planner, stack_plan::StoredResource};

impl Planner<'_> {
    /// Returns the resources that `names` select. The name of a group or nested template selects
    /// every resource inside.
    ///
    /// # Errors
    /// Returns an error if a name selects nothing, a selected resource must not be replaced, or the
    /// selection does not fit in one log entry.
    pub(super) fn select_replacements(
        &self,
        names: &[String],
        stored: &[StoredResource],
    ) -> Result<HashSet<Text>, SubmitError> {
        let mut selected = HashSet::new();
        if names.is_empty() {
            return Ok(selected);
        }
        check_count(names.len())?;
        let declared = self.declared_resources(stored);
        for name in names {
            let prefix = format!("{name}/");
            let first = declared.partition_point(|it| ***it < *prefix);
            let inside = declared[first..].iter();
            let inside = inside.take_while(|it| it.starts_with(&prefix));
            let exact = declared.binary_search_by(|it| (***it).cmp(name)).ok();
            let mut matching = inside.chain(exact.map(|it| &declared[it])).peekable();
            if matching.peek().is_none() {
                return Err(SubmitError::Argument(format!(
                    "cannot replace {name}: the template declares no such resource; run `anneal \
                     stack resources` to see the names"
                )));
            }
            for resource in matching {
                self.check_replaceable(resource)?;
                selected.insert(Text::clone(resource));
            }
            check_count(selected.len())?;
        }
        Ok(selected)
    }

    /// Returns the sorted names of the resources after the change, without internal resources.
    fn declared_resources<'s>(&'s self, stored: &'s [StoredResource]) -> Vec<&'s Text> {
        let removed: HashSet<&Text> = self.remove.iter().collect();
        let kept = stored.iter().filter(|it| {
            it.is_defined && !removed.contains(&it.name) && !self.set.contains_key(&it.name)
        });
        let set = self.set.iter();
        let set = set.filter_map(|(name, it)| Some((name, &it.as_ref()?.type_name)));
        let mut names: Vec<&Text> = (kept.map(|it| (&it.name, &it.type_name)).chain(set))
            .filter(|(_, type_name)| ***type_name != *NESTED_TYPE)
            .map(|(name, _)| name)
            .collect();
        names.sort();
        names
    }

    fn check_replaceable(&self, name: &Text) -> Result<(), SubmitError> {
        let policy = self.policy(name);
        if policy.restricted.replace {
            return Err(SubmitError::Argument(format!(
                "cannot replace {name}: its `restricted_actions` forbid a replacement"
            )));
        }
        if policy.protect || self.had_own_protection(name) {
            return Err(SubmitError::Protected {
                name: name.to_string(),
                because: "replacement requested".to_owned(),
            });
        }
        if self.options.protect || self.was_protected(name) {
            Err(SubmitError::ReplacesInProtectedStack {
                name: name.to_string(),
            })
        } else {
            Ok(())
        }
    }
}

fn check_count(count: usize) -> Result<(), SubmitError> {
    if count > MAX_APPROVALS_PER_ENTRY {
        Err(SubmitError::Argument(format!(
            "cannot replace {count} resources at once: select at most {MAX_APPROVALS_PER_ENTRY}"
        )))
    } else {
        Ok(())
    }
}
