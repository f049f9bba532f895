//! Previews the effect of a submission on each resource. A preview compiles the submission as
//! usual, requests a plan from each provider, and propagates the planned changes to dependents.
//!
//! Previews have no side effects. This module does not depend on proposals or gRPC.

mod cascade;
mod change;
mod full;
mod import;
mod imported;
mod indirect;
mod leftover;
mod planned_values;
mod planner;
mod read_call;
mod refresh;
mod resource;

use std::collections::BTreeSet;

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    id::{StackId, Text},
    row::DesiredRow,
};
use anneal_store::replica::Replica;

pub use self::cascade::plan_cascade;
pub use self::full::given_properties;
pub use self::import::preview_import;
pub(crate) use self::leftover::{LeftoverResults, LeftoverSearch};
use self::{
    full::PreviewDetails,
    planner::{Planner, StackPlan},
};
use crate::submit::{
    Compiler, ConstraintChecks, PAGE, PreparedChange, ReceivedSubmission, SubmitError,
    UnknownValues, plan_id,
    values::{SecretScope, StackValues},
    with_effects,
};
use anneal_definition::Lookup;

/// Estimated memory per resource in a preview, changed or not, in bytes.
const RESOURCE_BYTES: usize = 600;

/// Returns the number of resources in `stack`, or 0 if the stack does not exist.
fn resource_count(replica: &Replica, stack: StackId) -> usize {
    let total = replica.read(|state| Some(state.stack(stack)?.counts.total()));
    total
        .and_then(|total| usize::try_from(total).ok())
        .unwrap_or_default()
}

/// Reserves the memory needed to preview the submission.
fn reserve_memory(
    received: &ReceivedSubmission,
    replica: &Replica,
    prepared: &PreparedChange,
) -> Result<(), SubmitError> {
    let base = prepared.base.as_ref();
    let present = base.map_or(0, |current| resource_count(replica, current.id));
    let resources = present + prepared.difference.set.len();
    received.memory.allocate(resources * RESOURCE_BYTES)
}

/// Returns a change with the same base as `prepared` and the given difference, for planning only.
fn with_difference(prepared: &PreparedChange, difference: Difference) -> PreparedChange {
    PreparedChange {
        base: prepared.base.clone(),
        difference,
        constraint_checks: ConstraintChecks::default(),
        warnings: Vec::new(),
    }
}

/// The part of a preview that is computed on a blocking thread.
pub(crate) struct Draft {
    /// The summary, without the counts per action.
    pub(crate) summary: v1::PreviewSummary,
    pub(crate) resources: Vec<v1::PreviewResource>,
    /// Custom constraint checks that providers still have to perform.
    pub(crate) questions: ConstraintChecks,
    /// Objects of a lost cluster that still have to be looked up.
    pub(crate) left: LeftoverSearch,
}

/// Compiles a submission and plans the change to each resource. This function blocks.
pub(crate) fn draft(
    compiler: &Compiler,
    replica: &Replica,
    received: &ReceivedSubmission,
) -> Result<Draft, SubmitError> {
    let mut prepared = compiler.prepare(received, replica)?;
    let questions = std::mem::take(&mut prepared.constraint_checks);
    let left = {
        let registry = &compiler.registry;
        let values = prepared.base.as_ref().map(|now| StackValues {
            replica,
            registry,
            stack: now.id,
            secret: SecretScope::Any,
        });
        let values = values.as_ref().map(|values| values as &dyn Lookup);
        let left = LeftoverSearch::for_change(
            &*compiler.frontend,
            registry,
            replica,
            &prepared.difference,
            values.unwrap_or(&UnknownValues),
        )?;
        match &prepared.base {
            // While the cluster is paused, earlier submissions have not adopted their objects yet.
            Some(now) if replica.read(StateMachine::is_paused) => left.merge(
                LeftoverSearch::for_stack(&*compiler.frontend, registry, replica, now.id)?,
            ),
            _ => left,
        }
    };
    reserve_memory(received, replica, &prepared)?;
    let header = &received.header;
    let mut summary = v1::PreviewSummary {
        plan_id: plan_id(&header.namespace, &header.name, &prepared),
        base_revision: prepared.base.as_ref().map_or(0, |now| now.revision.0),
        warnings: prepared.warnings.clone(),
        ..Default::default()
    };
    if header.in_full {
        full::describe(&mut summary, &prepared, replica)?;
    }
    let declared = header.in_full.then(|| PreviewDetails::of(&prepared));
    let imported = import::imported_ids(&prepared.difference);
    let StackPlan {
        mut resources,
        value_digests: found,
        ..
    } = Planner::new(compiler, replica, prepared)?.plan_all()?;
    let deferred = indirect::deferred_warnings(&resources);
    summary.warnings.extend(deferred);
    summary.plan_id = with_effects(summary.plan_id, &resources, &found);
    if let Some(declared) = declared {
        resources = declared.complete(compiler, replica, resources)?;
    }
    import::label_imports(&imported, &mut resources);
    Ok(Draft {
        summary,
        resources,
        questions,
        left,
    })
}

