//! A test cluster of member processes that share a temporary directory.

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    Anneal, Build, ClusterConnector, Credentials, Launch, MemberProcess, Network, SmallDisk,
    TEST_TIMEOUT, Variables, eventually, free_port,
};

/// Text in the panic message when a new cluster's members do not all become voters in time. The
/// chaos harness looks for this text to distinguish that timeout from other panics.
pub const ALL_VOTE: &str = "all members vote";

/// A running test cluster. Dropping the cluster kills its members and removes their directories.
#[derive(Debug)]
pub struct Cluster {
    /// Member processes in start order. The first member bootstrapped the cluster.
    pub members: Vec<MemberProcess>,
    /// Build used to start additional members.
    pub build: Build,
    /// A small tmpfs that holds a member's data directory, for tests that fill the disk. Field
    /// order matters: this field must be dropped after `members` and before `dir`.
    pub disk: Option<SmallDisk>,
    dir: TempDir,
    /// Number of times that a member was given a fresh data directory. Used to give each new
    /// directory a unique name.
    abandoned_dirs: usize,
    /// OpenStack environment variables passed to every member.
    openstack: Variables,
    /// TLS certificates and encryption key. `None` if the cluster runs on loopback or a trusted
    /// network.
    credentials: Option<Credentials>,
    /// Must be dropped after `members`.
    network: Option<Network>,
}

impl Cluster {
    /// Starts `size` members and waits until all of them are voters.
    pub fn start(size: usize, flags: &[&str]) -> Self {
        Self::start_with(Variables::new(), size, flags)
    }

    /// Like [`Self::start`], but passes OpenStack environment variables to the members.
    pub fn start_with(openstack: Variables, size: usize, flags: &[&str]) -> Self {
        Self::start_as(Build::current(), None, false, openstack, size, flags)
    }

    /// Like [`Self::start_with`], but enables TLS and an encryption key.
    pub fn start_secure(variables: Variables, size: usize, flags: &[&str]) -> Self {
        Self::start_as(Build::current(), None, true, variables, size, flags)
    }

    /// Starts a cluster from any build, optionally on a network that can be partitioned.
    /// `is_secure` enables TLS and an encryption key.
    pub fn start_as(
        build: Build,
        network: Option<Network>,
        is_secure: bool,
        openstack: Variables,
        size: usize,
        flags: &[&str],
    ) -> Self {
        let dir =
            TempDir::with_prefix("anneal-test-").expect("failed to create a temporary directory");
        let hosts = match &network {
            Some(network) => network.addresses(),
            None => vec!["127.0.0.1".to_owned()],
        };
        let credentials = || Credentials::generate(&dir.path().join("credentials"), hosts);
        let mut cluster = Self {
            credentials: is_secure.then(credentials),
            members: Vec::new(),
            build,
            disk: None,
            dir,
            abandoned_dirs: 0,
            openstack,
            network,
        };
        for _ in 0..size {
            cluster.add(flags);
        }
        cluster.wait_for_voters(size);
        cluster
    }

    /// Starts an additional member that joins the cluster.
    pub fn add(&mut self, flags: &[&str]) -> &mut MemberProcess {
        self.add_with(&[], flags)
    }

    /// Like [`Self::add`], but sets additional environment variables for the new member.
    pub fn add_with(
        &mut self,
        variables: &[(String, String)],
        flags: &[&str],
    ) -> &mut MemberProcess {
        let position = self.members.len();
        let mut flags: Vec<String> = flags.iter().map(|&flag| flag.to_owned()).collect();
        match &self.credentials {
            Some(credentials) => flags.extend(credentials.flags()),
            None if self.network.is_some() => flags.push("--insecure".to_owned()),
            None => {}
        }
        let host = match &self.network {
            None => "127.0.0.1".to_owned(),
            Some(network) => network.address(position),
        };
        let launch = Launch {
            data_dir: self.dir.path().join(format!("member-{position}")),
            listen: format!("{host}:{}", free_port()),
            join: self
                .members
                .iter()
                .map(|m| m.address().to_owned())
                .collect(),
            flags,
            wrapper: self.network.as_ref().map_or_else(Vec::new, |network| {
                let namespace = network.namespace(position);
                ["ip", "netns", "exec", &namespace]
                    .map(str::to_owned)
                    .into()
            }),
            variables: [&self.openstack, variables].concat(),
        };
        let member = MemberProcess::start_with_build(self.build.clone(), launch, "");
        self.members.push(member);
        if self.members.len() == 1 {
            self.wait_for_voters(1);
        }
        self.members.last_mut().expect("a member was just added")
    }

    /// Restarts a removed member with an empty data directory, so that it joins as a new member at
    /// the same address.
    pub fn restart_as_new_member(&mut self, position: usize) {
        self.abandoned_dirs += 1;
        let data_dir = self
            .dir
            .path()
            .join(format!("replacement-{}", self.abandoned_dirs));
        let others = self.members.iter().enumerate();
        let join = others
            .filter(|(n, _)| *n != position)
            .map(|(_, member)| member.address().to_owned())
            .collect();
        self.members[position].restart_with_data_dir(data_dir, join);
    }

    /// Kills a member that has left the cluster and deletes its data directory.
    pub fn discard(&mut self, position: usize) {
        self.members.remove(position).discard();
    }

    /// Returns a directory for templates and objects that lives as long as the cluster.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the cluster's isolated network, if any.
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Returns the comma-separated addresses of all members.
    pub fn endpoints(&self) -> String {
        self.members
            .iter()
            .map(MemberProcess::address)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns a CLI runner that uses all members as endpoints.
    pub fn anneal(&self) -> Anneal {
        let tls_variables = self.credentials.as_ref().map(Credentials::variables);
        Anneal::against(&self.endpoints(), self.dir())
            .with_variables(tls_variables.unwrap_or_default())
    }

    /// Returns the connection settings for clients.
    pub fn connector(&self) -> ClusterConnector {
        ClusterConnector::new(self.endpoints(), self.credentials.as_ref())
    }

    /// Returns the cluster's credentials, if the cluster is secure.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// Returns the members reported by `anneal cluster members`.
    pub fn list_members(&self) -> Result<Vec<Value>, String> {
        match self.anneal().json(&["cluster", "members"])? {
            Value::Array(members) => Ok(members),
            other => Err(format!(
                "`cluster members` did not return a JSON array: {other}"
            )),
        }
    }

    /// Waits until the cluster has exactly `count` voters, one of which is the leader.
    pub fn wait_for_voters(&self, count: usize) {
        eventually(ALL_VOTE, TEST_TIMEOUT, || {
            let roles: Vec<_> = self
                .list_members()?
                .iter()
                .map(|m| m["role"].as_str().unwrap_or("").to_owned())
                .collect();
            let voting = roles
                .iter()
                .filter(|role| *role == "voter" || *role == "leader")
                .count();
            let has_leader = roles.iter().filter(|role| *role == "leader").count() == 1;
            if voting == count && has_leader {
                Ok(())
            } else {
                Err(format!("{roles:?}"))
            }
        });
    }

    /// Waits for a leader and returns its index in `members`.
    pub fn leader(&self) -> usize {
        eventually("a leader is known", TEST_TIMEOUT, || {
            let listing = self.list_members()?;
            let leader = listing
                .iter()
                .find(|m| m["role"] == "leader")
                .ok_or_else(|| format!("{listing:?}"))?;
            let address = leader["address"].as_str().unwrap_or_default();
            self.members
                .iter()
                .position(|m| m.address() == address)
                .ok_or_else(|| {
                    format!("the leader address {address} does not belong to a known member")
                })
        })
    }
}
