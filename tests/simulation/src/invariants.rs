//! Invariants on the rows that must hold after every log entry.
//!
//! The checks follow the design and must not depend on the state machine's decision logic.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, ResourceId, RetrySubject, Revision, StackId, Text};
use anneal_statemachine::row::{
    Action, DesiredRow, InstanceRow, ObservedState, Role, RowKey, RowValue,
};

use crate::reference::{Obstacle, ReferenceModel, Rows, has_pending_changes};

/// An invariant violation.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the violated invariant. When the harness removes steps to minimize a failing
    /// run, it uses this name to check that the run still fails in the same way.
    pub invariant: &'static str,
    /// Details of the violation.
    pub message: String,
}

/// Returns an error for a violation of `invariant`.
pub fn violated<T>(invariant: &'static str, text: impl Into<String>) -> Result<T, Violation> {
    Err(Violation {
        invariant,
        message: text.into(),
    })
}

/// State that the invariant checks carry from one log entry to the next.
#[derive(Clone, Debug, Default)]
pub struct InvariantHistory {
    /// The largest fencing token issued for each instance.
    pub tokens: BTreeMap<InstanceId, u64>,
    /// Removed instances, whose ids must never be reused.
    pub removed_instances: BTreeSet<InstanceId>,
    /// Instances whose deletion a plan may still cancel.
    pub restored: BTreeSet<InstanceId>,
    /// Removed resources, whose ids must never be reused.
    pub removed_resources: BTreeSet<ResourceId>,
}

/// Checks the invariants that can be verified from the current state alone.
pub fn check_state(rows: &Rows, model: &ReferenceModel) -> Result<(), Violation> {
    check_single_current(rows)?;
    check_references(rows, model)?;
    check_dependencies_declared(model)?;
    check_unique_physical_ids(model)?;
    check_predecessors(model)?;
    check_acyclic(model)?;
    check_content_references(rows)?;
    check_settles_immediately(model)
}

fn check_single_current(rows: &Rows) -> Result<(), Violation> {
    let mut seen = BTreeSet::new();
    for (key, value) in rows {
        if let (RowKey::Instance(id), RowValue::Instance(row)) = (key, value)
            && row.role == Role::Current
            && !seen.insert(row.resource)
        {
            return violated(
                "a resource has at most one current instance",
                format!("r{} has a second current instance, i{id}", row.resource),
            );
        }
    }
    Ok(())
}

fn check_references(rows: &Rows, model: &ReferenceModel) -> Result<(), Violation> {
    const INVARIANT: &str = "rows have no dangling references";
    for (id, row) in &model.resources {
        if !model.stacks.contains_key(&row.stack) {
            return violated(
                INVARIANT,
                format!("r{id} belongs to missing stack {}", row.stack),
            );
        }
        for upstream in &row.requires {
            if !model.resources.contains_key(upstream) {
                return violated(
                    INVARIANT,
                    format!("r{id} requires missing resource r{upstream}"),
                );
            }
        }
    }
    for (id, row) in &model.instances {
        if !model.resources.contains_key(&row.resource) {
            return violated(
                INVARIANT,
                format!("i{id} belongs to missing resource r{}", row.resource),
            );
        }
        for upstream in &row.requires {
            if !model.instances.contains_key(upstream) {
                return violated(
                    INVARIANT,
                    format!("i{id} requires missing instance i{upstream}"),
                );
            }
        }
        if row.observed == ObservedState::Absent && row.physical_id.is_some() {
            return violated(
                "an absent instance has no physical id",
                format!("i{id} is absent: {row:?}"),
            );
        }
        if row.seen_present && row.observed == ObservedState::Absent {
            return violated(
                "an instance whose object is gone is removed",
                format!("i{id} was present earlier and is still stored as absent"),
            );
        }
        for output in &row.outputs {
            if !rows.contains_key(&RowKey::Attribute(*id, output.name.clone())) {
                return violated(
                    INVARIANT,
                    format!("i{id} lists output {:?} without a value", output.name),
                );
            }
        }
    }
    for (key, value) in rows {
        let owned = match key {
            RowKey::Attribute(id, name) => model.instances.get(id).is_some_and(|row| {
                row.outputs.iter().any(|o| {
                    o.name == *name
                        && matches!(value, RowValue::Attribute(a) if a.digest == o.digest)
                })
            }),
            RowKey::Signal(id, _) if id.inbox_owner().is_some() => {
                model.stacks.keys().any(|stack| stack.inbox() == *id)
            }
            RowKey::Private(id)
            | RowKey::Properties(id)
            | RowKey::Signal(id, _)
            | RowKey::Retry(RetrySubject::Instance(id)) => model.instances.contains_key(id),
            RowKey::Retry(RetrySubject::Resource(id)) => model.resources.contains_key(id),
            RowKey::Revision(stack, _) => model.stacks.contains_key(stack),
            // An undo row holds a revision's rollback data. The revision must either exist or have
            // expired, since undo rows are cleaned up gradually. Revisions expire oldest first, so
            // a missing revision cannot have expired while an older revision still exists.
            RowKey::Undo(stack, revision, _) => {
                let kept =
                    RowKey::Revision(*stack, Revision(0))..RowKey::Revision(*stack, *revision);
                model.stacks.contains_key(stack) && rows.range(kept).next().is_none()
                    || rows.contains_key(&RowKey::Revision(*stack, *revision))
            }
            RowKey::Staged(request, _) => rows.contains_key(&RowKey::Stage(*request)),
            _ => true,
        };
        if !owned {
            return violated(INVARIANT, format!("{key:?} has no owner: {value:?}"));
        }
    }
    Ok(())
}

