//! Runs all checkers on the data recorded during a chaos run. The checkers are pure functions, so
//! they work on both live and saved runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{
    evidence::Evidence,
    history::{Outcome, StackRequest},
    model::StackModel,
    record::{ClientAction, ClientOperation},
};
use crate::checker::{
    AcknowledgedRevision, Change, End, Event, LocalRead, all_events, audit_deletions,
    duplicate_creates, events_without_calls, fencing_violations, is_covered,
    linear::{Budget, Entry, Linearizability, check, minimal_counterexample},
    missing_history, non_monotonic_reads, out_of_order, raft_state_regressions, records_between,
    revisions, stale_assignments, two_leaders, uncommitted_reads, watch_violations,
};
use anneal_test_harness::cloud::Record;

/// Maximum number of findings reported per kind. Further findings are only counted.
const MAX_FINDINGS: usize = 10;

/// Counts of the records that were checked, and the violations found in them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckResults {
    /// Number of writes and linearizable reads, over all stacks.
    pub operations: usize,
    /// Number of stacks whose history is linearizable.
    pub linear: usize,
    /// Stacks whose linearizability check exceeded its budget.
    pub undecided: Vec<String>,
    /// Number of reads that a member served from its own, possibly stale replica.
    pub local_reads: usize,
    /// Number of recorded event sequences, from both watch streams and list requests.
    pub watches: usize,
    /// Number of distinct events received.
    pub events: usize,
    /// Number of watches that ended because the requested history was no longer retained.
    pub history_gone: usize,
    /// Number of eras (cluster lifetimes between re-bootstraps) whose event history was not
    /// archived and may be incomplete.
    #[serde(default)]
    pub unarchived_eras: usize,
    /// Number of member status samples.
    pub samples: usize,
    /// Number of object deletions that the checker found to be permitted, grouped by the reason why
    /// they were permitted.
    #[serde(default)]
    pub deletions: BTreeMap<String, u64>,
    /// All violations, as pairs of checker name and finding.
    pub guilty: Vec<(String, String)>,
}

impl CheckResults {
    fn add_violations(&mut self, kind: &str, findings: Vec<String>) {
        let more = findings.len().saturating_sub(MAX_FINDINGS);
        let reported = findings.into_iter().take(MAX_FINDINGS);
        self.guilty
            .extend(reported.map(|finding| (kind.to_owned(), finding)));
        if more > 0 {
            self.guilty
                .push((kind.to_owned(), format!("and {more} more")));
        }
    }

    /// Returns whether the checks were too incomplete to count as a pass. Either a linearizability
    /// check gave up at its search limit, or the run recorded no operations, no local reads, no
    /// events or no status samples.
    pub fn is_inconclusive(&self) -> bool {
        let seen = [self.operations, self.local_reads, self.events, self.samples];
        seen.contains(&0) || !self.undecided.is_empty()
    }

    /// Returns 0 if all checks passed, 1 if a violation was found, and 2 if the evidence is
    /// inconclusive.
    pub fn exit_code(&self) -> u8 {
        match (self.guilty.is_empty(), self.is_inconclusive()) {
            (false, _) => 1,
            (true, true) => 2,
            (true, false) => 0,
        }
    }
}

/// If the violation message `finding` starts with `STACK/RESOURCE`, appends that resource's events.
/// This lets a rare failure be diagnosed from the report alone.
fn with_resource_events<'a>(finding: String, events: impl Iterator<Item = &'a Event>) -> String {
    let subject = finding.split(' ').next().and_then(|it| it.split_once('/'));
    let own = events.filter(|event| subject == Some((&event.stack, &event.resource)));
    let lines = own.map(|event| format!("\n    {} {}: {}", event.index, event.kind, event.text));
    [finding.clone()].into_iter().chain(lines).collect()
}

