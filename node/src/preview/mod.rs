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
pub(crate) mod values;
mod walk;
mod weigh;

use std::{collections::BTreeSet, sync::Arc};

use anneal_proto::v1::{self, preview_item::Item};
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    id::{StackId, Text},
    row::DesiredRow,
};

pub(crate) use self::along::{may_take_along, replaced_along};
pub(crate) use self::full::given_properties;
pub(crate) use self::import::preview_import;
pub(crate) use self::left::left_for;
use self::{
    full::Declared,
    left::Left,
    values::{Secret, StackValues},
    walk::{Foreseen, Walk},
};
use anneal_template::Lookup;

use crate::{
    replica::Replica,
    submit::{
        Compiler, NothingKnown, PAGE, Prepared, Questions, Received, Refused, Submitter, plan_id,
        with_effects,
    },
};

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

/// Previews a submission: a summary, then every resource in the order of names.
///
/// # Errors
/// As those of the submission itself.
pub async fn preview(
    submitter: &Submitter,
    received: Arc<Received>,
) -> Result<Vec<v1::PreviewItem>, Refused> {
    let header = &received.header;
    submitter
        .wait_until_taken_in(&header.namespace, &header.name)
        .await?;
    let whole = Arc::clone(&received);
    let (mut summary, mut resources, questions, left) = submitter
        .work_on(&received, move |compiler, replica| {
            let received = whole;
            let mut prepared = compiler.prepare(&received, replica)?;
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
                    registry,
                    replica,
                    &prepared.difference,
                    values.unwrap_or(&NothingKnown),
                )?;
                match &prepared.base {
                    // What was submitted while the cluster is paused has taken nothing over yet.
                    Some(now) if replica.read(StateMachine::is_paused) => {
                        left.and(Left::waiting(registry, replica, now.id)?)
                    }
                    _ => left,
                }
            };
            take_memory(&received, replica, &prepared)?;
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
            Ok((summary, resources, questions, left))
        })
        .await?;
    left.note(&submitter.replica, &header.name, &mut resources)
        .await;
    let count = |action: &str| resources.iter().filter(|it| it.action == action).count() as u64;
    summary.create = count("create");
    summary.update = count("update");
    summary.replace = count("replace");
    summary.delete = count("delete");
    summary.take_back = count("take_back");
    summary.unchanged = count("unchanged");
    summary.import = count("import");
    summary.refuse = count("refuse");
    let warnings = submitter.ask(questions, &received).await?;
    summary.warnings.extend(warnings);
    let resources = resources.into_iter().map(Item::Resource);
    let items = std::iter::once(Item::Summary(summary)).chain(resources);
    let item = |item| v1::PreviewItem { item: Some(item) };
    Ok(items.map(item).collect())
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
