//! A cluster of three members on separate hosts, with the cloud that its stacks manage.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use serde_json::Value;
use tempfile::TempDir;

use super::{
    checks::violations,
    cloud::{ADDRESS_VARIABLE, SlowCloud},
    host::{Host, Image},
    journal::Event,
};
use crate::{Anneal, Plugins, TEST_TIMEOUT, eventually};

const SIZE: usize = 3;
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
    pub hosts: Vec<Host>,
    /// The cloud.
    pub cloud: SlowCloud,
    image: Image,
    /// The number of host ids that have been used.
    ids: usize,
    plugins: Plugins,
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
        let mut fleet = Self {
            hosts: Vec::new(),
            cloud,
            image: Image {
                init: programs.hosts.to_owned(),
                flags: flags.into(),
                variables,
            },
            ids: 0,
            plugins,
            dir: TempDir::with_prefix("anneal-hosts-").expect("a temporary directory"),
        };
        for count in 1..=SIZE {
            let id = fleet.new_id();
            fleet.hosts.push(fleet.boot(&id));
            if count == 1 || count == SIZE {
                fleet.wait_until_healthy();
            }
        }
        fleet
    }

    /// Returns the host with this id.
    pub fn host(&mut self, id: &str) -> &mut Host {
        let host = self.hosts.iter_mut().find(|host| host.id() == id);
        host.unwrap_or_else(|| panic!("the fleet has no host {id}"))
    }

    /// Replaces the member of a lost host by a member on a new host.
    pub fn replace(&mut self, lost: &str) {
        let id = self.new_id();
        self.replace_by(lost, &id);
    }

    /// Replaces the member of a lost host by a member with the same host id and an empty disk.
    pub fn rebuild(&mut self, lost: &str) {
        self.replace_by(lost, lost);
    }

    fn replace_by(&mut self, lost: &str, id: &str) {
        let host = self.boot(id);
        let old = std::mem::replace(self.host(lost), host);
        self.note(&format!("{id} replaces {lost}"));
        let anneal = self.anneal(self.dir.path());
        anneal.ok(&["cluster", "replace", old.address(), "--within=2m"]);
    }

    /// Waits until every host has a voter and a live engine.
    pub fn wait_until_healthy(&self) {
        let anneal = self.anneal(self.dir.path());
        let require = |command: &[&str], is_ready: &dyn Fn(&Value, &Host) -> bool| {
            let listing = anneal.json(command)?;
            let rows = listing.as_array().map_or(&[][..], Vec::as_slice);
            let has_row = |host| rows.iter().any(|row| is_ready(row, host));
            (self.hosts.iter().all(has_row).then_some(())).ok_or_else(|| listing.to_string())
        };
        eventually("all hosts are ready", TEST_TIMEOUT, || {
            for host in &self.hosts {
                anneal.json(&["cluster", "status", "--endpoints", host.address()])?;
            }
            require(&["cluster", "members"], &|member, host| {
                let votes = member["role"] == "voter" || member["role"] == "leader";
                member["address"] == host.address() && votes
            })?;
            require(&["engine", "list"], &|engine, host| {
                engine["host_id"] == host.id() && engine["lease"] == "live"
            })
        });
    }

    /// Panics if the journal shows a violation.
    #[track_caller]
    pub fn assert_no_violations(&self) {
        let violations = violations(&self.cloud.journal());
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }

    /// Returns a runner for commands in `dir`, with the running members as its endpoints.
    pub fn anneal(&self, dir: &Path) -> Anneal {
        Anneal::against(&self.addresses().join(","), dir).with_variables(self.plugins.variables())
    }

    pub(super) fn note(&self, text: &str) {
        self.cloud.record(Event::Note(text.to_owned()));
    }

    /// Returns the user's directory for `stack`, which belongs to no host.
    pub(super) fn checkout(&self, stack: &str) -> PathBuf {
        self.dir.path().join("user").join(stack)
    }

    pub(super) fn hosts_program(&self) -> &Path {
        &self.image.init
    }

    fn addresses(&self) -> Vec<&str> {
        let running = self.hosts.iter().filter(|host| host.is_up());
        running.map(Host::address).collect()
    }

    fn new_id(&mut self) -> String {
        self.ids += 1;
        format!("h{}", self.ids)
    }

    fn boot(&self, id: &str) -> Host {
        Host::boot(&self.image, self.dir.path(), id, &self.addresses())
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.hosts.clear();
        if thread::panicking() {
            self.dir.disable_cleanup(true);
            let (dir, journal) = (self.dir.path(), self.cloud.transcript());
            let _ = fs::write(dir.join("journal.log"), &journal);
            eprintln!("{journal}The logs and disks are in {}", dir.display());
        }
    }
}
