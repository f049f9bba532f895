//! Reduces simulated commands to what the log of an earlier release can contain. A history at the
//! newest feature level passes through unchanged.

use anneal_statemachine::command::{
    ActionResult, Change, ChangeStack, CommandKind, Consent, Difference, ErrorClass, ReportItem,
    SetResource,
};
use anneal_statemachine::level::Feature;

/// The first level whose logs contain access tokens and revocations.
pub(crate) const ACCESS_CONTROL: u32 = 1;
/// The first level whose plans contain groups of steps.
pub(crate) const STEP_GROUPS: u32 = 4;
/// The first level whose drift observations name edited files.
pub(crate) const EDITED_FILES: u32 = 5;

/// Resets the fields of `kind` that a cluster at `level` did not store. `tests_consent` is
/// [`Config::consent`](crate::config::Config::consent).
pub(crate) fn downgrade(mut kind: CommandKind, level: u32, tests_consent: bool) -> CommandKind {
    let lacks_consent = tests_consent && level < Feature::ConsentRequired.since();
    match &mut kind {
        CommandKind::Report { items } => {
            for item in items {
                downgrade_report(item, level);
            }
        }
        CommandKind::StagePart(part) if lacks_consent => clear_consent_settings(&mut part.set),
        CommandKind::ChangeStack(change) => downgrade_change(change, level, lacks_consent),
        CommandKind::CommitStaged(commit) => {
            downgrade_change(&mut commit.change, level, lacks_consent);
        }
        _ => {}
    }
    kind
}

fn downgrade_report(item: &mut ReportItem, level: u32) {
    if level < Feature::IdsAreScoped.since() {
        item.id_scope = Default::default();
    }
    if let ActionResult::Failed(failure) = &mut item.result {
        failure.is_unproven &= level >= Feature::UnprovenLeftovers.since();
        if level < Feature::Permits.since() && failure.class == ErrorClass::Final {
            failure.class = ErrorClass::Transient;
        }
    }
}

fn downgrade_change(request: &mut ChangeStack, level: u32, lacks_consent: bool) {
    match &mut request.change {
        Change::Create { difference }
        | Change::Update { difference, .. }
        | Change::Rollback { difference, .. } => {
            downgrade_difference(difference, level, lacks_consent);
        }
        Change::Delete { is_planned, .. } => {
            *is_planned &= level >= Feature::UnprovenLeftovers.since();
        }
        _ => {}
    }
}

fn downgrade_difference(difference: &mut Difference, level: u32, lacks_consent: bool) {
    let since = match difference.consent {
        Consent::Template(_) => Feature::WholeTemplates.since(),
        Consent::Rollback => Feature::Permits.since(),
        _ => 0,
    };
    if level < since || lacks_consent {
        difference.consent = Consent::Submission;
    }
    if lacks_consent {
        clear_consent_settings(&mut difference.set);
    }
    if let Some(options) = &mut difference.options {
        options.allow_destructive_repair &= !lacks_consent;
    }
}

fn clear_consent_settings(set: &mut [SetResource]) {
    for definition in set.iter_mut().filter_map(|item| item.definition.as_mut()) {
        definition.traits.stateless = false;
        definition.policy.stateful = None;
        definition.policy.allow_destructive_repair = None;
    }
}
