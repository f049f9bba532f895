//! Gives each run its credentials, for as long as the run needs them.
//!
//! A plan has its passed credentials from the request. Those of an apply are in the memory that the
//! voters share, and a member fetches them for its first call. For a run that passes none,
//! [`issued`] chooses the [`Tokens`].

mod issued;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_issuer::Phase;
use anneal_planner::{
    ConfigurationRequest, FileId, RunPhase, RunRecord, StoredStacks, SubmitError,
};
use anneal_proto::v1::{PassedCredentials, PassedVariable, state_edit};
use anneal_provider_core::sandbox::{Run, RunCredentials};
use anneal_provider_core::{Failure, FailureClass, Sandbox};
use prost::Message as _;

use super::home::{Home, Homes};
use super::lock;
use super::sharing::{SharedValues, SharingError, no_quorum};
use super::tokens::{self, Tokens};

/// The name of a run's only shared value.
const VALUE: &str = "credentials";
/// How long a run that has failed or was paused keeps its credentials. The client must see the
/// provider's error before a retry replaces it with one about the missing credentials.
const STOPPED_LIFETIME: Duration = Duration::from_secs(5);
/// How long a run keeps its credentials for a backend that does not take the state.
const PUBLISHING_LIFETIME: Duration = Duration::from_secs(10 * 60);
/// Shortest word of a passed file that is masked, in bytes. Shorter words are mostly keys.
const MIN_MASKED_WORD_BYTES: usize = 16;
/// The settings of SDKs that select a region or a profile. Their values are ordinary words.
const PUBLIC_VARIABLES: [&str; 6] = [
    "AWS_DEFAULT_REGION",
    "AWS_PROFILE",
    "AWS_REGION",
    "GOOGLE_REGION",
    "OS_CLOUD",
    "OS_REGION_NAME",
];

/// The runs of this member's cluster. All methods block.
pub struct Runs {
    stacks: Arc<dyn StoredStacks>,
    shared: Arc<dyn SharedValues>,
    host_directory: PathBuf,
    homes: Homes,
    tokens: Tokens,
    current: Mutex<BTreeMap<u64, Arc<Current>>>,
}

/// The run of a stack's current revision, or of its deletion by name.
struct Current {
    /// Identifies the parameters from which `record` was read.
    parameters: Option<FileId>,
    /// See [`StoredStacks::deletion_run`].
    deletion: Option<RunRecord>,
    record: RunRecord,
    /// Locked while the credentials are fetched, so that concurrent calls fetch them once.
    credentials: Mutex<Option<Arc<RunCredentials>>>,
    /// The last time at which the run was known to be working.
    worked_at: Mutex<Instant>,
    /// Since when the stack's actions have been waiting for tokens.
    waits_since: Mutex<Option<Instant>>,
}

impl Runs {
    pub(super) fn new(
        stacks: Arc<dyn StoredStacks>,
        shared: Arc<dyn SharedValues>,
        host: &Path,
    ) -> Self {
        let homes = Homes::new(host, stacks.cluster_id());
        Self {
            tokens: Tokens::new(Box::new(stacks.clone()), homes.clone()),
            homes,
            host_directory: host.to_owned(),
            stacks,
            shared,
            current: Mutex::default(),
        }
    }

    pub(crate) fn share(
        &self,
        run: &str,
        stack: (&str, &str),
        credentials: &PassedCredentials,
    ) -> Result<(), SubmitError> {
        let value = credentials.encode_to_vec().into();
        (self.shared.begin(run, stack, VALUE, value)).map_err(|_| no_quorum("credentials"))
    }

    /// Returns the sandbox for planning `request`. Its home directory ends with its last clone.
    pub(crate) fn for_plan(
        &self,
        request: &ConfigurationRequest<'_>,
    ) -> Result<Sandbox, SubmitError> {
        let (header, sandbox) = (request.header, request.sandbox);
        let mut run = (header.configuration.as_ref())
            .map_or_else(Run::default, |it| describe_commit(&it.commit, &it.branch));
        let stack = (&*header.namespace, &*header.name);
        let phase = crate::plan_phase::of(request);
        run.credentials = match request.credentials {
            Some(passed) => Some(Ok(self.temporary(
                &header.request_id,
                sandbox,
                stack,
                passed,
            )?)),
            None => {
                match self.plan_tokens(sandbox, stack, request.rules, phase, request.requested_by) {
                    // Such an edit fails only if it reads a backend, and must work during an outage.
                    Err(error) if only_edits_state(request) => {
                        Some(Err(transient(error.to_string())))
                    }
                    issued => issued?.map(Ok),
                }
            }
        };
        Ok(sandbox.with_run(run))
    }

