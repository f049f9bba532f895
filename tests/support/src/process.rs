//! Runs a cluster member as a process that can be restarted with the same settings.

use std::{
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Daemon, binary, free_address};

const LOG_VARIABLE: &str = "ANNEAL_LOG";

/// Default log filter, used if `ANNEAL_LOG` is not set. It enables two debug targets whose output
/// the benchmarks parse.
const DEFAULT_LOG_FILTER: &str =
    "info,openraft=error,h2=warn,tower=warn,anneal_node::pace=debug,anneal::memory=debug";

/// Names and values of environment variables.
pub type Variables = Vec<(String, String)>;

/// Settings for `anneal serve`.
#[derive(Clone, Debug)]
pub struct Launch {
    /// Data directory. The member's log file has the same path, with the extension `.log`.
    pub data_dir: PathBuf,
    /// `HOST:PORT` to listen on.
    pub listen: String,
    /// Addresses of members to join. If empty, the member bootstraps a new cluster.
    pub join: Vec<String>,
    /// Additional flags.
    pub flags: Vec<String>,
    /// A command that execs the member, such as `ip netns exec NAME` or `prlimit`.
    pub wrapper: Vec<String>,
    /// Additional environment variables. The member does not inherit the caller's `OS_*` variables,
    /// because they may point to a real cloud.
    pub variables: Variables,
}

impl Launch {
    /// Returns the settings of a single-member cluster on a free loopback port.
    pub fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            listen: free_address(),
            join: Vec::new(),
            flags: Vec::new(),
            wrapper: Vec::new(),
            variables: Variables::new(),
        }
    }

    /// Appends flags.
    #[must_use]
    pub fn with_flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    fn command(&self, build: &Build) -> Command {
        let mut command = match self.wrapper.split_first() {
            Some((program, arguments)) => {
                let mut command = Command::new(program);
                command.args(arguments).arg(&build.binary);
                command
            }
            None => Command::new(&build.binary),
        };
        command
            .args(["serve", "--listen", &self.listen, "--data-dir"])
            .arg(&self.data_dir);
        for address in &self.join {
            command.args(["--join", address]);
        }
        command.args(&self.flags).args(&build.flags);
        if std::env::var_os(LOG_VARIABLE).is_none() {
            command.env(LOG_VARIABLE, DEFAULT_LOG_FILTER);
        }
        for (name, _) in openstack_variables() {
            command.env_remove(name);
        }
        // The default would slow down every test that stops a member during a call. Unlike a flag,
        // the variable leaves a test free to pass its own value.
        command.env("ANNEAL_DRAIN_TIMEOUT", "10s");
        command.envs(self.variables.iter().cloned());
        command
    }
}

/// A version of the `anneal` binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// Path of the binary.
    pub binary: PathBuf,
    /// Flags for `anneal serve` that are specific to this version.
    pub flags: Vec<String>,
}

impl Build {
    /// Returns the build of the current source tree.
    pub fn current() -> Self {
        Self {
            binary: binary().to_owned(),
            flags: Vec::new(),
        }
    }
}

/// A running member. Dereferences to its [`Daemon`] for signals, logs and statistics.
#[derive(Debug)]
pub struct MemberProcess {
    launch: Launch,
    build: Build,
    daemon: Daemon,
}

impl MemberProcess {
    /// Starts a member of the current build.
    pub fn start(launch: Launch) -> Self {
        Self::start_with_failpoints(launch, "")
    }

    /// Starts a member of the current build with failpoints enabled. `failpoints` has the form
    /// `NAME=ACTION;…`.
    pub fn start_with_failpoints(launch: Launch, failpoints: &str) -> Self {
        Self::start_with_build(Build::current(), launch, failpoints)
    }

    /// Starts a member of the given build.
    pub fn start_with_build(build: Build, launch: Launch, failpoints: &str) -> Self {
        let mut command = launch.command(&build);
        command.env("FAILPOINTS", failpoints);
        Self {
            daemon: Daemon::spawn(&command, &launch.data_dir.with_extension("log")),
            launch,
            build,
        }
    }

    /// Returns the member's listen address as `HOST:PORT`.
    pub fn address(&self) -> &str {
        &self.launch.listen
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> &Path {
        &self.launch.data_dir
    }

    /// Returns the build that the member runs.
    pub fn build(&self) -> &Build {
        &self.build
    }

    /// Restarts the member with the same data directory, killing it first if it is still running.
    pub fn restart(&mut self) {
        self.restart_with_failpoints("");
    }

    /// Restarts the member with failpoints.
    pub fn restart_with_failpoints(&mut self, failpoints: &str) {
        self.kill();
        *self = Self::start_with_build(self.build.clone(), self.launch.clone(), failpoints);
    }

    /// Restarts the member with another build.
    pub fn restart_with_build(&mut self, build: Build) {
        self.build = build;
        self.restart();
    }

    /// Kills the member, removes its directory, and starts a new member at the same address.
    pub fn restart_with_data_dir(&mut self, data_dir: PathBuf, join: Vec<String>) {
        self.kill_and_remove_data_dir();
        self.launch.data_dir = data_dir;
        self.launch.join = join;
        self.restart();
    }

    /// Kills the member and removes its directory.
    pub fn discard(mut self) {
        self.kill_and_remove_data_dir();
    }

    fn kill_and_remove_data_dir(&mut self) {
        self.kill();
        std::fs::remove_dir_all(&self.launch.data_dir).expect("the directory can be removed");
    }
}

impl Deref for MemberProcess {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.daemon
    }
}

impl DerefMut for MemberProcess {
    fn deref_mut(&mut self) -> &mut Daemon {
        &mut self.daemon
    }
}

/// Returns the `OS_*` variables of this process.
pub fn openstack_variables() -> Variables {
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.into_string().ok()?);
        name.starts_with("OS_").then_some((name, value))
    });
    variables.collect()
}
