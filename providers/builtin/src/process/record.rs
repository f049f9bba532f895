//! The on-disk record of a process: its configuration and the state written by its supervisor.
//!
//! The supervisor holds the record's lock while running. The supervisor has no decryption key, so
//! the engine passes the configuration at startup. Afterwards the supervisor only rereads the
//! [`SupervisionSettings`], which contain no secrets.
//!
//! | file | written by | read by |
//! |---|---|---|
//! | `order.json`, `health.json` | engines, encrypted if they have a key | engines |
//! | `terms.json` | engines, if `order.json` is encrypted | engines and the supervisor |
//! | `origin.json` | engines, for a namespace with a policy or secrets | engines and the supervisor |
//! | `state.json` | the supervisor | engines |
//!
//! Supervisors from earlier releases reread `order.json` on every restart, so that file stays
//! unencrypted while such a supervisor is running.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_atomic_file::Durability;
use anneal_seal::{Seals, WriteKey, is_sealed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::health_history::HealthHistory;
use super::origin::ProcessOrigin;
use crate::host_record::HostRecord;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::host_lock::HostLock;
use anneal_provider_core::log_file::LogFile;
use anneal_provider_core::process_id::ProcessId;
use anneal_provider_core::read_values::digest;
use anneal_provider_core::sandbox::ProgramSandbox;

const CONFIG_FILE: &str = "order.json";
const SETTINGS_FILE: &str = "terms.json";
const ORIGIN_FILE: &str = "origin.json";
const HEALTH_FILE: &str = "health.json";

/// Determines whether the supervisor restarts a process that has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RestartPolicy {
    Never,
    OnFailure,
    Always,
}

/// The desired configuration of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessConfig {
    pub(super) instance_id: String,
    pub(super) program: Vec<String>,
    pub(super) environment: Vec<(String, String)>,
    pub(super) working_directory: Option<PathBuf>,
    pub(super) restart: RestartPolicy,
    pub(super) stop_timeout: Duration,
}

/// The data that the engine writes to a new supervisor's stdin.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SupervisorInput {
    #[serde(flatten)]
    pub(super) order: ProcessConfig,
    /// The key that encrypts the process's log.
    #[serde(default)]
    pub(super) log_key: Option<WriteKey>,
    #[serde(default)]
    pub(super) sandbox: ProgramSandbox,
}

impl ProcessConfig {
    /// Returns `true` if switching from this configuration to `other` needs no restart.
    pub(super) fn has_same_command(&self, other: &Self) -> bool {
        (&self.program, &self.environment, &self.working_directory)
            == (&other.program, &other.environment, &other.working_directory)
    }

    pub(super) fn settings(&self) -> SupervisionSettings {
        let variable = |wanted: &str| {
            let mut found = self.environment.iter().rev();
            let found = found.find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.clone())
        };
        SupervisionSettings {
            instance_id: self.instance_id.clone(),
            stack: variable("ANNEAL_STACK"),
            resource: variable("ANNEAL_RESOURCE"),
            restart: self.restart,
            stop_timeout: self.stop_timeout,
        }
    }
}

/// The non-secret part of a `ProcessConfig`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SupervisionSettings {
    pub(super) instance_id: String,
    pub(super) stack: Option<String>,
    pub(super) resource: Option<String>,
    pub(super) restart: RestartPolicy,
    pub(super) stop_timeout: Duration,
}

/// The state of a process, as written by its supervisor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SupervisorState {
    pub(super) supervisor: Option<ProcessId>,
    /// The current process. `None` between restarts and after the final exit.
    pub(super) process: Option<ProcessId>,
    /// The time of the last start, in RFC 3339 format.
    pub(super) started_at: String,
    /// A description of how the supervised process last exited.
    pub(super) ended: Option<String>,
    /// Whether the supervisor has finished and will not restart the process.
    pub(super) over: bool,
    /// Whether the supervisor keeps the process configuration in memory. `false` for supervisors
    /// from earlier releases, which reread `order.json` on every restart.
    #[serde(default)]
    pub(super) keeps_order: bool,
    /// Whether the supervisor encrypts the process's log.
    #[serde(default)]
    pub(super) seals_output: bool,
}

