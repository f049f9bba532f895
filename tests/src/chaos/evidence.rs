//! All that a run recorded, as it is kept and judged: at its end, or later, without a cluster.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, BufWriter, Write as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    era::Anew,
    history::Done,
    record::{Did, Recorded},
};
use crate::{
    cloud::{Record, read_journal},
    judge::{Archive, LocalRead, Recording, Restart, Sample},
};

/// Files of a kept run.
const OPERATIONS: &str = "operations.jsonl";
const LOCAL: &str = "local_reads.jsonl";
const SAMPLES: &str = "samples.jsonl";
const WATCHES: &str = "watches.jsonl";
const RESTARTS: &str = "restarts.jsonl";
const JOURNAL: &str = "cloud.jsonl";
const ARCHIVE: &str = "archive.jsonl";
const ANEW: &str = "anew.jsonl";

/// What a run recorded.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// What clients did, stack by stack and in the order of calls where they overlap.
    pub operations: Vec<Recorded>,
    /// Local reads, in order for each client.
    pub local: Vec<LocalRead>,
    /// What members said of themselves, in order for each member.
    pub samples: Vec<Sample>,
    /// What was heard of events; listings at the end too.
    pub watches: Vec<Recording>,
    /// The log index and stacks for which `watches` has every event.
    /// `None` in runs with the released build.
    pub archive: Option<Archive>,
    /// When members may have been started again.
    pub restarts: Vec<Restart>,
    /// The cloud's.
    pub journal: Vec<Record>,
    /// What was recorded of the clusters before, each with how the next one began. The journal goes on over all of them.
    pub ended: Vec<(Evidence, Anew)>,
}

impl Evidence {
    /// Takes in what the single client of a stack did.
    pub(super) fn add_story(&mut self, stack: &str, done: &[Done]) {
        self.operations.extend(done.iter().map(|done| Recorded {
            client: format!("{stack}-client"),
            stack: stack.to_owned(),
            called_ns: done.called_ns,
            returned_ns: done.returned_ns,
            did: Did::Changed {
                asked: done.asked.clone(),
                base: None,
                outcome: done.outcome.clone(),
            },
        }));
    }

    /// Writes it to a directory. The cloud's journal is there already.
    ///
    /// # Errors
    /// When it can't be written.
    pub(super) fn keep(&self, dir: &Path) -> std::io::Result<()> {
        write(&dir.join(OPERATIONS), &self.operations)?;
        write(&dir.join(LOCAL), &self.local)?;
        write(&dir.join(SAMPLES), &self.samples)?;
        write(&dir.join(WATCHES), &self.watches)?;
        write(&dir.join(ARCHIVE), self.archive.as_slice())?;
        write(&dir.join(RESTARTS), &self.restarts)?;
        for (number, (evidence, anew)) in self.ended.iter().enumerate() {
            let dir = era(dir, number);
            fs::create_dir_all(&dir)?;
            evidence.keep(&dir)?;
            write(&dir.join(ANEW), std::slice::from_ref(anew))?;
        }
        Ok(())
    }

    /// Reads what an earlier run has kept.
    ///
    /// # Errors
    /// When a file is missing, or is none of ours.
    pub fn read(dir: &Path) -> Result<Self, String> {
        let mut own = Self::read_one(dir)?;
        own.journal = read_journal(&dir.join(JOURNAL))?;
        for number in 0.. {
            let dir = era(dir, number);
            if !dir.exists() {
                break;
            }
            let anew = read(&dir.join(ANEW))?.pop();
            let anew = anew.ok_or_else(|| format!("{}: nothing began", dir.display()))?;
            own.ended.push((Self::read_one(&dir)?, anew));
        }
        Ok(own)
    }

    fn read_one(dir: &Path) -> Result<Self, String> {
        let archive = dir.join(ARCHIVE);
        Ok(Self {
            // Runs that an older harness saved have no archive.
            archive: if archive.exists() {
                read(&archive)?.pop()
            } else {
                None
            },
            operations: read(&dir.join(OPERATIONS))?,
            local: read(&dir.join(LOCAL))?,
            samples: read(&dir.join(SAMPLES))?,
            watches: read(&dir.join(WATCHES))?,
            restarts: read(&dir.join(RESTARTS))?,
            ..Self::default()
        })
    }
}

/// Where the records of an ended era are.
fn era(dir: &Path, number: usize) -> PathBuf {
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
    use crate::judge::{End, Event, Heard, Scope, Seen, Start};

    #[test]
    fn what_is_kept_is_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let operation = Recorded {
            client: "c".to_owned(),
            stack: "s".to_owned(),
            called_ns: 1,
            returned_ns: 2,
            did: Did::Read(Some(BTreeMap::from([("r".to_owned(), 7)]))),
        };
        let recording = Recording {
            watcher: "w".to_owned(),
            scope: Scope::Named("s".to_owned()),
            start: Start::After((3, 4)),
            heard: vec![Heard::Event(Event::default()), Heard::Progress(9)],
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
                seen: Some(Seen {
                    id: 3,
                    revision: 1,
                    status: "converged".to_owned(),
                }),
            }],
            watches: vec![recording],
            archive: Some(Archive::default()),
            restarts: vec![(5, 6)],
            ended: vec![(
                Evidence::default(),
                Anew {
                    index: 8,
                    ..Anew::default()
                },
            )],
            ..Evidence::default()
        };
        assert!(Evidence::read(dir.path()).is_err(), "nothing is kept yet");
        evidence.keep(dir.path()).unwrap();
        File::create(dir.path().join(JOURNAL)).unwrap();
        let again = Evidence::read(dir.path()).unwrap();
        assert_eq!(again.operations, evidence.operations);
        assert_eq!(again.local, evidence.local);
        assert_eq!(again.watches, evidence.watches);
        assert_eq!(again.archive, evidence.archive);
        assert_eq!(again.restarts, evidence.restarts);
        assert_eq!(again.ended[0].1, evidence.ended[0].1);
    }
}
