//! What is written down of a process on its host: what it is to be, and what its supervisor made of it.
//!
//! The supervisor holds the record's lock as long as it lives. It has no key, so it is given its order when it starts, and
//! reads again only the [`Terms`], which hold no secret:
//!
//! | file | written by | read by |
//! |---|---|---|
//! | `order.json`, `health.json` | engines, sealed if they have a key | engines |
//! | `terms.json` | engines, beside a sealed order | engines and the supervisor |
//! | `state.json` | the supervisor | engines |
//!
//! A supervisor of an earlier release reads its order again whenever it starts its process: for as long as it lives, the order
//! stays open.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_seal::{Seals, WriteKey, is_sealed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::trial::Trial;
use crate::call::CallContext;
use crate::host_lock::HostLock;
use crate::host_record::HostRecord;
use crate::printed::Printed;
use crate::process_id::ProcessId;
use crate::read_values::digest;

const ORDER: &str = "order.json";
const TERMS: &str = "terms.json";
const HEALTH: &str = "health.json";

/// When a process that ended is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Restart {
    Never,
    OnFailure,
    Always,
}

/// What a process is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) instance_id: String,
    pub(super) program: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    pub(super) working_directory: Option<PathBuf>,
    pub(super) restart: Restart,
    pub(super) stop_timeout: Duration,
}

/// What a supervisor is given to begin with.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    #[serde(flatten)]
    pub(super) order: Order,
    /// What the process prints is sealed with this.
    #[serde(default)]
    pub(super) log_key: Option<WriteKey>,
}

impl Order {
    /// Whether a process that runs by this order need not be started again to run by `other`.
    pub(super) fn runs_the_same(&self, other: &Self) -> bool {
        (&self.program, &self.environment, &self.working_directory)
            == (&other.program, &other.environment, &other.working_directory)
    }

    pub(super) fn terms(&self) -> Terms {
        let variable = |wanted: &str| {
            let mut found = self.environment.iter().rev();
            let found = found.find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.clone())
        };
        Terms {
            instance_id: self.instance_id.clone(),
            stack: variable("ANNEAL_STACK"),
            resource: variable("ANNEAL_RESOURCE"),
            restart: self.restart,
            stop_timeout: self.stop_timeout,
        }
    }
}

/// What is no secret of an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Terms {
    pub(super) instance_id: String,
    pub(super) stack: Option<String>,
    pub(super) resource: Option<String>,
    pub(super) restart: Restart,
    pub(super) stop_timeout: Duration,
}

/// What became of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) supervisor: Option<ProcessId>,
    /// The process, while it is meant to run.
    pub(super) process: Option<ProcessId>,
    /// When it was started, as RFC 3339.
    pub(super) started_at: String,
    /// How it ended last.
    pub(super) ended: Option<String>,
    /// The supervisor has given it up.
    pub(super) over: bool,
    /// The supervisor remembers its order. One of an earlier release reads it again.
    #[serde(default)]
    pub(super) keeps_order: bool,
    /// It seals what the process prints.
    #[serde(default)]
    pub(super) seals_output: bool,
}

/// The record of one process.
#[derive(Clone)]
pub(super) struct Record {
    pub(super) dir: PathBuf,
    seals: Seals,
}

/// The directory of all records, within the host's.
pub(super) const PROCESSES: &str = "processes";

impl Record {
    /// That of the instance that a call is about.
    pub(super) fn of(ctx: &CallContext) -> Self {
        let name = &digest(ctx.instance_id.as_bytes())[..32];
        Self::sealed(ctx.host_dir.join(PROCESSES).join(name), &ctx.seals)
    }

    /// One of another instance of the same cluster.
    pub(super) fn sealed(dir: PathBuf, seals: &Seals) -> Self {
        let seals = seals.clone();
        Self { dir, seals }
    }

    /// One for whoever has no key, and needs none: only a sealed order can't be read.
    pub(super) fn at(dir: PathBuf) -> Self {
        Self::sealed(dir, &Seals::default())
    }

    fn file(&self, name: &str) -> HostRecord {
        let record = self.dir.file_name().unwrap_or_default();
        let all = self.dir.parent().and_then(Path::parent);
        let place = Path::new(PROCESSES).join(record).join(name);
        HostRecord::at(all.unwrap_or(Path::new("")), place)
    }

    pub(super) fn lock(&self) -> PathBuf {
        self.dir.join("lock")
    }

    /// What the process prints.
    pub(super) fn printed(&self) -> Printed {
        Printed::at(self.log(), &self.seals)
    }

    pub(super) fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Whether a supervisor lives.
    pub(super) fn is_supervised(&self) -> io::Result<bool> {
        HostLock::is_held(&self.lock())
    }

