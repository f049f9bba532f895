//! Loads the signals that a resource has received.

use anneal_provider::Signal;
use anneal_store::replica::Rows;

use super::preflight::ActionSnapshot;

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
    all.sort_by_key(|signal| signal.number);
    Ok(all)
}
