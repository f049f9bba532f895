//! The data recorded during a chaos run. The checkers examine it at the end of the run, and it can
//! be saved and checked again later without a cluster.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, BufWriter, Write as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    era::Rebootstrap,
    history::WriteRecord,
    record::{ClientAction, ClientOperation},
};
use crate::checker::{Archive, Consent, LocalRead, Recording, Restart, Sample};
use anneal_test_harness::cloud::{Record, read_journal};

/// File names in the directory of a saved run.
const OPERATIONS: &str = "operations.jsonl";
const LOCAL: &str = "local_reads.jsonl";
const SAMPLES: &str = "samples.jsonl";
const WATCHES: &str = "watches.jsonl";
const RESTARTS: &str = "restarts.jsonl";
const JOURNAL: &str = "cloud.jsonl";
const ARCHIVE: &str = "archive.jsonl";
const CONSENT: &str = "consent.jsonl";
const REBOOTSTRAP: &str = "rebootstrap.jsonl";

/// All recordings of a run, which are the input to the checkers.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// Client operations, grouped by stack. Overlapping operations are in call order.
    pub operations: Vec<ClientOperation>,
    /// Reads that a member served from its own replica, which may be stale. Each client's reads are
    /// in chronological order.
    pub local: Vec<LocalRead>,
    /// Status samples, in order for each member.
    pub samples: Vec<Sample>,
    /// Events received by watchers, plus the events fetched with list requests at the end of the
    /// run.
    pub watches: Vec<Recording>,
    /// The stacks and log index range for which the harness downloaded all events. None of these
    /// events may be missing from `watches`.
    ///
    /// `None` if the events could not be downloaded.
    pub archive: Option<Archive>,
    /// Intervals in which members may have restarted.
    pub restarts: Vec<Restart>,
    /// Every permission to delete objects that a client or the harness gave, by submitting a change
    /// or an approval. The checkers compare the permissions with the actual deletions.
    pub consents: Vec<Consent>,
    /// The journal of the simulated cloud.
    pub journal: Vec<Record>,
    /// The clusters that were destroyed earlier in this run. Each entry has the data recorded from
    /// that cluster, and a description of the recovery that followed. The cloud's `journal` is not
    /// split by cluster and covers the whole run.
    pub ended: Vec<(Evidence, Rebootstrap)>,
}

impl Evidence {
    /// Adds the operations of a stack that has a single writer.
    pub(super) fn add_stack_history(&mut self, stack: &str, done: &[WriteRecord]) {
        self.operations
            .extend(done.iter().map(|done| ClientOperation {
                client: format!("{stack}-client"),
                stack: stack.to_owned(),
                called_ns: done.called_ns,
                returned_ns: done.returned_ns,
                did: ClientAction::Changed {
                    asked: done.asked.clone(),
                    base: None,
                    outcome: done.outcome.clone(),
                },
            }));
    }

    /// Saves the evidence to `dir`, which already contains the cloud's journal.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be written.
    pub(super) fn save(&self, dir: &Path) -> std::io::Result<()> {
        write(&dir.join(OPERATIONS), &self.operations)?;
        write(&dir.join(LOCAL), &self.local)?;
        write(&dir.join(SAMPLES), &self.samples)?;
        write(&dir.join(WATCHES), &self.watches)?;
        write(&dir.join(ARCHIVE), self.archive.as_slice())?;
        write(&dir.join(RESTARTS), &self.restarts)?;
        write(&dir.join(CONSENT), &self.consents)?;
        for (number, (evidence, rebootstrap)) in self.ended.iter().enumerate() {
            let dir = era_dir(dir, number);
            fs::create_dir_all(&dir)?;
            evidence.save(&dir)?;
            write(&dir.join(REBOOTSTRAP), std::slice::from_ref(rebootstrap))?;
        }
        Ok(())
    }

