//! What a submission would do, resource by resource, without doing it: worked out as for a proposal, with the
//! providers' plans, and with what follows for those that depend on what changes.
//!
//! Knows nothing of proposals and of gRPC. Changes nothing.

mod ahead;
mod along;
mod change;
mod full;
mod import;
mod indirect;
mod left;
mod looking;
mod refresh;
mod taken;
mod walk;
mod weigh;

use std::collections::BTreeSet;

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    id::{StackId, Text},
    row::DesiredRow,
};
use anneal_store::replica::Replica;

pub use self::along::replaced_along;
pub use self::full::given_properties;
pub use self::import::preview_import;
pub(crate) use self::left::{Found, Left};
use self::{
    full::Declared,
    walk::{Foreseen, Walk},
};
use crate::submit::{
    Compiler, NothingKnown, PAGE, Prepared, Questions, Received, Refused, plan_id,
    values::{Secret, StackValues},
    with_effects,
};
use anneal_definition::Lookup;

/// Memory that a resource takes in a preview, changed or not, in bytes.
const RESOURCE_BYTES: usize = 600;

/// Resources that a stack has.
fn count(replica: &Replica, stack: StackId) -> usize {
    let total = replica.read(|state| Some(state.stack(stack)?.counts.total()));
    total
        .and_then(|total| usize::try_from(total).ok())
        .unwrap_or_default()
}

/// Takes the memory that a preview of this submission needs.
fn take_memory(received: &Received, replica: &Replica, prepared: &Prepared) -> Result<(), Refused> {
    let base = prepared.base.as_ref();
    let present = base.map_or(0, |now| count(replica, now.id));
    let resources = present + prepared.difference.set.len();
    received.memory.take(resources * RESOURCE_BYTES)
}

/// A difference to the same base that is weighed, and not submitted.
fn only(prepared: &Prepared, difference: Difference) -> Prepared {
    Prepared {
        base: prepared.base.clone(),
        difference,
        questions: Questions::default(),
        warnings: Vec::new(),
    }
}

/// The part of a preview that is computed on a blocking thread.
pub(crate) struct Draft {
    /// The summary, without the counts per action.
    pub(crate) summary: v1::PreviewSummary,
    pub(crate) resources: Vec<v1::PreviewResource>,
    /// Property checks that providers still have to perform.
    pub(crate) questions: Questions,
    /// Objects of a lost cluster that still have to be looked up.
    pub(crate) left: Left,
}

/// Compiles a submission and plans the change to each resource. Blocks.
pub(crate) fn draft(
    compiler: &Compiler,
    replica: &Replica,
    received: &Received,
) -> Result<Draft, Refused> {
    let mut prepared = compiler.prepare(received, replica)?;
    let questions = std::mem::take(&mut prepared.questions);
    let left = {
        let registry = &compiler.registry;
        let values = prepared.base.as_ref().map(|now| StackValues {
            replica,
            registry,
            stack: now.id,
            secret: Secret::Any,
        });
        let values = values.as_ref().map(|values| values as &dyn Lookup);
        let left = Left::of(
            &*compiler.frontend,
            registry,
            replica,
            &prepared.difference,
            values.unwrap_or(&NothingKnown),
        )?;
        match &prepared.base {
            // What was submitted while the cluster is paused has taken nothing over yet.
            Some(now) if replica.read(StateMachine::is_paused) => left.and(Left::waiting(
                &*compiler.frontend,
                registry,
                replica,
                now.id,
            )?),
            _ => left,
        }
    };
    take_memory(received, replica, &prepared)?;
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
    let declared = header.in_full.then(|| Declared::of(&prepared));
    let imported = import::named(&prepared.difference);
    let Foreseen {
        mut resources,
        found,
        ..
    } = Walk::new(compiler, replica, prepared)?.resources()?;
    let deferred = indirect::deferred_warnings(&resources);
    summary.warnings.extend(deferred);
    summary.plan_id = with_effects(summary.plan_id, &resources, &found);
    if let Some(declared) = declared {
        resources = declared.complete(compiler, replica, resources)?;
    }
    import::label(&imported, &mut resources);
    Ok(Draft {
        summary,
        resources,
        questions,
        left,
    })
}

/// The id of the plan that a preview of this submission would show now.
///
/// # Errors
/// If rows can't be read, too much is asked for at once, or a provider can't say what it would do.
pub(crate) fn plan_now(
    compiler: &Compiler,
    replica: &Replica,
    received: &Received,
    prepared: &Prepared,
) -> Result<String, Refused> {
    take_memory(received, replica, prepared)?;
    let header = &received.header;
    let plan_id = plan_id(&header.namespace, &header.name, prepared);
    let whole = only(prepared, prepared.difference.clone());
    let foreseen = Walk::new(compiler, replica, whole)?.resources()?;
    match foreseen.unplanned {
        Some(refused) => Err(refused),
        None => Ok(with_effects(plan_id, &foreseen.resources, &foreseen.found)),
    }
}

/// The resources that a submission sets anew and must not replace: those that are protected now, or whose stack is.
pub(crate) fn protected_in(replica: &Replica, prepared: &Prepared) -> BTreeSet<Text> {
    let Some(now) = &prepared.base else {
        return BTreeSet::new();
    };
    let set = prepared.difference.set.iter().map(|set| &set.name);
    match now.options.protect {
        true => set.cloned().collect(),
        false => protected_among(replica, now.id, set),
    }
}

/// Those of these resources of a stack that are protected now.
fn protected_among<'a>(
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
            let page = page.filter(|name| declared(name).is_some_and(DesiredRow::protects));
            protected.extend(page.cloned());
        });
    }
}

/// Refuses a submission that would replace something protected, as far as that can be told ahead.
///
/// # Errors
/// [`Refused::Protected`] names the first such resource.
pub(crate) fn spare_protected(
    compiler: &Compiler,
    replica: &Replica,
    prepared: &Prepared,
) -> Result<(), Refused> {
    let protected = protected_in(replica, prepared);
    let set = prepared.difference.set.iter();
    let set = set.filter(|set| protected.contains(&set.name));
    let is_whole = prepared.base.as_ref().is_some_and(|it| it.options.protect);
    let is_lifted = match is_whole {
        true => prepared
            .difference
            .options
            .as_ref()
            .is_some_and(|it| !it.protect),
        false => set
            .clone()
            .any(|set| set.definition.as_ref().is_some_and(|it| !it.policy.protect)),
    };
    let first = if is_lifted {
        // Nothing will refuse it later, so all that follows from the change has to be known now.
        let walk = Walk::new(
            compiler,
            replica,
            only(prepared, prepared.difference.clone()),
        )?;
        walk.first_replaced_among(|name| is_whole || protected.contains(name))?
    } else {
        let these = Difference {
            set: set.cloned().collect(),
            ..Difference::default()
        };
        Walk::new(compiler, replica, only(prepared, these))?.first_replaced()?
    };
    match first {
        Some((name, because)) => Err(Refused::Protected { name, because }),
        None => Ok(()),
    }
}
