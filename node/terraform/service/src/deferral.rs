//! Keeps a deferral from separating changes that must be in the same plan.
//!
//! A later plan no longer sees a change that triggers a replacement. Nor can a later plan move a
//! dependent away from a `create_before_destroy` object, because that object is deleted by then.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_modules::Config;
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, ResourceMode};
use anneal_tf_plan::{Action, DeferralReason, PlannedChanges, ResourceChange};
use anneal_tf_syntax::{AccessorKind, Diagnostic, Expr, StepKind};

use crate::stored::Stored;

/// Defers the changes to which the object of a deferred block must react. Returns whether there were
/// any. `replace` holds the arguments of `-replace`.
///
/// # Errors
///
/// Fails if the deferred blocks need those very changes, or if a `-replace` would be lost.
pub(crate) fn extend(
    plan: &mut PlannedChanges,
    config: &Config,
    stored: &Stored<'_>,
    replace: &[String],
) -> Result<bool, Diagnostic> {
    if plan.deferred.is_empty() {
        return Ok(false);
    }
    let mut objects = Objects::new();
    for (address, _) in stored.managed() {
        objects
            .entry(address.config_resource())
            .or_default()
            .push(address);
    }
    let first = find_tie(plan, config, &objects);
    if let Some(first) = &first {
        let mut reduced = plan.clone();
        while let Some(tie) = find_tie(&reduced, config, &objects) {
            reduced.defer(tie.changed, DeferralReason::Dependent(tie.deferred));
        }
        if !has_changed_dependency(&reduced, &first.deferred) {
            return Err(first.error());
        }
        *plan = reduced;
    }
    let mut replaced = replace
        .iter()
        .filter_map(|text| text.parse::<InstanceAddress>().ok());
    if let Some(address) = replaced.find(|address| {
        plan.deferred.contains_key(&address.config_resource()) && stored.instance(address).is_some()
    }) {
        let summary = format!("cannot replace {address}, which is deferred to a later plan");
        let detail = format!("Apply the other changes first, and then pass -replace={address}.");
        return Err(Diagnostic::error(summary).with_detail(detail));
    }
    Ok(first.is_some())
}

/// The stored objects of each block.
type Objects = BTreeMap<ConfigResource, Vec<InstanceAddress>>;

/// A changed block, and a deferred dependent that belongs in the same plan.
struct Tie {
    changed: ConfigResource,
    deferred: ConfigResource,
    is_trigger: bool,
}

impl Tie {
    fn error(&self) -> Diagnostic {
        let (changed, deferred) = (&self.changed, &self.deferred);
        let detail = if self.is_trigger {
            format!(
                "A later plan would miss the `replace_triggered_by`. Apply with \
                 -exclude={deferred}, and then with -replace for its instances."
            )
        } else {
            format!(
                "Despite `create_before_destroy`, the old object would be deleted while {deferred} \
                 still uses it. To accept that order, apply with -target={changed} first."
            )
        };
        Diagnostic::error(format!(
            "{deferred} can be planned only after {changed} has changed"
        ))
        .with_detail(detail)
    }
}

fn find_tie(plan: &PlannedChanges, config: &Config, objects: &Objects) -> Option<Tie> {
    let changes =
        Vec::from_iter(changes(plan).map(|change| (change.address.config_resource(), change)));
    let mut blocks = plan.deferred.keys();
    blocks.find_map(|deferred| {
        let (objects, dependencies) = (objects.get(deferred)?, plan.dependencies.get(deferred)?);
        let triggers = &config.resource(deferred)?.lifecycle.replace_triggered_by;
        // The cluster or the key from which a provider is configured must stay replaceable.
        let exempt = plan.provider_prerequisites.get(deferred);
        let mut used = changes
            .iter()
            .filter(|(block, _)| dependencies.contains(block));
        used.find_map(|(changed, change)| {
            let is_trigger = triggers
                .iter()
                .any(|expr| may_trigger(expr, change, objects));
            let deletes_last = matches!(change.action, Action::CreateThenDelete | Action::Delete)
                && plan.create_before_destroy.contains(changed)
                && !exempt.is_some_and(|exempt| exempt.contains(changed));
            (is_trigger || deletes_last).then(|| Tie {
                changed: changed.clone(),
                deferred: deferred.clone(),
                is_trigger,
            })
        })
    })
}

fn changes(plan: &PlannedChanges) -> impl Iterator<Item = &ResourceChange> {
    plan.resources.iter().filter(|change| {
        change.address.resource.mode == ResourceMode::Managed && change.action != Action::NoOp
    })
}

/// Returns whether `change` may replace one of `objects` through `expr`, an entry of their
/// `replace_triggered_by`. The instances of a deferred block may be unknown, so no key is evaluated.
fn may_trigger(expr: &Expr, change: &ResourceChange, objects: &[InstanceAddress]) -> bool {
    let Ok(expr) = expr.to_static() else {
        return false;
    };
    let Some(reference) = expr.references().into_iter().next() else {
        return false;
    };
    let (traversal, address) = (reference.traversal, &change.address);
    if traversal.root.as_str() != &*address.resource.type_name
        || traversal.attr(0) != Some(&*address.resource.name)
    {
        return false;
    }
    let written = traversal.steps[1..]
        .iter()
        .find_map(|step| match &step.kind {
            StepKind::Attr(name) => Some(name),
            _ => None,
        });
    let computed = reference
        .accessors
        .iter()
        .find_map(|accessor| match &accessor.kind {
            AccessorKind::Attr(name) => Some(name),
            _ => None,
        });
    let is_unchanged = written
        .or(computed)
        .is_some_and(|name| change.before.get(name) == change.after.get(name));
    // With a key such as `each.key`, a new instance concerns only its own counterpart.
    let is_paired = change.action == Action::Create && !reference.accessors.is_empty();
    !is_unchanged
        && !change.after.is_null()
        && objects.iter().any(|object| {
            object.module == address.module && (!is_paired || object.key == address.key)
        })
}

/// Returns whether applying `plan` may supply a value that `block` lacks.
fn has_changed_dependency(plan: &PlannedChanges, block: &ConfigResource) -> bool {
    let (mut pending, mut upstream) = (vec![block], BTreeSet::new());
    while let Some(block) = pending.pop() {
        if upstream.insert(block)
            && let Some(dependencies) = plan.dependencies.get(block)
        {
            pending.extend(dependencies.iter());
        }
    }
    changes(plan).any(|change| upstream.contains(&change.address.config_resource()))
}
