//! Defines the sandbox: the Unix user, environment and secrets with which a namespace's provider
//! calls run.
//!
//! A provider gets the sandbox of the running call from [`Sandbox::current`]. The sandbox is a
//! task-local value, because `plan` and `validate` have no call context that could carry it. A new
//! task or thread does not inherit the sandbox, so pass a clone explicitly.
//!
//! This module knows nothing about how policies and secrets are stored.

mod cgroup;
mod limits;
mod path;
mod process;
mod run;
mod user;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs};

use anneal_mask::SecretSet;
use reqwest::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

pub use cgroup::CgroupVisit;
pub(crate) use limits::regain_cpus;
pub use limits::{ProcessLimits, ProgramLimits};
pub use path::PinnedPath;
pub use process::{ProcessSandbox, ProgramSandbox};
#[doc(hidden)]
pub use run::{IssuedCredentials, Run, RunCredentials};
pub use user::UnixUser;
pub use user::{as_member, is_switched};

/// The header that marks HTTP requests sent on behalf of a namespace with a policy.
///
/// Anneal's API can authenticate a local client by the Unix user that owns the client socket.
/// Anneal sends these requests itself, so a request to its own API would get the rights of the user
/// that runs Anneal. The header disables this form of authentication.
pub const SANDBOX_HEADER: &str = "anneal-sandbox";

/// Maximum size of a file that [`Sandbox::read_file`] loads for an isolated namespace. Such files
/// hold certificates or settings.
const FILE_MAX_BYTES: u64 = 4 << 20;

tokio::task_local! {
    static CURRENT: Sandbox;
}

/// The parts of a namespace's policy and secrets that define its [`Sandbox`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct SandboxSettings {
    /// The name of the namespace.
    pub namespace: String,
    /// Whether an administrator has set a policy for the namespace.
    pub has_policy: bool,
    /// The Unix user, as a name from `/etc/passwd` or as `UID[:GID]`.
    pub user: Option<String>,
    /// The Unix user of plans, in the same form. Has no effect without `user`.
    #[doc(hidden)]
    pub plan_user: Option<String>,
    /// Whether the policy forbids the use of the member's files and credentials.
    pub deny_host_access: bool,
    /// The secrets, by the name of their environment variable.
    pub secrets: BTreeMap<String, String>,
    /// A number that changes whenever `secrets` changes.
    pub secrets_version: Option<u64>,
    /// The host directory, which contains the user's home directory.
    pub host_dir: PathBuf,
    /// The limits of the namespace's programs. `None` if the namespace has no policy.
    #[doc(hidden)]
    pub limits: Option<ProcessLimits>,
}

/// The user and environment with which a sandboxed program ran. Not recorded for programs that ran
/// with the member's own user and environment.
///
/// The identity is stored with each object, because a later program that runs under another
/// identity may be unable to see the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunIdentity {
    /// The program ran as the member's own Unix user, but did not inherit the member's environment
    /// variables.
    CleanEnvironment,
    /// The calls run as another Unix user.
    User {
        /// The user id.
        uid: u32,
        /// The primary group id.
        gid: u32,
    },
}

/// The Unix user and the secrets of a namespace. Cheap to clone.
///
/// The default value is for namespaces without a policy and without secrets, whose calls run with
/// the member's own identity and environment.
#[derive(Clone, Default)]
pub struct Sandbox {
    shared: Option<Arc<Shared>>,
    run: Option<Arc<SharedRun>>,
    /// Whether the namespace's plan user takes the place of its user.
    is_plan_user: bool,
}

// Released programs may rely on these traits. A run's settings never change, so a panic cannot
// leave them half updated.
impl UnwindSafe for Sandbox {}
impl RefUnwindSafe for Sandbox {}

struct SharedRun {
    run: Run,
    /// The namespace's secrets that the run gets.
    secrets: BTreeMap<String, String>,
}

struct Shared {
    settings: SandboxSettings,
    /// Resolved on first use, because most calls neither run programs nor open files.
    user: OnceLock<Result<UnixUser, String>>,
    plan_user: OnceLock<Result<UnixUser, String>>,
}

