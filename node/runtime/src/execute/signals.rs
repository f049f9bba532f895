//! Loads the signals that a resource has received.

use anneal_provider_core::{Signal, flow_wait};
use anneal_statemachine::{StateMachine, id::InstanceId};
use anneal_store::replica::Rows;

use super::preflight::ActionSnapshot;

/// Returns the `Anneal::Wait` instances that compete for the signals from `sources`.
///
/// Signals sent to a whole stack go to the stack's inbox. All waits in the stack read that inbox,
/// but each signal must reach only one of them. The result is empty if `sources` contains no inbox.
pub(super) fn inbox_readers(machine: &StateMachine, sources: &[InstanceId]) -> Vec<InstanceId> {
    let stacks = sources.iter().filter_map(|source| source.inbox_owner());
    stacks
        .flat_map(|stack| machine.resources_after(stack, None))
        .filter_map(|id| machine.resource(id))
        .filter(|resource| {
            resource
                .type_name
                .is_some_and(|name| &**name == flow_wait::TYPE)
        })
        .filter_map(|resource| Some(resource.current?.id))
        .collect()
}

/// Returns the signals that the action is waiting for, in log order.
///
/// # Errors
///
/// Returns an error if storage cannot be read.
pub(super) fn read(rows: &Rows<'_>, snapshot: &ActionSnapshot) -> std::io::Result<Vec<Signal>> {
    let mut all = Vec::new();
    for source in snapshot
        .signal_wait
        .iter()
        .flat_map(|awaits| &awaits.sources)
    {
        let signals = rows.signals(*source)?.into_iter();
        all.extend(signals.map(|(id, signal)| Signal {
            id: id.to_string(),
            number: signal.index,
            // The body was validated as JSON when the signal was accepted.
            said: serde_json::from_slice(&signal.body).unwrap_or_default(),
        }));
    }
    let waits = snapshot.signal_wait.iter();
    for reader in waits.flat_map(|wait| &wait.inbox_readers) {
        if !all.is_empty()
            && let Some(private) = rows.private(*reader)?
        {
            flow_wait::remove_consumed(&mut all, &private);
        }
    }
    all.sort_by_key(|signal| signal.number);
    Ok(all)
}