    /// Like [`Self::for_plan`], for a single read.
    pub(crate) fn for_read(
        &self,
        sandbox: &Sandbox,
        stack: (&str, &str),
        passed: Option<&PassedCredentials>,
        requested_by: &str,
    ) -> Result<Sandbox, SubmitError> {
        let id = format!("{:032x}", rand::random::<u128>());
        let credentials = match passed {
            Some(passed) => Some(self.temporary(&id, sandbox, stack, passed)?),
            None => self.read_tokens(sandbox, stack, requested_by)?,
        };
        Ok(sandbox.with_run(Run {
            credentials: credentials.map(Ok),
            ..Run::default()
        }))
    }

    /// Installs credentials that end with their request.
    fn temporary(
        &self,
        id: &str,
        sandbox: &Sandbox,
        stack: (&str, &str),
        passed: &PassedCredentials,
    ) -> Result<Arc<RunCredentials>, SubmitError> {
        let user = sandbox.user();
        let user = user.map_err(|failure| SubmitError::Argument(failure.message))?;
        let home = self.homes.for_plan(&passed.files, user);
        let home = home.map_err(|error| SubmitError::Internal(no_home(&error)))?;
        Ok(install(id, passed, home, &self.homes.shown(stack)))
    }

    /// Returns the run for an action: that of the stack's current revision, with the credentials that
    /// it has passed or with `apply` tokens.
    pub fn for_change(&self, stack: u64) -> Run {
        self.run(stack, |current| {
            if !current.record.passed.is_empty() {
                return Some(self.credentials(stack, current));
            }
            self.action_tokens(stack, current)
        })
    }

    /// Like [`Self::for_change`], for an attempt to publish the state, with which any tokens end.
    pub fn for_backend(&self, stack: u64, phase: Phase) -> Run {
        self.run(stack, |current| {
            if !current.record.passed.is_empty() {
                return Some(self.credentials(stack, current));
            }
            self.backend_tokens(stack, phase, &current.record)
        })
    }

    /// Returns the run for a drift check, which has the cluster's credentials or none.
    pub fn for_check(&self, stack: u64) -> Run {
        if self.stacks.lacks_check_credentials(stack) {
            return unavailable(Failure::refused("not checked: no credentials"));
        }
        self.run(stack, |current| self.check_tokens(stack, &current.record))
    }

    /// Returns the run for evaluating the late inputs of a call. `phase` is that of the call's
    /// tokens. Without tokens, the values serve both actions and drift checks.
    pub(super) fn for_evaluation(&self, stack: u64, phase: Option<Phase>) -> Run {
        match phase {
            Some(Phase::Apply) => self.for_change(stack),
            Some(Phase::Check | Phase::Plan) => self.for_check(stack),
            None if self.stacks.run_phase(stack) == RunPhase::Finished => self.for_check(stack),
            None => self.for_change(stack),
        }
    }

    fn run(
        &self,
        stack: u64,
        credentials: impl FnOnce(&Current) -> Option<Result<Arc<RunCredentials>, Failure>>,
    ) -> Run {
        match self.current(stack) {
            Ok(current) => Run {
                credentials: credentials(&current),
                ..describe_commit(&current.record.commit, &current.record.branch)
            },
            Err(error) => unavailable(transient(error.to_string())),
        }
    }

    /// Returns whether `run` still needs its credentials, or `None` if `run` is not the stack's.
    pub fn needs_credentials(&self, run: &str, (namespace, name): (&str, &str)) -> Option<bool> {
        let stack = self.stacks.find(namespace, name)?;
        let current = self.current(stack).ok()?;
        (current.record.id == run).then(|| self.is_running(stack, &current))
    }