impl Sandbox {
    /// Creates a sandbox. Performs no I/O.
    pub fn new(settings: SandboxSettings) -> Self {
        let shared = Shared {
            settings,
            user: OnceLock::new(),
            plan_user: OnceLock::new(),
        };
        Self {
            shared: Some(Arc::new(shared)),
            ..Self::default()
        }
    }

    /// Returns the sandbox for code that nobody has applied yet. Its Unix user is the namespace's
    /// plan user, if the policy names one.
    #[doc(hidden)]
    #[must_use]
    pub fn for_plans(&self) -> Self {
        Self {
            is_plan_user: self.has_plan_user(),
            ..self.clone()
        }
    }

    /// Reverses [`for_plans`](Self::for_plans). The result must run no code that a plan brings.
    #[doc(hidden)]
    #[must_use]
    pub fn for_applies(&self) -> Self {
        Self {
            is_plan_user: false,
            ..self.clone()
        }
    }

    /// Returns whether the policy gives plans their own Unix user.
    #[doc(hidden)]
    pub fn has_plan_user(&self) -> bool {
        self.has_user() && self.settings().is_some_and(|it| it.plan_user.is_some())
    }

    /// Returns whether [`user`](Self::user) is the namespace's plan user.
    #[doc(hidden)]
    pub fn is_plan_user(&self) -> bool {
        self.is_plan_user
    }

    /// Returns the sandbox of `run` in the same namespace.
    #[doc(hidden)]
    #[must_use]
    pub fn with_run(&self, run: Run) -> Self {
        let mut sandbox = Self {
            shared: self.shared.clone(),
            run: None,
            is_plan_user: self.is_plan_user,
        };
        if run.credentials.is_some() || !run.commit_variables.is_empty() {
            let mut secrets = sandbox.secrets().clone();
            secrets.retain(|name, _| match &run.credentials {
                None => true,
                Some(credentials) => credentials.as_ref().is_ok_and(|it| !(it.is_passed)(name)),
            });
            sandbox.run = Some(Arc::new(SharedRun { run, secrets }));
        }
        sandbox
    }

    /// Returns what the run adds to the namespace's sandbox, if anything.
    #[doc(hidden)]
    pub fn run(&self) -> Option<&Run> {
        self.run.as_ref().map(|shared| &shared.run)
    }

    /// Returns the run's passed or issued credentials, if they are available.
    #[doc(hidden)]
    pub fn run_credentials(&self) -> Option<&RunCredentials> {
        self.run()?.credentials.as_ref()?.as_deref().ok()
    }