/// Computes the plan id that a preview of the submission would return now.
///
/// # Errors
/// Returns an error if storage cannot be read, memory is exhausted, or a provider fails to produce
/// a plan.
pub(crate) fn current_plan_id(
    compiler: &Compiler,
    replica: &Replica,
    received: &ReceivedSubmission,
    prepared: &PreparedChange,
) -> Result<String, SubmitError> {
    reserve_memory(received, replica, prepared)?;
    let header = &received.header;
    let plan_id = plan_id(&header.namespace, &header.name, prepared);
    let owned = with_difference(prepared, prepared.difference.clone());
    let plan = Planner::new(compiler, replica, owned)?.plan_all()?;
    match plan.plan_error {
        Some(error) => Err(error),
        None => Ok(with_effects(plan_id, &plan.resources, &plan.value_digests)),
    }
}

/// Returns the protected resources among those that the change sets. A resource is protected either
/// individually or through its stack.
pub(crate) fn protected_resources(replica: &Replica, prepared: &PreparedChange) -> BTreeSet<Text> {
    let Some(current) = &prepared.base else {
        return BTreeSet::new();
    };
    let set = prepared.difference.set.iter().map(|set| &set.name);
    match current.options.protect {
        true => set.cloned().collect(),
        false => filter_protected(replica, current.id, set),
    }
}

/// Returns the subset of `names` that is currently protected.
fn filter_protected<'a>(
    replica: &Replica,
    stack: StackId,
    mut names: impl Iterator<Item = &'a Text>,
) -> BTreeSet<Text> {
    let mut protected = BTreeSet::new();
    if replica.read(|state| state.protected(stack)) == 0 {
        return protected;
    }
    loop {
        let page: Vec<&Text> = names.by_ref().take(PAGE).collect();
        if page.is_empty() {
            return protected;
        }
        replica.read(|state| {
            let declared = |name: &Text| state.declared(stack, name);
            let page = page.into_iter();
            let page = page.filter(|name| declared(name).is_some_and(DesiredRow::is_protected));
            protected.extend(page.cloned());
        });
    }
}

/// Rejects a change that would replace a protected resource, as far as planning can predict
/// replacements.
///
/// # Errors
/// Returns [`SubmitError::Protected`] for the first such resource.
pub(crate) fn check_protected(
    compiler: &Compiler,
    replica: &Replica,
    prepared: &PreparedChange,
) -> Result<(), SubmitError> {
    let protected = protected_resources(replica, prepared);
    let set = prepared.difference.set.iter();
    let set = set.filter(|set| protected.contains(&set.name));
    let is_stack_protected = prepared.base.as_ref().is_some_and(|it| it.options.protect);
    let removes_protection = match is_stack_protected {
        true => prepared
            .difference
            .options
            .as_ref()
            .is_some_and(|it| !it.protect),
        false => set
            .clone()
            .any(|set| set.definition.as_ref().is_some_and(|it| !it.policy.protect)),
    };
    let first = if removes_protection {
        // This change also removes the protection, so no later check will catch a replacement. Plan
        // all of its indirect effects now.
        let planner = Planner::new(
            compiler,
            replica,
            with_difference(prepared, prepared.difference.clone()),
        )?;
        planner.first_replaced_among(|name| is_stack_protected || protected.contains(name))?
    } else {
        let protected_changes = Difference {
            set: set.cloned().collect(),
            ..Difference::default()
        };
        Planner::new(
            compiler,
            replica,
            with_difference(prepared, protected_changes),
        )?
        .first_replaced()?
    };
    match first {
        Some((name, because)) => Err(SubmitError::Protected { name, because }),
        None => Ok(()),
    }
}