/// Runs every checker on `evidence`.
pub fn check_evidence(evidence: &Evidence) -> CheckResults {
    let mut results = CheckResults::default();
    let journal = &evidence.journal;
    results.add_violations("accepted backwards", fencing_violations(journal));
    let ended = || evidence.ended.iter();
    let all = || ended().map(|(before, _)| before).chain([evidence]);
    let events = || all().flat_map(|era| all_events(&era.watches).into_values());
    let recovery_points: Vec<_> = ended()
        .map(|(_, rebootstrap)| rebootstrap.recovery_point())
        .collect();
    let duplicates = duplicate_creates(journal, &recovery_points).into_iter();
    let duplicates = duplicates.map(|finding| with_resource_events(finding, events()));
    results.add_violations("made twice", duplicates.collect());
    let early = out_of_order(journal, events(), &recovery_points);
    results.add_violations("out of order", early);

    let begins = [0]
        .into_iter()
        .chain(ended().map(|(_, rebootstrap)| rebootstrap.at_us));
    let ends = ended()
        .map(|(_, rebootstrap)| rebootstrap.at_us)
        .chain([u64::MAX]);
    for (era, (begin_us, end_us)) in all().zip(begins.zip(ends)) {
        check_era(
            era,
            &records_between(journal, begin_us, end_us),
            &mut results,
        );
    }
    for (before, rebootstrap) in ended() {
        let operations = &before.operations;
        results.add_violations(
            "acknowledged, and lost",
            rebootstrap.lost_writes(operations),
        );
        check_histories(&rebootstrap.history(operations), "begun with", &mut results);
    }
    results
}

/// Runs the checks that apply to one era, which is the lifetime of a cluster between re-bootstraps.
fn check_era(evidence: &Evidence, journal: &[Record], results: &mut CheckResults) {
    let events = all_events(&evidence.watches);
    let lost_history = |recording: &&crate::checker::Recording| recording.end == End::HistoryGone;
    results.operations += evidence.operations.len();
    results.local_reads += evidence.local.len();
    results.watches += evidence.watches.len();
    results.events += events.len();
    results.history_gone += evidence.watches.iter().filter(lost_history).count();
    results.samples += evidence.samples.len();
    match &evidence.archive {
        Some(archive) => {
            let missing = missing_history(archive, &evidence.watches);
            results.add_violations("incomplete history", missing);
        }
        None => results.unarchived_eras += 1,
    }
    let audit = audit_deletions(journal, &evidence.consents, events.values().copied());
    for (reason, count) in audit.justified {
        *results.deletions.entry(reason.to_owned()).or_default() += count;
    }
    results.add_violations("deleted without consent", audit.violations);
    let (committed, revision_gaps) = revisions(&evidence.watches);
    let changes = changes(&evidence.operations, &committed);
    results.add_violations("assigned too late", stale_assignments(journal, &changes));
    let done = events_without_calls(events.values().copied(), journal);
    results.add_violations("done without a call", done);
    results.add_violations("watch", watch_violations(&evidence.watches));
    results.add_violations("revisions", revision_gaps);
    let without_event = acknowledged_without_event(evidence, &committed);
    results.add_violations("acknowledged, and no event", without_event);
    results.add_violations(
        "local read went back",
        non_monotonic_reads(&evidence.local, &evidence.restarts),
    );
    let acknowledgements = acknowledged_revisions(&evidence.operations);
    // `committed` was built from recorded events, but an event can be missed if no watcher was
    // connected. Add the revisions that were acknowledged to clients.
    let acknowledged = acknowledgements.iter().map(|item| (item.id, item.revision));
    let mut committed: BTreeSet<_> = committed.into_keys().chain(acknowledged).collect();
    committed.extend(revisions_lost_in_disaster(evidence, &committed));
    let early = uncommitted_reads(&evidence.local, &acknowledgements, &committed);
    results.add_violations("local read of the uncommitted", early);
    results.add_violations("two leaders", two_leaders(&evidence.samples));
    results.add_violations(
        "forgot",
        raft_state_regressions(&evidence.samples, &evidence.restarts),
    );
    check_histories(&evidence.operations, "not linearizable", results);
}