/// Checks that each resource's stored dependencies (`requires`) equal its declared dependencies:
/// its references plus `depends_on`.
fn check_dependencies_declared(model: &ReferenceModel) -> Result<(), Violation> {
    for (id, row) in &model.resources {
        let desired = row.desired.as_ref();
        let definition = desired.and_then(|desired| model.definition(desired.definition?));
        let mut declared = BTreeSet::new();
        if let (Some(desired), Some(definition)) = (desired, definition) {
            let references = definition.references.iter();
            let names = references.map(|reference| &reference.resource);
            let names = names.chain(&desired.depends_on);
            declared.extend(names.filter_map(|name| model.names.get(&(row.stack, name.clone()))));
        }
        let requires: BTreeSet<&ResourceId> = row.requires.iter().collect();
        if requires != declared {
            let text = format!("r{id} requires {requires:?}, but declares {declared:?}");
            return violated("dependencies match the declaration", text);
        }
    }
    Ok(())
}

fn type_of(model: &ReferenceModel, row: &InstanceRow) -> Option<Text> {
    Some(model.definition(row.definition)?.type_name.clone())
}

fn check_unique_physical_ids(model: &ReferenceModel) -> Result<(), Violation> {
    let mut held = BTreeMap::new();
    for (id, row) in &model.instances {
        let Some(physical) = &row.physical_id else {
            continue;
        };
        let name = (
            type_of(model, row),
            row.host.clone(),
            row.id_scope,
            physical.clone(),
        );
        if let Some(other) = held.insert(name.clone(), *id) {
            return violated(
                "physical ids are unique",
                format!("i{other} and i{id} both hold {name:?}"),
            );
        }
    }
    Ok(())
}

/// Checks that a resource has no `predecessor` once it is no longer declared.
///
/// `predecessor` is the definition to fall back to if applying the declared definition fails.
/// Without a declared definition, no fallback is needed.
fn check_predecessors(model: &ReferenceModel) -> Result<(), Violation> {
    for (id, row) in &model.resources {
        if row.predecessor.is_some() && !model.is_desired(*id) {
            return violated(
                "an obsolete resource has no predecessor",
                format!("r{id} still has predecessor {:?}", row.predecessor),
            );
        }
    }
    Ok(())
}

fn check_acyclic(model: &ReferenceModel) -> Result<(), Violation> {
    let mut remaining: BTreeSet<InstanceId> = model.instances.keys().copied().collect();
    loop {
        let free: Vec<InstanceId> = remaining
            .iter()
            .filter(|id| {
                model.instances[id]
                    .requires
                    .iter()
                    .all(|upstream| !remaining.contains(upstream))
            })
            .copied()
            .collect();
        if free.is_empty() {
            break;
        }
        free.iter().for_each(|id| {
            remaining.remove(id);
        });
    }
    if remaining.is_empty() {
        Ok(())
    } else {
        violated(
            "instance dependencies are acyclic",
            format!("instances in or behind a cycle: {remaining:?}"),
        )
    }
}

