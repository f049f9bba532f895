//! Shares the local state of a Python program, by the locks that `_embedded.py` also takes.
//!
//! A process holds `starting` while it connects or starts a member, and `users` while it uses the
//! member. A running member's supervisor holds `keeper`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_file_lock::FileLock;

/// How long a program waits for a command that has opened its state.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Keeps a program's member running, or keeps the program from starting a second member.
pub(super) struct ProgramLock {
    _users: Option<FileLock>,
    /// The address of the member that the program runs.
    pub(super) address: Option<String>,
}

fn open(directory: &Path, name: &str) -> io::Result<File> {
    (File::options().append(true).create(true)).open(directory.join(name))
}

impl ProgramLock {
    /// Blocks while another process starts or stops the member in `directory`.
    pub(super) fn acquire(directory: &Path) -> io::Result<Self> {
        let _starting = FileLock::exclusive(open(directory, "starting")?)?;
        let users = FileLock::shared(open(directory, "users")?)?;
        if FileLock::try_exclusive(open(directory, "keeper")?)?.is_none() {
            let address = Some(fs::read_to_string(directory.join("address"))?);
            return Ok(Self {
                _users: Some(users),
                address,
            });
        }
        drop(users);
        let users = FileLock::try_exclusive(open(directory, "users")?)?;
        Ok(Self {
            _users: users,
            address: None,
        })
    }
}

/// Returns once another process waits for the state in `directory`, so that a command such as
/// `stack watch` cannot keep the program from running.
pub(super) async fn wanted(directory: PathBuf) {
    loop {
        tokio::time::sleep(MAX_WAIT).await;
        if matches!(
            open(&directory, "starting").and_then(FileLock::try_exclusive),
            Ok(None)
        ) {
            return;
        }
    }
}