    /// Loads the evidence that an earlier run saved.
    ///
    /// # Errors
    ///
    /// Returns an error if a file is missing or malformed.
    pub fn read(dir: &Path) -> Result<Self, String> {
        let mut evidence = Self::read_era(dir)?;
        evidence.journal = read_journal(&dir.join(JOURNAL))?;
        for number in 0.. {
            let dir = era_dir(dir, number);
            if !dir.exists() {
                break;
            }
            let rebootstrap = read(&dir.join(REBOOTSTRAP))?.pop();
            let rebootstrap = rebootstrap
                .ok_or_else(|| format!("{}: the re-bootstrap record is missing", dir.display()))?;
            evidence.ended.push((Self::read_era(&dir)?, rebootstrap));
        }
        Ok(evidence)
    }

    fn read_era(dir: &Path) -> Result<Self, String> {
        Ok(Self {
            archive: read(&dir.join(ARCHIVE))?.pop(),
            consents: read(&dir.join(CONSENT))?,
            operations: read(&dir.join(OPERATIONS))?,
            local: read(&dir.join(LOCAL))?,
            samples: read(&dir.join(SAMPLES))?,
            watches: read(&dir.join(WATCHES))?,
            restarts: read(&dir.join(RESTARTS))?,
            ..Self::default()
        })
    }
}

/// Returns the directory for the recordings of a cluster that was destroyed during the run.
/// `number` counts these clusters from 0.
fn era_dir(dir: &Path, number: usize) -> PathBuf {
    dir.join(format!("era-{}", number + 1))
}

fn write<T: Serialize>(path: &Path, records: &[T]) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for record in records {
        serde_json::to_writer(&mut file, record)?;
        file.write_all(b"\n")?;
    }
    file.flush()
}

fn read<T>(path: &Path) -> Result<Vec<T>, String>
where
    T: DeserializeOwned + for<'de> Deserialize<'de>,
{
    let file = File::open(path).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut records = Vec::new();
    for line in BufReader::new(file).lines() {
        let line = line.map_err(|e| format!("{}: {e}", path.display()))?;
        let record = serde_json::from_str(&line);
        records.push(record.map_err(|e| format!("{}: {e} in {line}", path.display()))?);
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::checker::{ConsentScope, End, Event, Scope, StackSummary, Start, WatchMessage};

    #[test]
    fn saved_evidence_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let operation = ClientOperation {
            client: "c".to_owned(),
            stack: "s".to_owned(),
            called_ns: 1,
            returned_ns: 2,
            did: ClientAction::Read(Some(BTreeMap::from([("r".to_owned(), 7)]))),
        };
        let recording = Recording {
            watcher: "w".to_owned(),
            scope: Scope::Named("s".to_owned()),
            start: Start::After((3, 4)),
            messages: vec![
                WatchMessage::Event(Event::default()),
                WatchMessage::Progress(9),
            ],
            end: End::Gone,
        };
        let evidence = Evidence {
            operations: vec![operation],
            local: vec![LocalRead {
                client: "c".to_owned(),
                member: "m".to_owned(),
                stack: "s".to_owned(),
                called_ns: 1,
                returned_ns: 2,
                seen: Some(StackSummary {
                    id: 3,
                    revision: 1,
                    status: "converged".to_owned(),
                }),
            }],
            watches: vec![recording],
            archive: Some(Archive::default()),
            restarts: vec![(5, 6)],
            consents: vec![Consent {
                stack: "s".to_owned(),
                scope: ConsentScope::Stack,
                at_us: 7,
                index: Some(8),
            }],
            ended: vec![(
                Evidence::default(),
                Rebootstrap {
                    index: 8,
                    ..Rebootstrap::default()
                },
            )],
            ..Evidence::default()
        };
        assert!(
            Evidence::read(dir.path()).is_err(),
            "no evidence has been saved yet"
        );
        evidence.save(dir.path()).unwrap();
        File::create(dir.path().join(JOURNAL)).unwrap();
        let loaded = Evidence::read(dir.path()).unwrap();
        assert_eq!(loaded.operations, evidence.operations);
        assert_eq!(loaded.local, evidence.local);
        assert_eq!(loaded.watches, evidence.watches);
        assert_eq!(loaded.archive, evidence.archive);
        assert_eq!(loaded.restarts, evidence.restarts);
        assert_eq!(loaded.consents, evidence.consents);
        assert_eq!(loaded.ended[0].1, evidence.ended[0].1);
    }
}