/// A handle to the directory that holds the record of a process.
#[derive(Clone)]
pub(super) struct ProcessRecord {
    pub(super) dir: PathBuf,
    seals: Seals,
}

/// The subdirectory of the host directory that contains all process records.
pub(super) const PROCESSES_DIR: &str = "processes";

impl ProcessRecord {
    /// Returns a handle to the process record of the instance that `ctx` identifies. The record's
    /// directory is named after a digest of the instance id.
    pub(super) fn of(ctx: &CallContext) -> Self {
        let name = &digest(ctx.instance_id.as_bytes())[..32];
        Self::sealed(ctx.host_dir.join(PROCESSES_DIR).join(name), &ctx.seals)
    }

    /// Returns a handle to the process record in `dir`. The handle uses the keys in `seals` to read
    /// encrypted files.
    pub(super) fn sealed(dir: PathBuf, seals: &Seals) -> Self {
        let seals = seals.clone();
        Self { dir, seals }
    }

    /// Returns a handle to the process record in `dir`. The handle has no decryption keys, so it
    /// can read only the record's unencrypted files.
    pub(super) fn at(dir: PathBuf) -> Self {
        Self::sealed(dir, &Seals::default())
    }

    fn file(&self, name: &str) -> HostRecord {
        let record = self.dir.file_name().unwrap_or_default();
        let host_dir = self.dir.parent().and_then(Path::parent);
        let relative_path = Path::new(PROCESSES_DIR).join(record).join(name);
        HostRecord::at(host_dir.unwrap_or(Path::new("")), relative_path)
    }

    pub(super) fn lock_path(&self) -> PathBuf {
        self.dir.join("lock")
    }

