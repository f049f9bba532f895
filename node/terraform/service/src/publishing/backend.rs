//! Reads the backend of a publishing stack before any object changes.
//!
//! A Terraform run that has written to the backend, or that holds the lock, may have objects that
//! the stack does not know. Applying would then duplicate or delete those objects.

use std::time::{Duration, Instant};

use anneal_planner::publication::{Destination, PublicationRecord, is_own_lock};
use anneal_planner::{ConfigurationRequest, Purpose};
use anneal_proto::stored::v1::Publication;
use anneal_provider_core::activity;
use anneal_tf_backend::{
    Backend, Connection, Environment, Error, LockHolder, State, block_on, unless_cancelled,
};
use anneal_tf_plan::ResourceChange;
use anneal_tf_syntax::Diagnostic;

use super::{OPT_OUT, declined_warning, objects};
use crate::remote_state::{HTTP_TYPE, fingerprint, imported_state};

/// Number of further reads before a write or a lock counts as someone else's. This member's copy of
/// the publication record may lag behind the leader's, and an `http` lock need not name its holder.
const REREADS: u32 = 2;
const REREAD_DELAY: Duration = Duration::from_millis(250);
/// Interval at which an apply with `-lock-timeout` looks at the lock again.
const LOCK_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the lock. The wait occupies a thread, even if the client has gone.
const MAX_LOCK_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const READING: &str = "reading the state in the backend";

/// The result of reading the backend.
struct Found {
    /// Someone else's lock. Only an apply looks for one.
    holder: Option<LockHolder>,
    state: Option<State>,
    may_overwrite: bool,
}

pub(super) struct Check<'a> {
    request: &'a ConfigurationRequest<'a>,
    destination: &'a Destination,
}

impl<'a> Check<'a> {
    pub(super) fn new(request: &'a ConfigurationRequest<'a>, destination: &'a Destination) -> Self {
        Self {
            request,
            destination,
        }
    }

    /// Checks the backend of a stack that already publishes there.
    pub(super) fn continued(&self) -> Result<(), Diagnostic> {
        let found = self.read(true)?;
        if !found.may_overwrite {
            if let Some(record) = &self.request.publication {
                record.request_attempt();
            }
            return Err(self.foreign_write(found.state.as_ref()));
        }
        if let Some(record) = &self.request.publication {
            record.request_retry(matches!(self.request.purpose, Purpose::Apply { .. }));
        }
        Ok(())
    }

    /// Returns a warning unless the backend is empty, or holds the state that the new stack imports.
    /// Fails if the backend cannot be read, because the stack would keep the answer after an outage
    /// or a login problem has ended. Only settings that Anneal cannot use are a lasting answer.
    pub(super) fn obstacle(&self) -> Result<Option<Diagnostic>, Diagnostic> {
        let name = &self.destination.name;
        let _operation = activity::begin(READING);
        let settings = self.request.header.configuration.as_ref();
        // An edit of the state has no flag with which to opt out.
        let can_opt_out = settings.is_none_or(|it| it.state_edits.is_empty());
        let found = match self.connect_and_read() {
            Ok(found) => found,
            Err(error @ Error::Unavailable(_)) => return Err(self.unreadable(&error)),
            Err(error @ (Error::Credentials(_) | Error::Denied(_) | Error::Request(_)))
                if can_opt_out =>
            {
                return Err(self.unreadable(&error));
            }
            Err(error) => {
                let reason = format!("cannot read {name}: {error}");
                return Ok(Some(declined_warning(&reason, &self.advice(&error))));
            }
        };
        let Some(state) = found.state.filter(|state| !state.is_empty()) else {
            return Ok(None);
        };
        let imported = imported_state(self.request);
        if imported.is_some() && imported == fingerprint(&state) {
            return Ok(None);
        }
        let reason = format!("{name} holds another state");
        Ok(Some(declined_warning(&reason, "")))
    }

    /// Checks the backend of a stack that starts or resumes publishing. Returns the state that will
    /// be overwritten, unless the stack has written that state itself.
    pub(super) fn started(
        &self,
        changes: &[ResourceChange],
        resumes: bool,
    ) -> Result<Option<State>, Diagnostic> {
        let found = self.read(false)?;
        let Some(state) = found.state.filter(|_| !found.may_overwrite) else {
            return Ok(None);
        };
        match imported_state(self.request) {
            Some(imported) if fingerprint(&state).as_ref() == Some(&imported) => {
                return Ok(Some(state));
            }
            Some(_) if !resumes => return Err(self.foreign_write(Some(&state))),
            _ => {}
        }
        // An incremental plan lacks some objects. If that plan fails here, a full plan follows.
        let lost = objects::only_in_state(self.request, changes, &state.bytes);
        // The parser's message could quote a secret.
        let malformed = || self.unreadable(&Error::State("the state is malformed".to_owned()));
        let lost = lost.ok_or_else(malformed)?;
        if lost.is_empty() {
            return Ok(Some(state));
        }
        let reason = format!(
            "serial {} has objects that are not in the stack, or have another id there: {}",
            state.serial,
            objects::list(&lost)
        );
        Err(self.refusal(&reason).with_detail(format!(
            "Publishing would erase the only record of these objects. Add an `import` block for \
             each object that the stack should manage, or remove the object with Terraform's \
             `state rm ADDRESS`. Then repeat this command.\n{}",
            self.keep_terraform(&state)
        )))
    }