impl fmt::Display for CheckResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            operations,
            linear,
            undecided,
            local_reads,
            watches,
            events,
            history_gone,
            samples,
            ..
        } = self;
        writeln!(
            f,
            "history           {operations} operations and reads; {linear} stacks linearizable, {} undecided {}",
            undecided.len(),
            undecided.join(" ")
        )?;
        writeln!(
            f,
            "local reads       {local_reads}; {samples} samples of terms and indexes"
        )?;
        write!(
            f,
            "watches           {watches}, with {events} events; {history_gone} ended because \
             the history had expired"
        )
    }
}

/// Checks each stack's history for linearizability. `label` is the checker name under which
/// violations are reported.
fn check_histories(operations: &[ClientOperation], label: &str, results: &mut CheckResults) {
    let mut histories: BTreeMap<&str, Vec<Entry<ClientOperation>>> = BTreeMap::new();
    for operation in operations {
        let history = histories.entry(&operation.stack).or_default();
        history.extend(entry(operation));
    }
    for (stack, history) in histories {
        match check(&StackModel, &history, Budget::ONE_STACK) {
            Linearizability::Ok => results.linear += 1,
            Linearizability::Undecided => results.undecided.push(stack.to_owned()),
            Linearizability::Illegal => {
                let is_read =
                    |item: &ClientOperation| !matches!(item.did, ClientAction::Changed { .. });
                let counterexample =
                    minimal_counterexample(&StackModel, &history, Budget::ONE_STACK, is_read);
                results.guilty.push((
                    label.to_owned(),
                    format_counterexample(stack, &counterexample),
                ));
            }
        }
    }
}

/// Converts an operation to a history entry. Returns `None` for a write rejected as unavailable,
/// which cannot have taken effect.
fn entry(operation: &ClientOperation) -> Option<Entry<ClientOperation>> {
    let returned_ns = match &operation.did {
        ClientAction::Changed { outcome, .. } => match outcome {
            Outcome::Refused(reason) if reason == "unavailable" => return None,
            Outcome::Unknown(_) => None,
            Outcome::Refused(_) | Outcome::Ok { .. } => Some(operation.returned_ns),
        },
        ClientAction::Shown(_) | ClientAction::Read(_) => Some(operation.returned_ns),
    };
    Some(Entry {
        called_ns: operation.called_ns,
        returned_ns,
        operation: operation.clone(),
    })
}

/// Maximum number of operations printed for a counterexample.
const MAX_PRINTED_OPERATIONS: usize = 25;

fn format_counterexample(stack: &str, counterexample: &[Entry<ClientOperation>]) -> String {
    let begin_ns = counterexample.first().map_or(0, |entry| entry.called_ns);
    let ms = |at_ns: u64| at_ns.saturating_sub(begin_ns) / 1_000_000;
    let skipped = counterexample.len().saturating_sub(MAX_PRINTED_OPERATIONS);
    let mut lines = vec![format!(
        "{stack}: no linearization explains the last response; {} earlier operations \
         ({skipped} omitted):",
        counterexample.len().saturating_sub(1)
    )];
    for Entry {
        called_ns,
        returned_ns,
        operation,
    } in &counterexample[skipped..]
    {
        let until = returned_ns.map_or("…".to_owned(), |at_ns| ms(at_ns).to_string());
        let (client, did) = (&operation.client, &operation.did);
        lines.push(format!(
            "  {:>7}-{until:<7} ms {client}: {did}",
            ms(*called_ns)
        ));
    }
    lines.join("\n")
}

impl fmt::Display for ClientAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shown(None) | Self::Read(None) => f.write_str("read: not found"),
            Self::Shown(Some(seen)) => write!(f, "read: {seen:?}"),
            Self::Read(Some(values)) => write!(f, "read: {values:?}"),
            Self::Changed {
                asked: request,
                base,
                outcome,
            } => {
                f.write_str(request.name())?;
                match request {
                    StackRequest::Create(content) | StackRequest::Up(content) => {
                        let values: BTreeMap<_, _> = named(content);
                        write!(f, " {values:?}")?;
                    }
                    StackRequest::Patch(patch) => {
                        let values: BTreeMap<_, _> = named(&patch.set);
                        write!(f, " {values:?} without {:?}", patch.remove)?;
                    }
                    StackRequest::Rollback { to, .. } => write!(f, " to {to}")?,
                    StackRequest::Delete | StackRequest::Pause | StackRequest::Resume => {}
                }
                if let Some(base) = base {
                    write!(f, " on {base}")?;
                }
                write!(f, " → {outcome:?}")
            }
        }
    }
}

