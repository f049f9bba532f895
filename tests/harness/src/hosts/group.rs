//! The hosts of a cluster, and the operator's commands that form and repair the cluster.

use std::{
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::host::{Host, Image};
use crate::{Anneal, TEST_TIMEOUT, Variables, eventually};

const SIZE: usize = 3;

/// The hosts of the current members. Dropping the group kills the hosts.
#[derive(Debug)]
pub struct HostGroup {
    hosts: Vec<Host>,
    image: Image,
    dir: PathBuf,
    /// The environment of the operator's commands.
    operator: Variables,
    /// The number of host ids that have been used.
    ids: usize,
}

impl HostGroup {
    /// Returns a group without hosts, which keeps its disks and logs in `dir`. `operator` is the
    /// environment of the operator's commands.
    pub fn new(image: Image, dir: &Path, operator: Variables) -> Self {
        Self {
            hosts: Vec::new(),
            image,
            dir: dir.to_owned(),
            operator,
            ids: 0,
        }
    }

    /// Starts three hosts, and waits until all are ready.
    pub fn bootstrap(&mut self) {
        for count in 1..=SIZE {
            let id = self.new_id();
            self.hosts.push(self.boot(&id));
            if count == 1 || count == SIZE {
                self.wait_until_healthy();
            }
        }
    }

    /// Returns the host with this id.
    pub fn host(&mut self, id: &str) -> &mut Host {
        let host = self.hosts.iter_mut().find(|host| host.id() == id);
        host.unwrap_or_else(|| panic!("the cluster has no host {id}"))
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

    /// Kills all hosts, and keeps their disks.
    pub fn kill(&mut self) {
        self.hosts.clear();
    }

    /// Waits until every host has a voter and a live engine.
    pub fn wait_until_healthy(&self) {
        let anneal = self.anneal(&self.dir);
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

    /// Returns a runner for the operator's commands in `dir`, with the running members as its
    /// endpoints.
    pub fn anneal(&self, dir: &Path) -> Anneal {
        Anneal::against(&self.addresses().join(","), dir)
            .with_binary(&self.image.anneal)
            .with_variables(self.operator.clone())
    }

    pub(super) fn image(&self) -> &Image {
        &self.image
    }

    fn replace_by(&mut self, lost: &str, id: &str) {
        let host = self.boot(id);
        let old = std::mem::replace(self.host(lost), host);
        let anneal = self.anneal(&self.dir);
        anneal.ok(&["cluster", "replace", old.address(), "--within=2m"]);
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
        Host::boot(&self.image, &self.dir, id, &self.addresses())
    }
}

impl Deref for HostGroup {
    type Target = [Host];

    fn deref(&self) -> &[Host] {
        &self.hosts
    }
}

impl DerefMut for HostGroup {
    fn deref_mut(&mut self) -> &mut [Host] {
        &mut self.hosts
    }
}