    pub(super) fn log_file(&self) -> LogFile {
        LogFile::at(self.log_path(), &self.seals)
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Returns `true` if a supervisor holds the record's lock.
    pub(super) fn is_supervised(&self) -> io::Result<bool> {
        HostLock::is_held(&self.lock_path())
    }

    /// Reads the process configuration, or returns `None` if the file is missing or invalid.
    ///
    /// # Errors
    ///
    /// Returns an error if the file is encrypted and the key is not available.
    pub(super) fn config(&self) -> io::Result<Option<ProcessConfig>> {
        let stored = self.file(CONFIG_FILE).read(&self.seals)?;
        Ok(stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// Reads the non-secret settings. No decryption key is required.
    pub(super) fn settings(&self) -> Option<SupervisionSettings> {
        let stored = self.file(CONFIG_FILE).read_raw().ok()??;
        if is_sealed(&stored) {
            return read(&self.dir.join(SETTINGS_FILE));
        }
        let config = serde_json::from_slice::<ProcessConfig>(&stored).ok()?;
        Some(config.settings())
    }

    pub(super) fn write_config(&self, config: &ProcessConfig) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.dir)?;
        let no_keys = Seals::default();
        let seals = if self.has_legacy_supervisor()? {
            &no_keys
        } else {
            &self.seals
        };
        if seals.is_on() {
            write(&self.dir, SETTINGS_FILE, &config.settings())?;
        }
        let config = serde_json::to_vec(config)?;
        self.file(CONFIG_FILE).write_until_reboot(seals, &config)
    }

    /// Returns `true` if the running supervisor is from an earlier release and needs an unencrypted
    /// `order.json`.
    pub(super) fn has_legacy_supervisor(&self) -> io::Result<bool> {
        // Only current supervisors set `keeps_order`, but the flag is also unset while they are
        // starting. To rule out that case, also require an unencrypted configuration file.
        Ok(self.is_supervised()?
            && !self.state().keeps_order
            && !self.file(CONFIG_FILE).is_sealed())
    }

    /// Encrypts files that were written before a key was configured, unless a legacy supervisor
    /// still reads them.
    pub(super) fn seal_plaintext(&self) -> io::Result<()> {
        // Skip the log while a supervisor is writing to it. The next start of the process encrypts
        // the log.
        if !self.is_supervised()? {
            self.log_file().seal_plaintext()?;
        }
        let config_file = self.file(CONFIG_FILE);
        if !self.seals.is_on() || config_file.is_sealed() || self.has_legacy_supervisor()? {
            return Ok(());
        }
        self.file(HEALTH_FILE).seal(&self.seals)?;
        if let Some(settings) = self.settings() {
            write(&self.dir, SETTINGS_FILE, &settings)?;
        }
        config_file.seal(&self.seals)
    }

    pub(super) fn origin(&self) -> ProcessOrigin {
        read(&self.dir.join(ORIGIN_FILE)).unwrap_or_default()
    }

    pub(super) fn write_origin(&self, origin: &ProcessOrigin) -> io::Result<()> {
        if self.origin() == *origin {
            Ok(())
        } else {
            write(&self.dir, ORIGIN_FILE, origin)
        }
    }

    pub(super) fn state(&self) -> SupervisorState {
        read(&self.dir.join("state.json")).unwrap_or_default()
    }

    pub(super) fn write_state(&self, state: &SupervisorState) -> io::Result<()> {
        write(&self.dir, "state.json", state)
    }

    /// Reads the health check history. Returns `None` if an earlier release started the process or
    /// the file is unreadable, in which case the caller starts a new history.
    pub(super) fn health_history(&self) -> Option<HealthHistory> {
        let stored = self.file(HEALTH_FILE).read(&self.seals).ok()?;
        serde_json::from_slice(&stored?).ok()
    }

    pub(super) fn write_health_history(&self, history: &HealthHistory) -> io::Result<()> {
        let history = serde_json::to_vec(history)?;
        self.file(HEALTH_FILE)
            .write_until_reboot(&self.seals, &history)
    }

    /// Removes the state left by a previous supervisor.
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
    let bytes = serde_json::to_vec(value)?;
    anneal_atomic_file::write(&dir.join(name), &bytes, Durability::Unsynced)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hostile::corrupted;

    fn sample_config() -> ProcessConfig {
        ProcessConfig {
            instance_id: "cluster-7".to_owned(),
            program: vec!["sleep".to_owned(), "1".to_owned()],
            environment: vec![("A".to_owned(), "b".to_owned())],
            working_directory: Some("/".into()),
            restart: RestartPolicy::OnFailure,
            stop_timeout: Duration::from_millis(10_500),
        }
    }

    fn sample_state() -> SupervisorState {
        SupervisorState {
            process: ProcessId::of(i32::try_from(std::process::id()).unwrap()),
            started_at: "2026-01-01T00:00:00Z".to_owned(),
            ended: Some("process 7 exited".to_owned()),
            ..SupervisorState::default()
        }
    }

    proptest! {
        #[test]
        fn corrupted_record_is_rejected_or_round_trips(
            order_bytes in corrupted(serde_json::to_vec(&sample_config()).unwrap()),
            state_bytes in corrupted(serde_json::to_vec(&sample_state()).unwrap()),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let record = ProcessRecord::at(dir.path().join(PROCESSES_DIR).join("one"));
            fs::create_dir_all(&record.dir).unwrap();
            fs::write(record.dir.join("order.json"), order_bytes).unwrap();
            fs::write(record.dir.join("state.json"), state_bytes).unwrap();
            // Tolerate a read error, which occurs if the corrupted bytes happen to start with the
            // header of an encrypted file.
            if let Ok(Some(order)) = record.config() {
                record.write_config(&order).unwrap();
                prop_assert_eq!(record.config().unwrap(), Some(order));
            }
            let state = record.state();
            record.write_state(&state).unwrap();
            prop_assert_eq!(record.state(), state);
        }
    }
}