    /// Forgets the credentials of the runs that have ended, and removes their home directories.
    pub(super) fn sweep(&self) -> std::io::Result<()> {
        let known = lock(&self.current).clone();
        for (stack, current) in known {
            if self.stacks.parameters_digest(stack) != current.parameters
                || self.stacks.deletion_run(stack) != current.deletion
            {
                lock(&self.current).remove(&stack);
            } else if !current.record.id.is_empty()
                && !self.is_running(stack, &current)
                && let Ok(mut credentials) = current.credentials.try_lock()
            {
                credentials.take();
            }
        }
        self.sweep_tokens();
        let working = RefCell::new(Vec::new());
        let swept = self.homes.sweep(|stack, run| {
            if !tokens::is_home_of_actions(run) {
                let current = self.current(stack);
                return current.is_ok_and(|it| it.record.id == run && self.is_running(stack, &it));
            }
            // After a restart, the replica does not yet know whether a call is still running.
            if !self.stacks.has_caught_up() {
                return true;
            }
            let is_needed = self.needs_action_tokens(stack);
            if is_needed {
                working.borrow_mut().push(stack);
            }
            is_needed
        });
        for stack in working.into_inner() {
            self.adopt_tokens(stack);
        }
        swept
    }

    /// Forgets all credentials, and removes the homes that nothing else on this host uses.
    pub(super) fn close(&self) -> std::io::Result<()> {
        lock(&self.current).clear();
        self.tokens.forget_all();
        // A call may outlive this member, and its tokens are renewed again after a restart.
        (self.homes)
            .sweep(|stack, run| tokens::is_home_of_actions(run) && self.needs_action_tokens(stack))
    }

    fn is_running(&self, stack: u64, current: &Current) -> bool {
        let mut worked_at = lock(&current.worked_at);
        match self.stacks.run_phase(stack) {
            RunPhase::Working => {
                *worked_at = Instant::now();
                true
            }
            RunPhase::Publishing => worked_at.elapsed() < PUBLISHING_LIFETIME,
            RunPhase::Stopped => worked_at.elapsed() < STOPPED_LIFETIME,
            RunPhase::Finished => false,
        }
    }

    fn current(&self, stack: u64) -> Result<Arc<Current>, SubmitError> {
        let parameters = self.stacks.parameters_digest(stack);
        let deletion = self.stacks.deletion_run(stack);
        let known = lock(&self.current).get(&stack).cloned();
        if let Some(known) =
            known.filter(|it| it.parameters == parameters && it.deletion == deletion)
        {
            return Ok(known);
        }
        let mut record = RunRecord::load(&self.stacks.parameters(stack)?).unwrap_or_default();
        if let Some(deletion) = deletion.clone() {
            record.id = deletion.id;
            record.passed = deletion.passed;
        }
        let current = Arc::new(Current {
            parameters,
            deletion,
            record,
            credentials: Mutex::default(),
            worked_at: Mutex::new(Instant::now()),
            waits_since: Mutex::default(),
        });
        if parameters.is_some() {
            lock(&self.current).insert(stack, Arc::clone(&current));
        }
        Ok(current)
    }

    fn credentials(&self, stack: u64, current: &Current) -> Result<Arc<RunCredentials>, Failure> {
        let mut known = lock(&current.credentials);
        if let Some(credentials) = &*known {
            return Ok(Arc::clone(credentials));
        }
        let record = &current.record;
        let ended = || {
            let flag = anneal_proto::v1::PassedNames::default().missing_flag(&record.passed);
            let command = if current.deletion.is_some() {
                "destroy"
            } else {
                "apply"
            };
            Failure::refused(format!(
                "the run that passed the credentials has ended; to continue, {command} again with {}",
                flag.unwrap_or_default()
            ))
        };
        let passed = match self.shared.get(&record.id, VALUE) {
            Ok(Some(bytes)) => PassedCredentials::decode(bytes).map_err(|_| ended())?,
            Ok(None) | Err(SharingError::NotShared | SharingError::Lost) => return Err(ended()),
            Err(SharingError::Unavailable) => {
                let reason = "too few of the members that hold the run's credentials respond";
                return Err(transient(reason.to_owned()));
            }
        };
        let (namespace, name) = self.stacks.name(stack).ok_or_else(ended)?;
        let shown = self.homes.shown((&namespace, &name));
        let sandbox = self.stacks.sandbox(&namespace);
        let home =
            (self.homes).for_apply((stack, &record.id), &shown, &passed.files, sandbox.user()?);
        let home = home.map_err(|error| transient(no_home(&error)))?;
        // `shown` leads here now. If the stack returns to tokens, their home must be linked again.
        self.tokens.forget_actions(stack);
        Ok(Arc::clone(
            known.insert(install(&record.id, &passed, home, &shown)),
        ))
    }
}

/// Returns whether `request` edits the stored state without any provider.
fn only_edits_state(request: &ConfigurationRequest<'_>) -> bool {
    request
        .header
        .configuration
        .as_ref()
        .is_some_and(|settings| {
            let mut edits = settings.state_edits.iter();
            !settings.state_edits.is_empty()
                && !settings.pushes_state()
                && edits.all(|edit| edit.kind() != state_edit::Kind::Import)
        })
}