    /// Reads the backend, and fails if someone else holds the lock.
    fn read(&self, expects_own_state: bool) -> Result<Found, Diagnostic> {
        let _operation = activity::begin(READING);
        let read = || (self.connect_and_read()).map_err(|error| self.unreadable(&error));
        let mut found = read()?;
        for _ in 0..REREADS {
            if found.holder.is_none() && (found.may_overwrite || !expects_own_state) {
                break;
            }
            std::thread::sleep(REREAD_DELAY);
            found = read()?;
        }
        let settings = self.request.header.configuration.as_ref();
        let timeout = Duration::from_millis(settings.map_or(0, |it| it.lock_timeout_ms));
        let deadline = Instant::now() + timeout.min(MAX_LOCK_TIMEOUT);
        while found.holder.is_some() && Instant::now() < deadline {
            std::thread::sleep(LOCK_POLL_INTERVAL);
            found = read()?;
        }
        let Some(holder) = &found.holder else {
            return Ok(found);
        };
        Err(self
            .refusal(&format!("the state is locked by {holder}"))
            .with_detail(format!(
                "Wait for that run to end, for example with -lock-timeout. If the run has crashed, \
             release its lock with `force-unlock`. Anneal publishes only under the lock, so \
             -lock=false cannot bypass it.\n{OPT_OUT}"
            )))
    }

    fn backend(&self) -> Result<Backend, Error> {
        serde_json::from_str(&self.destination.backend)
            .map_err(|_| Error::Settings("the stored settings are invalid".to_owned()))
    }

    fn connect_and_read(&self) -> Result<Found, Error> {
        let allowed = self.request.policy.check_type(HTTP_TYPE);
        allowed.map_err(|violation| {
            Error::Settings(format!("a backend is read over HTTP, and {violation}"))
        })?;
        let backend = self.backend()?;
        let environment = Environment::of(self.request.sandbox);
        let connection = unless_cancelled(backend.connect(&environment));
        block_on(async { self.read_once(&connection.await?).await })
    }

    async fn read_once(&self, connection: &Connection) -> Result<Found, Error> {
        // The leader records its lock and its write beforehand, and forgets them afterwards. One of
        // the records from before and after the read therefore covers a publication in flight.
        let before = self.progress();
        // Ask for the lock first, or a run could write and unlock between the two requests.
        let holder = match self.request.purpose {
            Purpose::Apply { .. } if connection.probes_lock() => connection.lock_holder().await?,
            Purpose::Apply { .. } => unless_cancelled(connection.lock_holder()).await?,
            Purpose::Preview => None,
        };
        let state = unless_cancelled(connection.read_object()).await?;
        let records = [before, self.progress()];
        let content = state.as_ref().map_or(&[][..], |state| &state.bytes);
        let is_own = |id: &str| records.iter().any(|record| is_own_lock(record, id));
        Ok(Found {
            holder: holder.filter(|holder| !is_own(&holder.id)),
            may_overwrite: (records.iter())
                .any(|record| self.destination.may_overwrite(content, record)),
            state,
        })
    }

    fn progress(&self) -> Publication {
        let record = self.request.publication.as_deref();
        record.and_then(PublicationRecord::read).unwrap_or_default()
    }

    fn foreign_write(&self, state: Option<&State>) -> Diagnostic {
        const RESUME: &str = "run `anneal apply --publish-state=resume`. For a destroy, save a plan \
            with that flag and --destroy, and apply the plan.";
        // Without a state, the stack is the only record of its objects, and must not be abandoned.
        let Some(state) = state else {
            return self
                .refusal("the state no longer exists")
                .with_detail(format!(
                    "If the state returns, repeat this command. To write the state anew, \
                 {RESUME}\n{OPT_OUT}"
                ));
        };
        let reason = format!(
            "someone else has written serial {} of the state",
            state.serial
        );
        self.refusal(&reason).with_detail(format!(
            "To keep the stack and overwrite that state, {RESUME}\n{}",
            self.keep_terraform(state)
        ))
    }

    fn keep_terraform(&self, state: &State) -> String {
        let import = "`anneal apply --import-state`";
        if self.request.stack.is_none() {
            return format!("To keep Terraform's state, run {import}.");
        }
        let name = &self.request.header.name;
        let stack = match self.request.header.namespace.as_str() {
            "" | "default" => name.clone(),
            namespace => format!("{name} --namespace {namespace}"),
        };
        let advice = format!(
            "To keep Terraform's state, run `anneal stack abandon {stack} --wait`, and then {import}."
        );
        let forgotten = objects::only_in_stack(self.request, &state.bytes);
        if forgotten.is_empty() {
            return advice;
        }
        format!(
            "{advice} That discards the only record of these objects, so first import those that \
             still exist with Terraform: {}.",
            objects::list(&forgotten)
        )
    }

    fn unreadable(&self, error: &Error) -> Diagnostic {
        self.refusal(&format!("cannot read the backend: {error}"))
            .with_detail(format!("{}{OPT_OUT}", self.advice(error)))
    }

    /// Returns a line that says how to publish despite `error`, or an empty string.
    fn advice(&self, error: &Error) -> String {
        match error {
            Error::Unavailable(_) => "Repeat this command once the backend answers.\n".to_owned(),
            Error::Credentials(_) | Error::Denied(_) => {
                let kind = self.backend().map(|it| it.kind).unwrap_or_default();
                let prefix = match kind.as_str() {
                    "s3" => "AWS",
                    "gcs" => "GOOGLE",
                    "azurerm" => "ARM",
                    _ => "TF_HTTP",
                };
                format!(
                    "A cluster reads the backend with its own credentials. To use yours, add \
                     --pass-env '{prefix}_*'.\n"
                )
            }
            Error::Settings(_) | Error::Request(_) | Error::State(_) => String::new(),
        }
    }

    fn refusal(&self, reason: &str) -> Diagnostic {
        let name = &self.destination.name;
        Diagnostic::error(format!(
            "cannot publish the state to {name}: {reason}; nothing was changed"
        ))
    }
}
