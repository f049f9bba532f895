//! Warns about changes that remove a safeguard against data loss. Such a change acts on no object,
//! so the list of planned actions does not show it.

use std::collections::BTreeMap;

use crate::submission::{PreparedChange, StackReader, list_names};
use anneal_proto::v1;
use anneal_statemachine::command::{DeletionPolicy, Policy, StackOptions, TypeTraits};

/// The settings that protect a resource's objects from deletion. They come from the resource, its
/// type and its stack.
struct Guards<'a> {
    policy: &'a Policy,
    traits: TypeTraits,
    options: &'a StackOptions,
}

impl Guards<'_> {
    fn is_stateful(&self) -> bool {
        let stateful = self.policy.stateful.unwrap_or(self.traits.is_stateful());
        stateful && !self.traits.is_reference()
    }

    fn allows_destructive_repair(&self) -> bool {
        let own = self.policy.allow_destructive_repair;
        own.unwrap_or(self.options.allow_destructive_repair)
    }
}

/// Returns one warning for each kind of safeguard that the change removes.
pub(super) fn warnings(stored: &dyn StackReader, prepared: &PreparedChange) -> Vec<v1::Problem> {
    let (base, difference) = (prepared.base.as_ref(), &prepared.difference);
    let old_options = base.map(|it| it.options.clone()).unwrap_or_default();
    let new_options = difference.options.as_ref().unwrap_or(&old_options);
    let old_names = super::renames(difference);
    let mut removed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for set in &difference.set {
        let old_name = old_names.get(&set.name).unwrap_or(&set.name);
        let desired = base.and_then(|current| stored.desired(current.id, old_name));
        let desired = desired.filter(|it| it.definition.is_some());
        let (Some(desired), Some(definition)) = (desired, &set.definition) else {
            continue;
        };
        let old_policy = desired.policy.as_deref().cloned().unwrap_or_default();
        let before = Guards {
            policy: &old_policy,
            traits: desired.traits,
            options: &old_options,
        };
        let after = Guards {
            policy: &definition.policy,
            // Use the old type's traits here too, so that a change of type is not reported as a
            // removed protection. The plan already shows such a change as a replacement.
            traits: desired.traits,
            options: new_options,
        };
        for change in removed_from_resource(&before, &after) {
            let names = removed.entry(change).or_default();
            names.push(set.name.to_string());
        }
    }
    let of_resources = removed.into_iter().map(|(change, mut names)| {
        names.sort();
        format!("{change} {}", list_names(&names))
    });
    let of_stack = removed_from_stack(&old_options, new_options).map(str::to_owned);
    let warning = |message: String| v1::Problem {
        severity: "warning".to_owned(),
        code: anneal_definition::ProblemCode::GuardRemoved.to_string(),
        message,
        ..Default::default()
    };
    of_stack.chain(of_resources).map(warning).collect()
}

fn removed_from_stack(
    before: &StackOptions,
    after: &StackOptions,
) -> impl Iterator<Item = &'static str> + use<> {
    let unprotects = before.protect && !after.protect;
    let allows_repair = !before.allow_destructive_repair && after.allow_destructive_repair;
    let changes = [
        unprotects
            .then_some("this change lifts the protection of the stack, which can then be deleted"),
        allows_repair.then_some(
            "this change lets drift repair destroy the stack's stateful objects without approval",
        ),
    ];
    changes.into_iter().flatten()
}

/// Returns the start of a warning for each safeguard that the change removes, such as "this change
/// removes `protect` from". The caller appends the resource names.
fn removed_from_resource(before: &Guards<'_>, after: &Guards<'_>) -> Vec<&'static str> {
    let (old, new) = (before.policy, after.policy);
    let allows_repair = old.allow_destructive_repair != new.allow_destructive_repair
        && !before.allows_destructive_repair()
        && after.allows_destructive_repair();
    let stops_retaining =
        old.deletion == DeletionPolicy::Retain && new.deletion != DeletionPolicy::Retain;
    let changes = [
        (old.protect && !new.protect).then_some("this change removes `protect` from"),
        allows_repair
            .then_some("this change lets drift repair destroy these resources without approval:"),
        (before.is_stateful() && !after.is_stateful()).then_some(
            "this change removes `stateful`, so these resources can be destroyed without approval:",
        ),
        stops_retaining.then_some("this change removes `deletion_policy: retain` from"),
    ];
    changes.into_iter().flatten().collect()
}
