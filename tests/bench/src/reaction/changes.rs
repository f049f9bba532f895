//! Measures how quickly a converging stack reacts when it is paused or cancelled, or when one of
//! its pending resources is patched.

use std::time::Instant;

use serde_json::Value;

use crate::{
    operation::STACK,
    patch::patch_document,
    shape::{Change, Shape},
    testbed::Testbed,
};

/// Timings and effects of a single change.
pub(super) struct ChangeSample {
    /// Duration of the CLI command, in milliseconds.
    pub(super) committed_ms: f64,
    /// Time for the change to take effect, in milliseconds. A pause or cancel takes effect when all
    /// in-flight actions have finished, and a patch when the patched resource has settled.
    pub(super) effective_ms: f64,
    /// Number of resources whose creation finished after a pause or cancel. These creates may have
    /// started earlier; no event records when an action starts.
    pub(super) created_after: Option<u64>,
    /// Whether the resource was created with its pre-patch definition and so had to be updated
    /// afterwards. The create may already have been running when the patch arrived.
    pub(super) created_outdated: Option<bool>,
}

/// Measures each kind of change and returns the samples. A sample is discarded if the stack had
/// already converged, or the patched resource already existed, when the change arrived.
pub(super) fn measure(
    testbed: &Testbed,
    size: usize,
    rounds: u32,
) -> Result<Vec<(&'static str, Vec<ChangeSample>)>, String> {
    let [mut patches, mut pauses, mut cancels] = [Vec::new(), Vec::new(), Vec::new()];
    testbed.write_file("bench.json", &Shape::Flat.template(size, Change::Nothing))?;
    for round in 0..rounds {
        // Each change must be made while the stack is still converging. So create a new stack for
        // every change, because the previous stack may have nearly converged by then.
        let converging = |change: &dyn Fn() -> Result<Option<ChangeSample>, String>| {
            testbed.timed_commit(STACK, "bench.json")?;
            let sample = change()?;
            testbed.wait_converged(STACK, Instant::now())?;
            testbed.timed_with_wait(&["stack", "delete", STACK])?;
            Ok::<_, String>(sample)
        };
        patches.extend(converging(&|| patch(testbed, size, round))?);
        pauses.extend(converging(&|| interrupt(testbed, "pause"))?);
        cancels.extend(converging(&|| interrupt(testbed, "cancel"))?);
    }
    Ok(vec![
        ("patch of a pending resource", patches),
        ("pause", pauses),
        ("cancel", cancels),
    ])
}

/// Patches the last resource. Returns `None` if the resource was created before the patch.
fn patch(testbed: &Testbed, size: usize, round: u32) -> Result<Option<ChangeSample>, String> {
    let name = format!("r{}", size - 1);
    testbed.write_file("patch.json", &patch_document(size - 1, round))?;
    let start = Instant::now();
    let committed = testbed.timed(&["stack", "patch", STACK, "-f", "patch.json"])?;
    let show = ["resource", "show", STACK, &name];
    let ((), settled) = testbed.poll_until("the patched resource settles", start, || {
        Ok((testbed.json(&show)?["phase"] == "settled").then_some(()))
    })?;
    let stack_events = events(testbed, &[])?;
    let resource_events = events(testbed, &["--resource", &name])?;
    let changed = last_event_index(&stack_events, "revised");
    let created = last_event_index(&resource_events, "created");
    // Discard the sample if the resource was created before the patch was committed. This benchmark
    // measures patches of resources that are still pending.
    if created <= changed {
        return Ok(None);
    }
    // An `updated` event means that the create used the old definition, so the patch needed a
    // separate update.
    let outdated = last_event_index(&resource_events, "updated").is_some();
    Ok(Some(ChangeSample {
        committed_ms: committed.as_secs_f64() * 1e3,
        effective_ms: settled.max(committed).as_secs_f64() * 1e3,
        created_after: None,
        created_outdated: Some(outdated),
    }))
}

/// Pauses or cancels the stack, waits until no action is in flight, and resumes the stack.
fn interrupt(testbed: &Testbed, verb: &str) -> Result<Option<ChangeSample>, String> {
    let start = Instant::now();
    let committed = testbed.timed(&["stack", verb, STACK])?;
    let ((), drained) = testbed.poll_until("no action is in flight", start, || {
        let shown = testbed.json(&["stack", "show", STACK])?;
        Ok((shown["counts"]["in_flight"] == 0).then_some(()))
    })?;
    let shown = testbed.json(&["stack", "show", STACK])?;
    let interrupted = shown["counts"]["settled"] != shown["counts"]["total"];
    let after = count_created_after(
        &events(testbed, &[])?,
        if verb == "pause" {
            "paused"
        } else {
            "cancelled"
        },
    );
    testbed.timed(&["stack", "resume", STACK])?;
    Ok(interrupted.then(|| ChangeSample {
        committed_ms: committed.as_secs_f64() * 1e3,
        effective_ms: drained.max(committed).as_secs_f64() * 1e3,
        created_after: Some(after),
        created_outdated: None,
    }))
}

fn events(testbed: &Testbed, of: &[&str]) -> Result<Vec<Value>, String> {
    match testbed.json(&[&["stack", "events", STACK], of].concat())? {
        Value::Array(events) => Ok(events),
        other => Err(format!(
            "`stack events` did not return a JSON array: {other}"
        )),
    }
}

/// Returns the log index of the last event of the given kind.
fn last_event_index(events: &[Value], kind: &str) -> Option<u64> {
    let of_kind = events.iter().filter(|event| event["kind"] == kind);
    of_kind.filter_map(|event| event["index"].as_u64()).max()
}

/// Counts the resources created after the last event of the given kind.
fn count_created_after(events: &[Value], kind: &str) -> u64 {
    let changed = last_event_index(events, kind);
    let created = events.iter().filter(|event| event["kind"] == "created");
    let after = created.filter(|event| event["index"].as_u64() > changed);
    after.count() as u64
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn counts_only_creates_after_last_pause() {
        let event = |index: u64, kind: &str| json!({"index": index, "kind": kind});
        let events = [
            event(1, "paused"),
            event(2, "created"),
            event(3, "paused"),
            event(4, "created"),
            event(4, "created"),
            event(5, "created"),
        ];
        assert_eq!(count_created_after(&events, "paused"), 3);
        assert_eq!(last_event_index(&events, "resumed"), None);
    }
}
