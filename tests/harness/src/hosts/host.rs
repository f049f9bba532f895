//! A simulated machine that runs a member.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anneal_test_support::isolated_command;
use rustix::process::Pid;

use super::{
    cloud::HOST_VARIABLE,
    init::{FREEZE, TERMINATE, THAW, descendants},
};
use crate::{TEST_TIMEOUT, Variables, eventually, free_address};

/// The settings that all hosts of a fleet share.
#[derive(Clone, Debug)]
pub struct Image {
    /// The program whose `init` command runs [`super::run_init`].
    pub init: PathBuf,
    /// The `anneal` binary.
    pub anneal: PathBuf,
    /// Additional flags of `anneal serve`.
    pub flags: Vec<String>,
    /// Additional environment variables of the member.
    pub variables: Variables,
}

/// A host with its own id, disk and processes. Dropping the host kills the processes.
#[derive(Debug)]
pub struct Host {
    id: String,
    address: String,
    disk: PathBuf,
    command: Command,
    init: Option<Child>,
    is_frozen: bool,
}

impl Host {
    /// Starts a member with an empty disk and a new address. The disk and the log are in `dir`.
    pub(super) fn boot(image: &Image, dir: &Path, id: &str, join: &[&str]) -> Self {
        let (disk, address) = (dir.join(id), free_address());
        fs::create_dir_all(disk.join("tmp")).expect("the directory is writable");
        let mut command = isolated_command(&image.init);
        command
            .args(["init", "--"])
            .arg(&image.anneal)
            .args(["serve", "--listen", &address, "--host-id", id, "--data-dir"])
            .arg(disk.join("data"))
            .args(join.iter().flat_map(|&address| ["--join", address]))
            .args(&image.flags)
            .envs(image.variables.iter().cloned())
            .envs([("HOME", &disk), ("TMPDIR", &disk.join("tmp"))])
            .env("ANNEAL_HOST_DIR", disk.join("host"))
            .env(HOST_VARIABLE, id)
            .current_dir(&disk)
            // Ctrl-C must not kill the init process, which cleans up after the harness.
            .process_group(0);
        let mut host = Self {
            id: id.to_owned(),
            address,
            disk,
            command,
            init: None,
            is_frozen: false,
        };
        host.start();
        host
    }

    /// Returns the host id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the member's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the directory that holds all of the host's files.
    pub fn disk(&self) -> &Path {
        &self.disk
    }

    /// Returns the ids of the member and of the programs that run on the host.
    pub fn processes(&self) -> Vec<Pid> {
        let init = self.init.as_ref().map(Pid::from_child);
        init.map_or_else(Vec::new, descendants)
    }

    /// Returns whether the host has been started, and is not stopped, lost or frozen.
    pub fn is_up(&self) -> bool {
        self.init.is_some() && !self.is_frozen
    }

    /// Starts the member again, with the disk that it had.
    pub fn start(&mut self) {
        assert!(self.init.is_none(), "{} is already running", self.id);
        let log = self.disk.with_extension("log");
        let log = File::options().create(true).append(true).open(log);
        let command = self.command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let init = command.stderr(log.expect("the log is writable")).spawn();
        self.init = Some(init.expect("the init process starts"));
    }

    /// Kills all processes at once, and erases the disk.
    pub fn lose(&mut self) {
        self.kill();
        fs::remove_dir_all(&self.disk).expect("the disk can be erased");
    }

    /// Sends `SIGTERM` to the member. As in a pod, all other processes are killed when the member
    /// exits.
    pub fn stop(&mut self) {
        self.order(TERMINATE);
        let init = self.init.as_mut().expect("the host is running");
        eventually("the member exits after SIGTERM", TEST_TIMEOUT, || {
            let status = init.try_wait().map_err(|error| error.to_string())?;
            status.ok_or_else(|| "still running".to_owned())
        });
        self.init = None;
    }

    /// Suspends all processes.
    pub fn freeze(&mut self) {
        self.order(FREEZE);
        self.is_frozen = true;
    }

    /// Resumes all processes.
    pub fn thaw(&mut self) {
        self.order(THAW);
        self.is_frozen = false;
    }

    fn order(&mut self, order: &str) {
        let init = self.init.as_mut().expect("the host is running");
        let sent = writeln!(init.stdin.as_mut().expect("a pipe"), "{order}");
        sent.unwrap_or_else(|_| panic!("the member on {} has exited by itself", self.id));
        // A member that stops at once ends the init process before the acknowledgement.
        let _ = init.stdout.as_mut().expect("a pipe").read_exact(&mut [0]);
    }

    fn kill(&mut self) {
        if let Some(mut init) = self.init.take() {
            drop(init.stdin.take());
            let _ = init.wait();
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
    }
}
