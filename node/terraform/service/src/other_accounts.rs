//! Stops a plan that has read an object of another account in place of the stack's own.
//!
//! Accounts often have objects with equal names, so a provider with the wrong credentials does find
//! something. Any apply would store that namesake, even one that only refreshes, and a later destroy
//! would delete it.

use std::collections::{BTreeMap, BTreeSet};

use anneal_terraform::arn_account;
use anneal_tf_plan::{Action, PlannedChanges, ResourceChange};
use anneal_tf_syntax::{Diagnostic, Diagnostics};

/// Fails with an error for each provider configuration that has read a namesake. `is_import` is set
/// if the stored objects are those of a state file.
pub(crate) fn check(plan: &PlannedChanges, is_import: bool) -> Result<(), Diagnostics> {
    // Forgetting an object is how a stack moves to another account, and touches neither object.
    let forgotten = plan
        .resources
        .iter()
        .filter(|it| it.action == Action::Forget);
    let forgotten = BTreeSet::from_iter(forgotten.map(|change| &change.address));
    let mut namesakes = BTreeMap::<_, Vec<_>>::new();
    for change in &plan.drift {
        if !forgotten.contains(&change.address)
            && let Some(namesake) = Namesake::of(change)
        {
            namesakes
                .entry(&change.provider)
                .or_default()
                .push(namesake);
        }
    }
    if namesakes.is_empty() {
        return Ok(());
    }
    let errors = namesakes.values();
    Err(errors
        .map(|all| all[0].error(all.len() - 1, is_import))
        .collect())
}

/// A read that has returned an object of another account.
struct Namesake<'a> {
    drift: &'a ResourceChange,
    stored_account: &'a str,
    read_account: &'a str,
}

impl<'a> Namesake<'a> {
    fn of(drift: &'a ResourceChange) -> Option<Self> {
        let stored_account = arn_account(&drift.schema.block, &drift.before)?;
        let read_account = arn_account(&drift.schema.block, &drift.after)?;
        (stored_account != read_account).then_some(Self {
            drift,
            stored_account,
            read_account,
        })
    }

    /// `others` counts the further namesakes of the same provider configuration.
    fn error(&self, others: usize, is_import: bool) -> Diagnostic {
        let ResourceChange {
            address, provider, ..
        } = self.drift;
        let stored = self.stored_account;
        let read = self.read_account;
        let others = match others {
            0 => String::new(),
            count => format!(", as it did for {count} more"),
        };
        let summary = format!(
            "{address} belongs to account {stored}, but {provider} found an object of account \
             {read}{others}"
        );
        let forget = if is_import {
            "remove the old objects from the imported state with `tofu state rm`"
        } else {
            "forget the old objects with `anneal tofu state rm`"
        };
        Diagnostic::error(summary).with_detail(format!(
            "Nothing was changed. Use the credentials of account {stored}. To move to account \
             {read} instead, {forget}, and import the new ones."
        ))
    }
}
