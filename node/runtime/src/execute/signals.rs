//! What a resource was signalled.

use anneal_provider::Signal;
use anneal_store::replica::Rows;

use super::facts::Facts;

/// Those that count for an action that waits for some.
///
/// # Errors
/// If rows can't be read.
pub(super) fn read(rows: &Rows<'_>, facts: &Facts) -> std::io::Result<Vec<Signal>> {
    let mut all = Vec::new();
    for source in facts.awaits.iter().flat_map(|awaits| &awaits.sources) {
        let signals = rows.signals(*source)?.into_iter();
        all.extend(signals.map(|(id, signal)| Signal {
            id: id.to_string(),
            number: signal.index,
            // Whoever took it has seen that it is JSON.
            said: serde_json::from_slice(&signal.body).unwrap_or_default(),
        }));
    }
    all.sort_by_key(|signal| signal.number);
    Ok(all)
}
