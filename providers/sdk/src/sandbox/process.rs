//! Starts programs as the Unix user that is configured for a namespace.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::os::unix::fs::fchown;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, fmt, io};

use rustix::fs::Mode;
use rustix::process::{setsid, umask};
use serde::{Deserialize, Serialize};

use super::cgroup::CgroupVisit;
use super::limits::{ProcessLimits, ProgramLimits};
use super::user::UnixUser;
use crate::os::set_no_new_privs;

/// The value of `PATH` for programs that do not inherit the member's environment.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The environment variables that a program inherits even if the rest of the member's environment
/// is withheld. Proxy variables are excluded, because their URLs may contain passwords.
const KEPT_VARIABLES: [&str; 3] = ["LANG", "LC_ALL", "TZ"];

/// The user and the environment with which a namespace's programs run.
///
/// This part of a [`Sandbox`](super::Sandbox) is passed to the helper process (a command guard or a
/// supervisor) that starts the program. The value contains secrets, so it may be sent through a
/// pipe but must not be stored.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcessSandbox {
    /// The user who runs the program. `None` for the member's own user.
    pub user: Option<UnixUser>,
    /// Whether the program starts with a minimal environment instead of inheriting the member's
    /// environment variables.
    pub clears_environment: bool,
    /// The namespace's secrets and the run's variables, by name.
    pub secrets: BTreeMap<String, String>,
}

impl ProcessSandbox {
    /// Sets the user, the environment and the default working directory of `command`. Call this
    /// method before adding other variables.
    ///
    /// The user is switched before `exec`, so variables such as `LD_PRELOAD` never affect a
    /// privileged process.
    pub fn configure(&self, command: &mut Command) {
        if self.clears_environment {
            let kept = KEPT_VARIABLES.map(|name| Some((name, env::var_os(name)?)));
            command.env_clear().env("PATH", DEFAULT_PATH);
            command.envs(kept.into_iter().flatten());
            command.envs(env::var_os("HOME").map(|home| ("HOME", home)));
        }
        if let Some(user) = &self.user {
            // `Command::uid` also clears the supplementary groups, so the program does not keep the
            // member's groups.
            command
                .uid(user.uid)
                .gid(user.gid)
                .current_dir(&user.home)
                .env("HOME", &user.home)
                .env("TMPDIR", user.temp_dir())
                .env("USER", &user.name)
                .env("LOGNAME", &user.name);
        }
        command.envs(&self.secrets);
    }

    /// Creates a pipe for a program's output. The pipe belongs to the program's user, who could
    /// otherwise not reopen it as `/dev/stdout`.
    pub fn output_pipe(&self) -> io::Result<(io::PipeReader, io::PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        if let Some(user) = &self.user {
            fchown(&writer, Some(user.uid), Some(user.gid))?;
        }
        Ok((reader, writer))
    }

    /// Restricts the programs that this thread starts: they get `no_new_privs`, a private umask and
    /// no controlling terminal. Does nothing if the namespace has no Unix user.
    ///
    /// The change is irreversible, so call this method only in a helper process (a command guard or
    /// a supervisor).
    pub fn restrict_children(&self) -> io::Result<()> {
        if self.user.is_some() {
            // Start a new session to detach from the controlling terminal. Ignore the error:
            // `setsid` fails for a process group leader, such as a supervisor that already has its
            // own session.
            let _ = setsid();
            umask(Mode::RWXG | Mode::RWXO);
            set_no_new_privs(true)?;
        }
        Ok(())
    }
}

/// A [`ProcessSandbox`] with the limits of the namespace's policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProgramSandbox {
    /// The user and the environment.
    #[serde(flatten)]
    pub process: ProcessSandbox,
    /// `None` if the namespace has no policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<ProcessLimits>,
}

impl ProgramSandbox {
    /// See [`ProcessLimits::enter`]. Does nothing if the namespace has no policy.
    pub fn enter_limits(&self) -> io::Result<(Option<ProgramLimits>, Option<CgroupVisit>)> {
        let Some(limits) = &self.limits else {
            return Ok((None, None));
        };
        let (limits, visit) = limits.enter(self.user.is_some())?;
        Ok((Some(limits), visit))
    }

    /// Calls `spawn` so that the process that it starts is in the namespace's cgroup, if any. That
    /// process must apply the limits that `spawn` receives.
    pub fn spawn_limited<T>(
        &self,
        spawn: impl FnOnce(Option<ProgramLimits>) -> io::Result<T>,
    ) -> io::Result<T> {
        let (limits, visit) = self.enter_limits()?;
        let spawned = spawn(limits);
        // The program may be running, so a failure to leave must not be reported as a failed start.
        let _ = visit.map(CgroupVisit::leave);
        spawned
    }
}

impl Deref for ProgramSandbox {
    type Target = ProcessSandbox;

    fn deref(&self) -> &ProcessSandbox {
        &self.process
    }
}

impl fmt::Debug for ProcessSandbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProcessSandbox")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