    /// What it is to be, if that is known.
    ///
    /// # Errors
    /// If it is sealed, and there is no key for it.
    pub(super) fn order(&self) -> io::Result<Option<Order>> {
        let stored = self.file(ORDER).read(&self.seals)?;
        Ok(stored.and_then(|order| serde_json::from_slice(&order).ok()))
    }

    /// The part of that which needs no key.
    pub(super) fn terms(&self) -> Option<Terms> {
        let stored = self.file(ORDER).stored().ok()??;
        if is_sealed(&stored) {
            return read(&self.dir.join(TERMS));
        }
        let order = serde_json::from_slice::<Order>(&stored).ok()?;
        Some(order.terms())
    }

    pub(super) fn write_order(&self, order: &Order) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.dir)?;
        let open = Seals::default();
        let seals = match self.is_read_by_its_supervisor()? {
            true => &open,
            false => &self.seals,
        };
        if seals.is_on() {
            write(&self.dir, TERMS, &order.terms())?;
        }
        let order = serde_json::to_vec(order)?;
        self.file(ORDER).write_until_reboot(seals, &order)
    }

    /// Whether a supervisor of an earlier release lives, which has to read the order again.
    pub(super) fn is_read_by_its_supervisor(&self) -> io::Result<bool> {
        // One that has just been started has not said yet what it keeps, but its order was sealed if there was a key.
        Ok(self.is_supervised()? && !self.state().keeps_order && !self.file(ORDER).is_sealed())
    }

    /// Seals what was written before there was a key, but for what a supervisor of an earlier release has to read.
    pub(super) fn seal_earlier(&self) -> io::Result<()> {
        // One that is being written is sealed when its process is started anew.
        if !self.is_supervised()? {
            self.printed().seal_earlier()?;
        }
        let order = self.file(ORDER);
        if !self.seals.is_on() || order.is_sealed() || self.is_read_by_its_supervisor()? {
            return Ok(());
        }
        self.file(HEALTH).seal(&self.seals)?;
        if let Some(terms) = self.terms() {
            write(&self.dir, TERMS, &terms)?;
        }
        order.seal(&self.seals)
    }

    pub(super) fn state(&self) -> State {
        read(&self.dir.join("state.json")).unwrap_or_default()
    }

    pub(super) fn write_state(&self, state: &State) -> io::Result<()> {
        write(&self.dir, "state.json", state)
    }

    /// What is known of the answers to its health check. None if an earlier release has started it, or if that can't be read:
    /// then it is found out anew.
    pub(super) fn trial(&self) -> Option<Trial> {
        let stored = self.file(HEALTH).read(&self.seals).ok()?;
        serde_json::from_slice(&stored?).ok()
    }

    pub(super) fn write_trial(&self, trial: &Trial) -> io::Result<()> {
        let trial = serde_json::to_vec(trial)?;
        self.file(HEALTH).write_until_reboot(&self.seals, &trial)
    }

    /// Forgets what became of an earlier start.
    pub(super) fn clear_state(&self) -> io::Result<()> {
        match fs::remove_file(self.dir.join("state.json")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        match fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

fn write<T: Serialize>(dir: &Path, name: &str, value: &T) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.persist(dir.join(name)).map_err(|error| error.error)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hostile::spoilt;

    fn order() -> Order {
        Order {
            instance_id: "cluster-7".to_owned(),
            program: vec!["sleep".to_owned(), "1".to_owned()],
            environment: vec![("A".to_owned(), "b".to_owned())],
            working_directory: Some("/".into()),
            restart: Restart::OnFailure,
            stop_timeout: Duration::from_millis(10_500),
        }
    }

    fn state() -> State {
        State {
            process: ProcessId::of(i32::try_from(std::process::id()).unwrap()),
            started_at: "2026-01-01T00:00:00Z".to_owned(),
            ended: Some("process 7 exited".to_owned()),
            ..State::default()
        }
    }

    proptest! {
        #[test]
        fn a_damaged_record_is_none_or_reads_the_same_again(
            order_bytes in spoilt(serde_json::to_vec(&order()).unwrap()),
            state_bytes in spoilt(serde_json::to_vec(&state()).unwrap()),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let record = Record::at(dir.path().join(PROCESSES).join("one"));
            fs::create_dir_all(&record.dir).unwrap();
            fs::write(record.dir.join("order.json"), order_bytes).unwrap();
            fs::write(record.dir.join("state.json"), state_bytes).unwrap();
            // An error if it begins like a sealed one.
            if let Ok(Some(order)) = record.order() {
                record.write_order(&order).unwrap();
                prop_assert_eq!(record.order().unwrap(), Some(order));
            }
            let state = record.state();
            record.write_state(&state).unwrap();
            prop_assert_eq!(record.state(), state);
        }
    }
}
