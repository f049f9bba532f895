//! A cluster of member processes in one temporary directory.

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    Anneal, Build, Credentials, Entrance, Launch, MemberProcess, Network, PATIENCE, SmallDisk,
    Variables, eventually, free_port,
};

/// What is waited for until a cluster is there.
pub(crate) const ALL_VOTE: &str = "all members vote";

/// Members of one cluster. Dropping it kills them and removes their directories.
#[derive(Debug)]
pub struct Cluster {
    /// The processes, in the order of their start; the first founded the cluster.
    pub members: Vec<MemberProcess>,
    /// The build that further members are started with.
    pub build: Build,
    /// A disk of its own that one of them is on. Dropped after the members, and before the directory.
    pub disk: Option<SmallDisk>,
    dir: TempDir,
    /// Directories that were lost so far.
    lost: usize,
    /// By which the members know an OpenStack cloud.
    openstack: Variables,
    /// None: loopback is enough, or a network that everybody trusts.
    credentials: Option<Credentials>,
    /// Dropped after the members.
    network: Option<Network>,
}

impl Cluster {
    /// Starts `size` members and waits until all of them vote.
    pub fn start(size: usize, flags: &[&str]) -> Self {
        Self::start_with(Variables::new(), size, flags)
    }

    /// The same with variables by which the members know an OpenStack cloud.
    pub fn start_with(openstack: Variables, size: usize, flags: &[&str]) -> Self {
        Self::start_as(Build::todays(), None, false, openstack, size, flags)
    }

    /// The same with certificates, and an encryption key.
    pub fn start_secure(variables: Variables, size: usize, flags: &[&str]) -> Self {
        Self::start_as(Build::todays(), None, true, variables, size, flags)
    }

    /// The same of any build, and on a network whose members can be cut off from each other. `is_secure`: with certificates and
    /// an encryption key.
    pub fn start_as(
        build: Build,
        network: Option<Network>,
        is_secure: bool,
        openstack: Variables,
        size: usize,
        flags: &[&str],
    ) -> Self {
        let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        let hosts = match &network {
            Some(network) => network.addresses(),
            None => vec!["127.0.0.1".to_owned()],
        };
        let credentials = || Credentials::make(&dir.path().join("credentials"), hosts);
        let mut cluster = Self {
            credentials: is_secure.then(credentials),
            members: Vec::new(),
            build,
            disk: None,
            dir,
            lost: 0,
            openstack,
            network,
        };
        for _ in 0..size {
            cluster.add(flags);
        }
        cluster.wait_for_voters(size);
        cluster
    }

    /// Starts one more member, which joins those that are there.
    pub fn add(&mut self, flags: &[&str]) -> &mut MemberProcess {
        self.add_with(&[], flags)
    }

    /// The same with variables of its own.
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
        let member = MemberProcess::start_as(self.build.clone(), launch, "");
        self.members.push(member);
        if self.members.len() == 1 {
            self.wait_for_voters(1);
        }
        self.members.last_mut().expect("one was just added")
    }

    /// A member that was removed from the cluster loses its directory, and starts at its address as a new one.
    pub fn start_anew(&mut self, position: usize) {
        self.lost += 1;
        let data_dir = self.dir.path().join(format!("anew-{}", self.lost));
        let others = self.members.iter().enumerate();
        let join = others
            .filter(|(n, _)| *n != position)
            .map(|(_, member)| member.address().to_owned())
            .collect();
        self.members[position].start_anew(data_dir, join);
    }

    /// Kills a member that is no part of the cluster any more, and removes its directory.
    pub fn discard(&mut self, position: usize) {
        self.members.remove(position).discard();
    }

    /// A directory that lives as long as the cluster, for templates and objects.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The network of its own that it is on, if it is.
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Every member's address, comma-separated.
    pub fn endpoints(&self) -> String {
        self.members
            .iter()
            .map(MemberProcess::address)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The command line against every member.
    pub fn anneal(&self) -> Anneal {
        let shown = self.credentials.as_ref().map(Credentials::variables);
        Anneal::against(&self.endpoints(), self.dir()).showing(shown.unwrap_or_default())
    }

    /// How clients get in.
    pub fn entrance(&self) -> Entrance {
        Entrance::new(self.endpoints(), self.credentials.as_ref())
    }

    /// What its members show, if they show anything.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// The members as they are listed.
    pub fn listing(&self) -> Result<Vec<Value>, String> {
        match self.anneal().json(&["cluster", "members"])? {
            Value::Array(members) => Ok(members),
            other => Err(format!("not a listing: {other}")),
        }
    }

    /// Waits until exactly `count` members vote, one of them leading.
    pub fn wait_for_voters(&self, count: usize) {
        eventually(ALL_VOTE, PATIENCE, || {
            let roles: Vec<_> = self
                .listing()?
                .iter()
                .map(|m| m["role"].as_str().unwrap_or("").to_owned())
                .collect();
            let voting = roles
                .iter()
                .filter(|role| *role == "voter" || *role == "leader")
                .count();
            let led = roles.iter().filter(|role| *role == "leader").count() == 1;
            if voting == count && led {
                Ok(())
            } else {
                Err(format!("{roles:?}"))
            }
        });
    }

    /// Position in `members` of the one that leads.
    pub fn leader(&self) -> usize {
        eventually("a leader is known", PATIENCE, || {
            let listing = self.listing()?;
            let leader = listing
                .iter()
                .find(|m| m["role"] == "leader")
                .ok_or_else(|| format!("{listing:?}"))?;
            let address = leader["address"].as_str().unwrap_or_default();
            self.members
                .iter()
                .position(|m| m.address() == address)
                .ok_or_else(|| format!("unknown {address}"))
        })
    }
}