fn named(content: &super::content::Content) -> BTreeMap<&str, u64> {
    let values = content
        .iter()
        .map(|(name, item)| (name.as_str(), item.value));
    values.collect()
}

/// Returns the revisions created by acknowledged requests, with the time each request was sent.
fn acknowledged_revisions(operations: &[ClientOperation]) -> Vec<AcknowledgedRevision> {
    let acknowledgements = operations
        .iter()
        .filter_map(|operation| match &operation.did {
            ClientAction::Changed {
                asked: request,
                outcome:
                    Outcome::Ok {
                        stack_id,
                        revision,
                        changed: true,
                        ..
                    },
                ..
            } if request.revises() => Some(AcknowledgedRevision {
                id: *stack_id,
                revision: *revision,
                called_ns: operation.called_ns,
            }),
            _ => None,
        });
    acknowledgements.collect()
}

/// Returns the revisions whose events may have been lost when the cluster was destroyed.
///
/// The harness downloads all events before destroying the cluster. Clients keep writing in the
/// meantime, so the last revisions may have no recorded event.
///
/// The candidates are the revisions that clients read from a replica after the download began. A
/// candidate is returned only if writes with unknown outcomes could account for it.
fn revisions_lost_in_disaster(
    evidence: &Evidence,
    committed: &BTreeSet<(u64, u64)>,
) -> Vec<(u64, u64)> {
    let archived_ns = evidence.archive.as_ref().map_or(0, |it| it.started_ns);
    let explained = |read: &LocalRead| {
        let seen = read.seen.as_ref()?;
        let unsettled = evidence.operations.iter().filter(|write| {
            let is_unsettled = matches!(
                &write.did,
                ClientAction::Changed { asked: request, outcome: Outcome::Unknown(_), .. } if request.revises()
            );
            is_unsettled && write.stack == read.stack && write.called_ns < read.returned_ns
        });
        let latest = committed
            .range((seen.id, 0)..=(seen.id, u64::MAX))
            .next_back();
        let gap = seen.revision.saturating_sub(latest.map_or(0, |it| it.1));
        (gap > 0 && gap <= unsettled.count() as u64).then_some((seen.id, seen.revision))
    };
    let (before, after): (Vec<_>, Vec<_>) = evidence
        .local
        .iter()
        .partition(|read| read.returned_ns < archived_ns);
    let mut lost: Vec<_> = after.into_iter().filter_map(explained).collect();
    // The download must cover every revision that a client read before the download began. If a
    // stack fails this check, destroying the cluster does not explain its missing events, so remove
    // the stack from `lost`.
    for seen in before.into_iter().filter_map(|read| read.seen.as_ref()) {
        let later = (seen.id, seen.revision)..=(seen.id, u64::MAX);
        if committed.range(later).next().is_none() {
            lost.retain(|(id, _)| *id != seen.id);
        }
    }
    lost
}

/// Returns whether the recorded event streams should contain the event for `write`.
///
/// The write's exact log index is unknown, because a retried request returns a later `index`. The
/// streams must therefore cover the whole possible range, `(seen, index]`. Here, `seen` is the
/// highest index that any client had seen when `write` was sent.
fn must_have_event(
    evidence: &Evidence,
    write: &ClientOperation,
    stack_id: u64,
    index: u64,
) -> bool {
    let earlier = evidence
        .operations
        .iter()
        .filter_map(|other| match other.did {
            ClientAction::Changed {
                outcome: Outcome::Ok { index, .. },
                ..
            } if other.returned_ns < write.called_ns => Some(index),
            _ => None,
        });
    let archived = evidence.archive.as_ref().map(|archive| archive.index);
    // A stack's id is also a log index: the index of the entry that created the stack.
    let first = earlier
        .chain(archived)
        .map(|known| known + 1)
        .fold(stack_id, u64::max);
    (first..=index).all(|index| is_covered(&evidence.watches, index))
}