fn describe_commit(commit: &str, branch: &str) -> Run {
    let variables = [("ANNEAL_GIT_COMMIT", commit), ("ANNEAL_GIT_BRANCH", branch)].into_iter();
    let known = variables.filter(|(_, value)| !value.is_empty() && !value.contains('\0'));
    Run {
        commit_variables: known.map(|(name, it)| (name.into(), it.into())).collect(),
        credentials: None,
    }
}

fn install(id: &str, passed: &PassedCredentials, home: Home, shown: &Path) -> Arc<RunCredentials> {
    let variables = passed.variables.iter();
    let variables = variables.map(|it| (it.name.clone(), value_in(&home.path, it)));
    let names = passed.given_names();
    let files = passed.files.iter().filter(|it| it.origin.starts_with('/'));
    let origins = files.map(|it| (PathBuf::from(&it.origin), home.path.join(&it.path)));
    Arc::new(RunCredentials {
        id: id.to_owned(),
        variables: variables.collect(),
        masked: masked_texts(passed),
        is_passed: Box::new(move |name| names.matches(name)),
        home: home.path.clone(),
        shown_home: shown.to_owned(),
        origins: origins.collect(),
        issued: None,
        guard: Box::new(home),
    })
}

fn value_in(home: &Path, variable: &PassedVariable) -> String {
    if !variable.is_path {
        return variable.value.clone();
    }
    let locate = |path: &str| match path.strip_prefix("~/") {
        Some(inner) => home.join(inner).display().to_string(),
        None => path.to_owned(),
    };
    Vec::from_iter(variable.value.split(':').map(locate)).join(":")
}

/// Returns the values of the variables, and the files with their long words, any of which may be a
/// key.
fn masked_texts(passed: &PassedCredentials) -> Vec<String> {
    let is_public = |it: &PassedVariable| {
        it.is_path || it.value.parse::<bool>().is_ok() || PUBLIC_VARIABLES.contains(&&*it.name)
    };
    let variables = passed.variables.iter().filter(|it| !is_public(it));
    let mut texts = Vec::from_iter(variables.map(|it| it.value.clone()));
    for text in (passed.files.iter()).filter_map(|file| str::from_utf8(&file.data).ok()) {
        let words = text.split(|c: char| c.is_whitespace() || "\"',=".contains(c));
        let long = words.filter(|it| it.len() >= MIN_MASKED_WORD_BYTES && !it.ends_with(':'));
        texts.extend(long.chain([text]).map(str::to_owned));
    }
    texts.retain(|text| !text.is_empty());
    texts
}

fn unavailable(failure: Failure) -> Run {
    Run {
        credentials: Some(Err(failure)),
        ..Run::default()
    }
}

fn transient(message: String) -> Failure {
    Failure::nothing_done(FailureClass::Transient, message)
}

fn no_home(error: &std::io::Error) -> String {
    format!("cannot create the run's home directory: {error}")
}

#[cfg(test)]
mod tests {
    use anneal_proto::v1::PassedFile;

    use super::*;

    fn variable(name: &str, value: &str, is_path: bool) -> PassedVariable {
        PassedVariable {
            name: name.to_owned(),
            value: value.to_owned(),
            is_path,
        }
    }

    #[test]
    fn only_a_path_is_moved_into_the_home_directory() {
        let value = |is_path| value_in(Path::new("/run"), &variable("A", "~/a:/b:~/c", is_path));
        assert_eq!(value(true), "/run/a:/b:/run/c");
        assert_eq!(value(false), "~/a:/b:~/c");
    }

    #[test]
    fn key_inside_a_file_is_masked_but_no_region_or_switch() {
        let passed = PassedCredentials {
            names: None,
            variables: vec![
                variable("ARM_USE_OIDC", "true", false),
                variable("AWS_REGION", "eu-west-1", false),
                variable("AWS_SESSION_TOKEN", "hunter2", false),
            ],
            files: vec![PassedFile {
                data: "users:\n- token: \"0123456789abcdef\"\n".into(),
                ..PassedFile::default()
            }],
        };
        let secrets = anneal_mask::SecretSet::from_iter(&masked_texts(&passed));
        let masked = secrets.mask("true: eu-west-1 refused hunter2 and 0123456789abcdef");
        assert_eq!(masked, "true: eu-west-1 refused ****** and ******");
    }
}