    /// Returns the sandbox of the running provider call.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Makes this sandbox [current](Self::current) while `future` runs.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// Makes this sandbox [current](Self::current) while `work` runs on this thread.
    pub fn sync_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), work)
    }

    fn settings(&self) -> Option<&SandboxSettings> {
        self.shared.as_ref().map(|shared| &shared.settings)
    }

    /// Returns the name of the namespace. Returns `None` for the default sandbox, which is used by
    /// namespaces that have neither a policy nor secrets.
    pub fn namespace(&self) -> Option<&str> {
        self.settings().map(|it| it.namespace.as_str())
    }

    /// Returns whether the namespace has a policy.
    pub fn has_policy(&self) -> bool {
        self.settings().is_some_and(|it| it.has_policy)
    }

    /// Returns whether the policy names a Unix user.
    pub fn has_user(&self) -> bool {
        self.settings().is_some_and(|it| it.user.is_some())
    }

    /// Returns whether calls may open files with the member's own permissions. Always `false` if
    /// the namespace has its own Unix user.
    pub fn allows_host_access(&self) -> bool {
        !self.has_user() && self.settings().is_none_or(|it| !it.deny_host_access)
    }

    /// Returns `true` if the namespace's policy sets `host-access` to `deny`. Unlike
    /// `allows_host_access`, the result does not depend on whether the namespace has its own Unix
    /// user.
    pub fn is_confined(&self) -> bool {
        self.settings().is_some_and(|it| it.deny_host_access)
    }

    /// Returns whether provider calls see the environment variables and cloud credentials of this
    /// cluster member.
    ///
    /// Returns `false` if the namespace is denied access to the host. Also returns `false` if the
    /// namespace has both a policy and secrets, or if the run has passed credentials, because the
    /// calls use those instead.
    pub fn inherits_environment(&self) -> bool {
        self.allows_host_access()
            && (!self.has_policy() || self.secrets().is_empty())
            && self.run().is_none_or(|run| run.credentials.is_none())
    }

    /// Returns the namespace's secrets, by the name of their environment variable.
    pub fn secrets(&self) -> &BTreeMap<String, String> {
        static EMPTY: BTreeMap<String, String> = BTreeMap::new();
        match &self.run {
            Some(run) => &run.secrets,
            None => self.settings().map_or(&EMPTY, |it| &it.secrets),
        }
    }

    /// Returns the variables that programs get in addition to any that they inherit.
    ///
    /// # Errors
    ///
    /// Returns an error if the run's credentials are not available.
    #[doc(hidden)]
    pub fn variables(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut variables = self.secrets().clone();
        if let Some(run) = self.run() {
            if let Some(credentials) = run.credentials.clone().transpose()? {
                credentials.extend(&mut variables, self.allows_host_access());
            }
            variables.extend(run.commit_variables.clone());
        }
        Ok(variables)
    }

    /// Returns the version of the namespace's secrets.
    #[doc(hidden)]
    pub fn secrets_version(&self) -> Option<u64> {
        self.settings()?.secrets_version
    }

    /// Returns the namespace's Unix user, and creates the user's home directory if necessary.
    ///
    /// # Errors
    ///
    /// Returns an error if the user is unknown or privileged, or if the member cannot switch users.
    pub fn user(&self) -> Result<Option<&UnixUser>, Failure> {
        let Some(shared) = self.shared.as_deref() else {
            return Ok(None);
        };
        let settings = &shared.settings;
        let Some(name) = &settings.user else {
            return Ok(None);
        };
        let prepare = || UnixUser::prepare(name, &settings.host_dir);
        let user = shared.user.get_or_init(prepare).as_ref();
        let user = user.map_err(|reason| self.for_applies().cannot_switch(reason))?;
        let (true, Some(name)) = (self.is_plan_user, &settings.plan_user) else {
            return Ok(Some(user));
        };
        let prepare = || user.prepare_plan_user(name, &settings.host_dir);
        match shared.plan_user.get_or_init(prepare) {
            Ok(user) => Ok(Some(user)),
            Err(reason) => Err(self.cannot_switch(reason)),
        }
    }

    /// Returns the user and the kind of environment with which the namespace's programs run.
    /// Returns `None` if they run with the member's own user and environment.
    ///
    /// A failure to resolve the namespace's user is ignored here, because no program can start with
    /// that user anyway.
    #[doc(hidden)]
    pub fn identity(&self) -> Option<RunIdentity> {
        match self.user() {
            Ok(Some(&UnixUser { uid, gid, .. })) => Some(RunIdentity::User { uid, gid }),
            _ => (!self.inherits_environment()).then_some(RunIdentity::CleanEnvironment),
        }
    }

    fn cannot_switch(&self, reason: &dyn fmt::Display) -> Failure {
        let settings = self.settings();
        let (role, user) = if self.is_plan_user {
            ("plan user", settings.and_then(|it| it.plan_user.as_deref()))
        } else {
            ("user", settings.and_then(|it| it.user.as_deref()))
        };
        Failure::refused(format!(
            "cannot run as the {role} {} of namespace {}: {reason}",
            user.unwrap_or_default(),
            self.namespace().unwrap_or_default()
        ))
    }

    /// Returns the user and the environment for the namespace's programs.
    pub fn process(&self) -> Result<ProcessSandbox, Failure> {
        Ok(ProcessSandbox {
            user: self.user()?.cloned(),
            clears_environment: !self.inherits_environment(),
            secrets: self.variables()?,
        })
    }

    /// Returns the policy's limit on memory, in bytes.
    #[doc(hidden)]
    pub fn memory_limit(&self) -> Option<u64> {
        self.settings()?.limits.as_ref()?.memory_bytes
    }

    /// Returns all settings for the namespace's programs, including their limits.
    #[doc(hidden)]
    pub fn program(&self) -> Result<ProgramSandbox, Failure> {
        Ok(ProgramSandbox {
            process: self.process()?,
            limits: self.settings().and_then(|settings| settings.limits.clone()),
        })
    }

    /// Runs `work` on this thread with the file permissions of the namespace's user, if any.
    ///
    /// `work` must not start threads, tasks or programs, which would inherit the credentials.
    ///
    /// Switching users does not block `/proc/self`, which exposes all open files of this process.
    /// Always use [`open_file`](Self::open_file) for a path that comes from a stack.
    pub fn as_user<T>(&self, work: impl FnOnce() -> T) -> Result<T, Failure> {
        match self.user()? {
            Some(user) => user.run(work).map_err(|error| self.cannot_switch(&error)),
            None => Ok(work()),
        }
    }

    /// Opens a file or directory for reading, with the permissions of the namespace's user. Fails if
    /// the namespace has neither a user nor host access.
    pub fn open_file(&self, path: &Path) -> io::Result<fs::File> {
        if self.allows_host_access() {
            return fs::File::open(path);
        }
        let denied = |message: String| io::Error::new(io::ErrorKind::PermissionDenied, message);
        // A file that is missing in the run's home is missing, not forbidden: a backend looks for
        // optional files there, such as `~/.aws/config`.
        let is_in_home = |it: &RunCredentials| {
            let existing = path.ancestors().find_map(|part| part.canonicalize().ok());
            existing.is_some_and(|existing| existing.starts_with(&it.home))
        };
        match self.user().map_err(|failure| denied(failure.message))? {
            // Without a user, the run's programs can open all of the member's files anyway.
            None if self.run_credentials().is_some_and(is_in_home) => {
                fs::File::open(path.canonicalize()?)
            }
            Some(user) => user.run(|| path::open_for_reading(&user.home.join(path)))?,
            None => Err(denied(format!(
                "namespace {0} forbids reading a member's files (rule host-access): a cluster \
                 administrator can run `anneal namespace set {0} --user UID`",
                self.namespace().unwrap_or_default()
            ))),
        }
    }

    /// Reads a file whose path comes from a stack, with the permissions described at
    /// [`open_file`](Self::open_file).
    ///
    /// For an isolated namespace (no host access), the file size is limited to `FILE_MAX_BYTES`.
    pub fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        if self.allows_host_access() {
            return fs::read(path);
        }
        let mut content = Vec::new();
        let mut file = self.open_file(path)?.take(FILE_MAX_BYTES + 1);
        file.read_to_end(&mut content)?;
        match file.limit() {
            0 => Err(io::ErrorKind::FileTooLarge.into()),
            _ => Ok(content),
        }
    }

    /// Adds [`SANDBOX_HEADER`] to an outgoing HTTP request if the namespace has a policy. Call this
    /// method after all other headers are set.
    ///
    /// Without the header, a request to Anneal's own API could be authenticated as the Unix user
    /// that runs Anneal.
    pub fn mark_request(&self, headers: &mut HeaderMap) {
        if !self.has_policy() {
            return;
        }
        // Remove headers that could be used to bypass `SANDBOX_HEADER`. `Connection` can make the
        // HTTP client drop that header. A false `Transfer-Encoding` or `Content-Length` can make
        // the server read the body as a second, unmarked request.
        headers.remove(CONNECTION);
        headers.remove(TRANSFER_ENCODING);
        if headers
            .remove(CONTENT_LENGTH)
            .is_some_and(|length| length == "0")
        {
            // `Content-Length: 0` is safe to keep: the HTTP client then sends no body, so no
            // request can be smuggled. Without the header, the client computes the length itself.
            headers.insert(CONTENT_LENGTH, 0.into());
        }
        headers.insert(SANDBOX_HEADER, HeaderValue::from_static("1"));
    }

    /// Returns `text` with the namespace's secrets masked.
    pub fn mask(&self, text: &str) -> String {
        self.secret_set().mask(text)
    }

    /// Returns the namespace's secrets and the run's credentials, for searching several texts.
    #[doc(hidden)]
    pub fn secret_set(&self) -> SecretSet {
        let passed = self.run_credentials().into_iter().flat_map(|it| &it.masked);
        self.secrets().values().chain(passed).collect()
    }
}

impl fmt::Debug for Sandbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sandbox").field(&self.namespace()).finish()
    }
}
