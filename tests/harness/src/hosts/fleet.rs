//! A cluster of three members on separate hosts, with the cloud that its stacks manage.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use tempfile::TempDir;

use super::{
    checks::violations,
    cloud::{ADDRESS_VARIABLE, SlowCloud},
    group::HostGroup,
    host::{Host, Image},
    journal::Event,
};
use crate::{Anneal, Plugins, binary};

/// The members' `--engine-lease`. A shorter lease lapses by itself on a busy machine.
pub(super) const LEASE: Duration = Duration::from_secs(5);
/// The members' `--takeover-after`.
pub(super) const TAKEOVER: Duration = Duration::from_secs(2);

/// The programs that a fleet runs beside `anneal`.
#[derive(Clone, Copy, Debug)]
pub struct Programs<'a> {
    /// The harness's `hosts` binary.
    pub hosts: &'a Path,
    /// The test provider.
    pub provider: &'a Path,
}

/// A running cluster. Dropping the fleet kills its hosts.
pub struct Fleet {
    /// The hosts of the current members.
    pub hosts: HostGroup,
    /// The cloud.
    pub cloud: SlowCloud,
    /// The mirror exists as long as this value.
    _plugins: Plugins,
    dir: TempDir,
}

impl Fleet {
    /// Starts the members with `drain` as their `--drain-timeout`, and waits until all are ready.
    pub fn start(programs: Programs<'_>, drain: Duration) -> Self {
        let plugins = Plugins::with(programs.provider).expect("the mirror can be written");
        let cloud = SlowCloud::start();
        let mut variables = plugins.variables();
        variables.push((ADDRESS_VARIABLE.to_owned(), cloud.address().to_owned()));
        let times = [
            ("engine-lease", LEASE),
            ("takeover-after", TAKEOVER),
            ("drain-timeout", drain),
        ];
        let flags = times.map(|(flag, time)| format!("--{flag}={}ms", time.as_millis()));
        let image = Image {
            init: programs.hosts.to_owned(),
            anneal: binary().to_owned(),
            flags: flags.into(),
            variables,
        };
        let dir = TempDir::with_prefix("anneal-hosts-").expect("a temporary directory");
        let mut fleet = Self {
            hosts: HostGroup::new(image, dir.path(), plugins.variables()),
            cloud,
            _plugins: plugins,
            dir,
        };
        fleet.hosts.bootstrap();
        fleet
    }

    /// Returns the host with this id.
    pub fn host(&mut self, id: &str) -> &mut Host {
        self.hosts.host(id)
    }

    /// Replaces the member of a lost host by a member on a new host.
    pub fn replace(&mut self, lost: &str) {
        self.note(&format!("a new host replaces {lost}"));
        self.hosts.replace(lost);
    }

    /// Replaces the member of a lost host by a member with the same host id and an empty disk.
    pub fn rebuild(&mut self, lost: &str) {
        self.note(&format!("{lost} is rebuilt"));
        self.hosts.rebuild(lost);
    }

    /// Waits until every host has a voter and a live engine.
    pub fn wait_until_healthy(&self) {
        self.hosts.wait_until_healthy();
    }

    /// Panics if the journal shows a violation.
    #[track_caller]
    pub fn assert_no_violations(&self) {
        let violations = violations(&self.cloud.journal());
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }

    /// Returns a runner for commands in `dir`, with the running members as its endpoints.
    pub fn anneal(&self, dir: &Path) -> Anneal {
        self.hosts.anneal(dir)
    }

    pub(super) fn note(&self, text: &str) {
        self.cloud.record(Event::Note(text.to_owned()));
    }

    /// Returns the user's directory for `stack`, which belongs to no host.
    pub(super) fn checkout(&self, stack: &str) -> PathBuf {
        self.dir.path().join("user").join(stack)
    }

    pub(super) fn hosts_program(&self) -> &Path {
        &self.hosts.image().init
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.hosts.kill();
        if thread::panicking() {
            self.dir.disable_cleanup(true);
            let (dir, journal) = (self.dir.path(), self.cloud.transcript());
            let _ = fs::write(dir.join("journal.log"), &journal);
            eprintln!("{journal}The logs and disks are in {}", dir.display());
        }
    }
}