/// Checks that the stored definitions and blobs are exactly those that are referenced.
fn check_content_references(rows: &Rows) -> Result<(), Violation> {
    let mut definitions = BTreeSet::new();
    let mut blobs = BTreeSet::new();
    let mut desired = |row: &DesiredRow, definitions: &mut BTreeSet<Digest>| {
        definitions.extend(row.definition);
        blobs.insert(row.fragment);
    };
    let mut heads = BTreeSet::new();
    for (key, value) in rows {
        match value {
            RowValue::Stack(row) => heads.extend(row.head.into_iter().chain(row.parameters)),
            RowValue::Revision(row) => heads.extend(row.blobs()),
            RowValue::Resource(row) => {
                if let Some(row) = &row.desired {
                    desired(row, &mut definitions);
                }
                definitions.extend(row.predecessor.as_ref().map(|earlier| earlier.definition));
            }
            RowValue::Undo(Some(row)) => desired(row, &mut definitions),
            RowValue::Staged(items) => {
                let RowKey::Staged(stage, first) = key else {
                    continue;
                };
                let Some(RowValue::Stage(stage)) = rows.get(&RowKey::Stage(*stage)) else {
                    continue;
                };
                let left = items
                    .iter()
                    .skip(stage.done.saturating_sub(*first) as usize);
                for row in left.filter_map(|item| item.desired.as_ref()) {
                    desired(row, &mut definitions);
                }
            }
            RowValue::Instance(row) => {
                definitions.insert(row.definition);
                definitions.extend(row.assignment.as_ref().map(|a| a.definition));
                definitions.extend(row.effect.as_ref().map(|e| e.definition));
            }
            RowValue::Tombstone(row) => {
                definitions.insert(row.definition);
            }
            _ => {}
        }
    }
    blobs.extend(heads);
    for digest in &definitions {
        if !rows.contains_key(&RowKey::Definition(*digest)) {
            return violated(
                "referenced content exists",
                format!("definition {digest:?} is referenced but missing"),
            );
        }
    }
    for digest in &blobs {
        if !rows.contains_key(&RowKey::Blob(*digest)) {
            return violated(
                "referenced content exists",
                format!("blob {digest:?} is referenced but missing"),
            );
        }
    }
    for key in rows.keys() {
        let referenced = match key {
            RowKey::Definition(digest) => definitions.contains(digest),
            RowKey::Blob(digest) => blobs.contains(digest),
            _ => true,
        };
        if !referenced {
            return violated(
                "unreferenced content is removed",
                format!("{key:?} is unreferenced but still stored"),
            );
        }
    }
    Ok(())
}

/// Checks that a resource that needs no action is marked as settled without delay. A resource needs
/// no action if its current instance is healthy and already matches the desired definition and
/// inputs.
fn check_settles_immediately(model: &ReferenceModel) -> Result<(), Violation> {
    for (id, row) in &model.resources {
        let free = model
            .stacks
            .get(&row.stack)
            .is_some_and(|stack| !has_pending_changes(stack));
        let ready = row.requires.iter().all(|upstream| model.settled[upstream]);
        if !model.is_desired(*id) || model.settled[id] || !ready || !free || model.is_at_hook(*id) {
            continue;
        }
        let Some(current) = model.current.get(id) else {
            continue;
        };
        let instance = model.instances[current];
        let up_to_date = instance.fingerprint.is_some()
            && instance.fingerprint == model.desired_fingerprint(*id);
        let healthy = instance.observed == ObservedState::Present { healthy: true }
            && instance.assignment.is_none()
            && !model.is_obsolete(*current);
        if up_to_date && healthy {
            let text = format!(
                "r{id}: i{current} is up to date but requires {:?}, expected {:?}",
                instance.requires,
                model.current_dependencies(*id)
            );
            return violated("a matching fingerprint settles immediately", text);
        }
    }
    Ok(())
}

/// Checks that no action starts on an instance while an action is running on any of its dependents.
/// Probes, which only read an object, are exempt.
pub fn check_running_actions(model: &ReferenceModel) -> Result<(), Violation> {
    let flight = |id: &InstanceId| {
        let assignment = model.instances.get(id)?.assignment.as_ref()?;
        (!assignment.lost && assignment.action != Action::Probe).then_some(assignment)
    };
    for id in model.instances.keys() {
        let Some(upstream) = flight(id) else { continue };
        for downstream in model.dependents.get(id).into_iter().flatten() {
            if let Some(above_flight) = flight(downstream)
                && above_flight.token < upstream.token
            {
                let text = format!(
                    "{} of i{id} started during {} of its dependent i{downstream}",
                    upstream.action, above_flight.action
                );
                return violated(
                    "no action starts while a dependent has an action running",
                    text,
                );
            }
        }
    }
    Ok(())
}

/// Checks that the stack's desired state in the rows matches the user's declaration.
pub fn check_declared(
    model: &ReferenceModel,
    stack: StackId,
    declared: &BTreeMap<Text, Option<Digest>>,
) -> Result<(), Violation> {
    let found: BTreeMap<Text, Option<Digest>> = model
        .resources
        .values()
        .filter(|row| row.stack == stack)
        .filter_map(|row| Some((row.name.clone(), row.desired.as_ref()?.definition)))
        .collect();
    if found == *declared {
        return Ok(());
    }
    violated(
        "the newest revision matches the declaration",
        format!("stack {stack}: found {found:?}, expected {declared:?}"),
    )
}

/// Formats an obstacle for a violation message.
pub fn describe_obstacle(obstacle: &Option<Obstacle>) -> String {
    obstacle
        .as_ref()
        .map_or_else(|| "nothing".into(), |o| format!("{o:?}"))
}