/// Checks that every revision acknowledged to a client has a matching recorded event. Returns a
/// violation if the event is missing, or if its log index is higher than the index in the client's
/// response.
fn acknowledged_without_event(
    evidence: &Evidence,
    committed: &BTreeMap<(u64, u64), u64>,
) -> Vec<String> {
    let mut violations = Vec::new();
    for operation in &evidence.operations {
        let ClientAction::Changed {
            asked: request,
            outcome:
                Outcome::Ok {
                    stack_id,
                    revision,
                    changed: true,
                    index,
                },
            ..
        } = &operation.did
        else {
            continue;
        };
        let event_index = committed.get(&(*stack_id, *revision));
        let is_wrong = match event_index {
            Some(event_index) => event_index > index,
            None => must_have_event(evidence, operation, *stack_id, *index),
        };
        if request.revises() && is_wrong {
            violations.push(format!(
                "{} of {} was acknowledged as revision {revision} of {stack_id} at index \
                 {index}, but the index of its event is {event_index:?}",
                request.name(),
                operation.stack
            ));
        }
    }
    violations
}

/// Converts each write request into a `Change` that lists the values requested for the stack's
/// objects. Skips rejected requests, and omits values that depend on the stack's previous content.
fn changes(operations: &[ClientOperation], committed: &BTreeMap<(u64, u64), u64>) -> Vec<Change> {
    let mut changes = Vec::new();
    for operation in operations {
        let ClientAction::Changed {
            asked: request,
            outcome,
            ..
        } = &operation.did
        else {
            continue;
        };
        let index = match outcome {
            // Prefer the log index in `committed`, which comes from the write's event. The index in
            // the response can be much higher if the client looked up the outcome later.
            Outcome::Ok {
                stack_id,
                revision,
                changed: true,
                index,
            } => Some(*committed.get(&(*stack_id, *revision)).unwrap_or(index)),
            Outcome::Ok { index, .. } => Some(*index),
            Outcome::Unknown(_) => None,
            Outcome::Refused(_) => continue,
        };
        let (values, is_whole) = match request {
            StackRequest::Create(content) | StackRequest::Up(content) => (wanted(content), true),
            StackRequest::Rollback { content, .. } if !content.is_empty() => {
                (wanted(content), true)
            }
            StackRequest::Patch(patch) => {
                let mut values = wanted(&patch.set);
                values.extend(patch.remove.iter().map(|name| (name.clone(), None)));
                (values, false)
            }
            StackRequest::Delete => (BTreeMap::new(), true),
            StackRequest::Rollback { .. } | StackRequest::Pause | StackRequest::Resume => continue,
        };
        changes.push(Change {
            stack: operation.stack.clone(),
            index,
            called_ns: operation.called_ns,
            returned_ns: operation.returned_ns,
            values,
            is_whole,
        });
    }
    changes.extend(rollbacks(operations, &changes));
    changes
}

fn wanted(content: &super::content::Content) -> BTreeMap<String, Option<u64>> {
    let values = content
        .iter()
        .map(|(name, item)| (name.clone(), Some(item.value)));
    values.collect()
}

/// Returns the possible effects of rollbacks whose target content is unknown. The checker assumes
/// that such a rollback may restore any value that the stack ever declared.
fn rollbacks(operations: &[ClientOperation], changes: &[Change]) -> Vec<Change> {
    let mut back = Vec::new();
    for operation in operations {
        let ClientAction::Changed {
            asked: StackRequest::Rollback { content, .. },
            outcome,
            ..
        } = &operation.did
        else {
            continue;
        };
        if !content.is_empty() {
            continue;
        }
        let index = match outcome {
            Outcome::Ok { index, .. } => Some(*index),
            Outcome::Unknown(_) => None,
            Outcome::Refused(_) => continue,
        };
        let of_stack = changes
            .iter()
            .filter(|change| change.stack == operation.stack);
        back.extend(of_stack.map(|change| Change {
            index,
            called_ns: operation.called_ns,
            returned_ns: operation.returned_ns,
            is_whole: false,
            ..change.clone()
        }));
    }
    back
}

#[cfg(test)]
mod tests;
