//! A single attempt to bring a backend up to date. The attempt may be cut off at any point.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anneal_changes::configuration::publication::{
    Destination, digest, is_destroyed, is_own_lock, lock_attempt_key, objects_digest, progress,
};
use anneal_changes::submission::{StackReader as _, read_parameters};
use anneal_proto::stored::v1::{Publication, publication::Outcome};
use anneal_resource::sandbox::{RunPurpose, obstacle};
use anneal_statemachine::{
    command::CommandKind,
    id::{Revision, StackId},
    outcome::Outcome as CommandOutcome,
    record::{RecordAudit, RecordKey, RecordWrite},
    row::StackRow,
};
use anneal_store::replica::Leadership;
use anneal_telemetry::clock::now_ms;
use anneal_tf_backend::{Backend, Connection, Content, Environment, Lock, Locking};
use prost::Message;
use tokio::{runtime::Handle, task::spawn_blocking};
use tokio_util::sync::CancellationToken;

use crate::{
    Context,
    next_state::{self, Objects},
};

/// Maximum number of remembered writes with an unknown outcome.
const MAX_UNCONFIRMED: usize = 16;
/// How long an abandoned stack, or one that stops publishing, waits for its lock to be released.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Work {
    /// Publish this version of the stack's objects.
    Publish(String),
    /// Take the lock, so that the actions of this revision can start.
    Lock(Revision),
    /// Release the lock, and remove the record.
    Withdraw,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Failed,
    /// The attempt has finished its work, met a lock, or was overtaken by a change.
    Other,
}

enum Problem {
    /// The stack, the record, the backend's state or the leader changed during the attempt.
    Overtaken,
    Locked(String),
    Failed(String),
    Conflict(String),
}

impl From<anneal_tf_backend::Error> for Problem {
    fn from(error: anneal_tf_backend::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

pub(crate) struct Attempt<'a> {
    context: &'a Context,
    leadership: &'a Leadership,
    stack: StackId,
    row: StackRow,
    is_destroyed: bool,
    environment: Environment,
    /// Why the stack's credentials are unavailable for now, if so.
    obstacle: Option<String>,
    /// Whether no retry can bring the credentials back, as when the run that passed them has ended.
    has_lost_credentials: bool,
    /// Whether `environment` may have credentials that only read. See [`Self::allow_writes`].
    only_compares: bool,
    progress: Publication,
    /// The record's value as last committed.
    saved: Publication,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        context: &'a Context,
        leadership: &'a Leadership,
        stack: StackId,
    ) -> Option<Self> {
        let (row, is_destroyed, sandbox, mut progress) = context.replica.read(|state| {
            let row = state.stack(stack)?.row.clone();
            let sandbox = anneal_resource::sandbox::of_row(state, &row);
            Some((
                row,
                is_destroyed(state, stack),
                sandbox,
                progress(state, stack)?,
            ))
        })?;
        // A drift check or a plan can make a finished publication due again, and neither may cause
        // an `apply` token.
        let only_compares =
            progress.revision == row.revision.0 && progress.lock_id.is_empty() && !row.deleting;
        let purpose = if only_compares {
            RunPurpose::Compare
        } else {
            RunPurpose::Publish
        };
        let run = context.runs.current(stack, purpose);
        let obstacle = obstacle(&run);
        let has_lost_credentials = matches!(run.credentials, Some(Err(_))) && obstacle.is_none();
        let sandbox = sandbox.with_run(run);
        let saved = progress.clone();
        // An earlier leader's lock may have been broken while the cluster was down.
        if progress.lock_leader_nonce != leadership.nonce {
            (progress.lock_leader_nonce, progress.locked_revision) = (0, 0);
        }
        Some(Self {
            context,
            leadership,
            stack,
            row,
            is_destroyed,
            environment: Environment::of(&sandbox),
            obstacle,
            has_lost_credentials,
            only_compares,
            saved,
            progress,
        })
    }

    /// Blocks until the attempt has ended, or returns `None` once `cancel` is cancelled.
    pub(crate) fn run(
        mut self,
        work: Work,
        reports_failure: bool,
        cancel: &CancellationToken,
    ) -> Option<Ending> {
        let runtime = Handle::current();
        let result = match work {
            Work::Publish(version) => {
                // The export blocks on a channel, which panics inside `block_on`.
                let objects = self.objects();
                runtime.block_on(cancel.run_until_cancelled(async {
                    let result = self.publish(&version, objects).await;
                    self.conclude(version, result, reports_failure).await
                }))
            }
            Work::Lock(_) => runtime.block_on(cancel.run_until_cancelled(async {
                let Err(problem) = self.lock_for_actions().await else {
                    return Ok(());
                };
                self.conclude(lock_attempt_key(&self.row), Err(problem), reports_failure)
                    .await
            })),
            Work::Withdraw => runtime.block_on(cancel.run_until_cancelled(self.withdraw())),
        }?;
        let Err(Problem::Failed(error)) = result else {
            return Some(Ending::Other);
        };
        let (namespace, stack) = (&self.row.namespace, &self.row.name);
        anneal_telemetry::warn!(%namespace, %stack, %error, "failed to publish the state");
        Some(Ending::Failed)
    }

    async fn withdraw(&mut self) -> Result<(), Problem> {
        if self.row.options.publishes_state && !self.row.abandoning {
            return Err(Problem::Overtaken);
        }
        if !self.try_release().await? {
            self.give_up_lock().await?;
        }
        self.remove().await
    }

    /// Takes the lock and reads the backend. Lets the stack's actions start, unless someone else has
    /// written.
    async fn lock_for_actions(&mut self) -> Result<(), Problem> {
        self.allow_writes().await?;
        let destination = self.destination()?;
        self.switch_to(&destination).await?;
        let connection = self.connect(&destination.backend).await?;
        self.acquire(&connection, &destination).await?;
        let content = connection.content().await?;
        let previous = next_state::previous_state(&content.bytes, &self.progress, &destination);
        if let Err(reason) = previous.map(drop) {
            return self.refuse(&content, &reason).await;
        }
        self.progress.locked_revision = self.row.revision.0;
        self.progress.set_outcome(Outcome::Unspecified);
        self.progress.version.clear();
        self.progress.problem.clear();
        self.save().await
    }

    async fn publish(
        &mut self,
        version: &str,
        objects: Result<Objects, String>,
    ) -> Result<(), Problem> {
        let destination = self.destination();
        self.check_version(version)?;
        let destination = destination?;
        // An apply without changes records no run, so its credentials end with its plan. That plan
        // has read the backend, and nothing is left to write.
        if self.has_lost_credentials && self.has_published_objects() {
            return Ok(());
        }
        // No further action starts once this is saved.
        self.progress.locked_revision = 0;
        self.switch_to(&destination).await?;
        let objects = match objects {
            Ok(objects) => objects,
            Err(problem) => return self.release().await.and(Err(Problem::Failed(problem))),
        };
        let mut connection = self.connect(&destination.backend).await?;
        let before = connection.content().await?;
        let next = match next_state::compute(objects, &before.bytes, &self.progress, &destination) {
            Ok(next) => next,
            Err(reason) => return self.refuse(&before, &reason).await,
        };
        let written = digest(&next.bytes);
        // An unconfirmed write is repeated, because its digest may be missing from DynamoDB.
        if written != self.progress.digest || next.bytes != before.bytes {
            let current = digest(&before.bytes);
            if self.progress.unconfirmed.contains(&current) {
                self.remember(current);
            }
            self.remember(written.clone());
            if self.allow_writes().await? {
                connection = self.connect(&destination.backend).await?;
            }
            self.acquire(&connection, &destination).await?;
            self.write(&connection, &before, &next.bytes).await?;
        }
        self.progress
            .unconfirmed
            .retain(|digest| *digest != written);
        self.progress.digest = written;
        self.progress.objects_digest = objects_digest(&next.bytes).unwrap_or_default();
        (self.progress.revision, self.progress.serial) = (self.row.revision.0, next.serial);
        self.save().await?;
        // Keep the lock for an action that started during this attempt.
        self.check_leadership().await?;
        self.check_version(version)?;
        self.release().await.map_err(|problem| match problem {
            Problem::Failed(error) => Problem::Failed(format!(
                "serial {} is written, but the lock {} cannot be released: {error}",
                next.serial, self.progress.lock_id
            )),
            problem => problem,
        })
    }

    /// Returns whether the last publication has succeeded, and wrote the stack's present objects.
    fn has_published_objects(&self) -> bool {
        let version = &self.progress.version;
        self.only_compares
            && self.progress.outcome() == Outcome::Published
            && (self.context.replica).read(|state| state.has_objects_of(self.stack, version))
    }

    /// Makes the record refer to `destination`. Fails while a conflict stops publishing there.
    async fn switch_to(&mut self, destination: &Destination) -> Result<(), Problem> {
        if self.progress.lock_backend != destination.backend && !self.try_release().await? {
            // If only the credentials have changed, the new ones reach the same lock.
            let connection = self.connect(&destination.backend).await?;
            let holder = connection.lock_holder().await?;
            if holder.is_some_and(|holder| holder.id == self.progress.lock_id) {
                self.progress.lock_backend.clone_from(&destination.backend);
            } else {
                self.give_up_lock().await?;
            }
        }
        self.progress.backend.clone_from(&destination.name);
        if self.progress.generation != destination.generation {
            self.progress.generation = destination.generation;
            self.progress.set_outcome(Outcome::Unspecified);
            let earlier = std::mem::take(&mut self.progress.digest);
            self.remember(earlier);
        } else if self.progress.outcome() == Outcome::Conflict {
            if !self.holds_own_state(destination).await.unwrap_or(false) {
                return Err(Problem::Conflict(self.progress.problem.clone()));
            }
            self.progress.set_outcome(Outcome::Unspecified);
        }
        Ok(())
    }

    /// Reads the backend without the lock, which would get in the way of the other writer.
    async fn holds_own_state(&self, destination: &Destination) -> Result<bool, Problem> {
        let content = self.connect(&destination.backend).await?.content().await?;
        Ok(destination.may_overwrite(&content.bytes, &self.progress))
    }

    /// Ends an attempt that must not replace `content`. Content that is no state, such as an error
    /// page or none at all, may be temporary, and so counts as a failed read.
    async fn refuse(&mut self, content: &Content, reason: &str) -> Result<(), Problem> {
        const HINT: &str = "`anneal plan` explains how to continue";
        if !next_state::is_state(&content.bytes) {
            return Err(Problem::Failed(format!("{reason}; {HINT}")));
        }
        self.release().await?;
        Err(Problem::Conflict(format!(
            "{reason}. Publishing has stopped; {HINT}"
        )))
    }

    /// Saves the record with the id of a lock, and then takes or recovers that lock.
    async fn acquire(
        &mut self,
        connection: &Connection,
        destination: &Destination,
    ) -> Result<(), Problem> {
        if self.progress.lock_id.is_empty() {
            self.progress.lock_id = uuid::Uuid::new_v4().to_string();
        }
        self.progress.lock_backend.clone_from(&destination.backend);
        self.progress.locked_revision = 0;
        self.save().await?;
        match connection.lock(&self.lock()).await? {
            Locking::HeldBy(holder) if !is_own_lock(&self.progress, &holder.id) => {
                self.progress.lock_leader_nonce = 0;
                Err(Problem::Locked(format!("the state is locked by {holder}")))
            }
            _ => {
                self.progress.lock_leader_nonce = self.leadership.nonce;
                self.save().await
            }
        }
    }

    /// Replaces `before` with `state`, under the lock.
    async fn write(
        &self,
        connection: &Connection,
        before: &Content,
        state: &[u8],
    ) -> Result<(), Problem> {
        let locked = connection.content().await?;
        if locked.bytes != before.bytes {
            return Err(Problem::Overtaken);
        }
        self.check_leadership().await?;
        Ok(connection.write(&self.lock(), &locked, state).await?)
    }

    /// Releases the lock in the record, if the cluster holds that lock. First completes an
    /// interrupted write, which Terraform might otherwise refuse to read.
    async fn release(&mut self) -> Result<(), Problem> {
        if self.progress.lock_id.is_empty() {
            return Ok(());
        }
        self.progress.locked_revision = 0;
        self.save().await?;
        let (connection, lock) = (
            self.connect(&self.progress.lock_backend).await?,
            self.lock(),
        );
        let is_held = match connection.lock(&lock).await? {
            Locking::Taken => true,
            Locking::HeldBy(holder) => is_own_lock(&self.progress, &holder.id),
        };
        if is_held {
            let completed = async {
                let content = connection.content().await?;
                if self.progress.unconfirmed.contains(&digest(&content.bytes)) {
                    self.check_leadership().await?;
                    connection.write(&lock, &content, &content.bytes).await?;
                }
                Ok::<_, Problem>(())
            };
            let completed = completed.await;
            // If the response is lost, the next lock without an id may be someone else's.
            self.progress.lock_leader_nonce = 0;
            self.save().await?;
            // A later leader may be using the lock by now.
            self.check_leadership().await?;
            connection.unlock(&lock).await?;
            completed?;
        }
        self.forget_lock();
        self.save().await
    }

    /// Like [`Self::release`], for settings that the stack no longer uses. Their backend may be gone
    /// for good and must not hold up the stack, so a failure only returns `false`.
    async fn try_release(&mut self) -> Result<bool, Problem> {
        match tokio::time::timeout(WITHDRAW_TIMEOUT, self.release()).await {
            Err(_) | Ok(Err(Problem::Failed(_))) => Ok(false),
            Ok(released) => released.map(|()| true),
        }
    }

    /// Leaves the lock to the operator. The record forgets the lock's id first, so that the alarm
    /// never names a lock that the cluster goes on to use. The audit log outlives the alarm.
    async fn give_up_lock(&mut self) -> Result<(), Problem> {
        let (namespace, stack) = (&self.row.namespace, &self.row.name);
        let (backend, id) = (&self.progress.backend, &self.progress.lock_id);
        let lock = format!("{id} in {backend}, of stack {namespace}/{stack}");
        anneal_telemetry::warn!(%lock, "failed to release the lock of a backend");
        let audit = RecordAudit {
            action: "leave_backend_lock".into(),
            namespace: namespace.clone(),
            stack: stack.clone(),
            target: format!("{id} in {backend}").into(),
        };
        self.forget_lock();
        self.commit(Some(self.progress.encode_to_vec()), None, Some(audit))
            .await?;
        self.saved = self.progress.clone();
        let context = self.context;
        (context.left_locks).report(context.replica.alarms(), lock, context.gate.is_some());
        Ok(())
    }

    fn forget_lock(&mut self) {
        self.progress.lock_leader_nonce = 0;
        self.progress.lock_id.clear();
        self.progress.lock_backend.clear();
    }

    /// Records the result of [`Self::publish`], or a failure of [`Self::lock_for_actions`].
    async fn conclude(
        &mut self,
        version: String,
        result: Result<(), Problem>,
        reports_failure: bool,
    ) -> Result<(), Problem> {
        let (outcome, problem) = match &result {
            Ok(()) if self.is_destroyed => return self.remove().await,
            Ok(()) => (Outcome::Published, ""),
            Err(Problem::Locked(problem)) => (Outcome::Locked, problem.as_str()),
            Err(Problem::Conflict(problem)) => (Outcome::Conflict, problem.as_str()),
            Err(Problem::Failed(problem))
                if reports_failure && self.progress.outcome() != Outcome::Conflict =>
            {
                (Outcome::Failed, problem.as_str())
            }
            Err(Problem::Failed(_) | Problem::Overtaken) => return result,
        };
        if outcome != self.progress.outcome() {
            self.progress.problem_since_ms = now_ms();
        }
        self.progress.set_outcome(outcome);
        (self.progress.version, self.progress.problem) = (version, problem.to_owned());
        self.save().await.and(result)
    }

    fn objects(&self) -> Result<Objects, String> {
        let importing = self.context.replica.read(|state| {
            let resources = state.resources_after(self.stack, None);
            let mut resources = resources.filter_map(|id| state.resource(id));
            Some(
                resources
                    .find(|resource| resource.import.is_some())?
                    .name
                    .clone(),
            )
        });
        // The backend's state may be the only record of an object that is not imported yet.
        if let Some(name) = importing.filter(|_| self.progress.digest.is_empty()) {
            return Err(format!("the import of {name} has not finished"));
        }
        let mut objects = Objects::read(&(self.context.export)(self.stack)?, self.is_destroyed)?;
        objects.publisher = Some(anneal_tf_backend::Publisher {
            cluster: self.context.replica.addressee().cluster_id.to_string(),
            namespace: self.row.namespace.to_string(),
            stack: self.row.name.to_string(),
            created_ms: self.row.created_wall_ms,
            revision: self.row.revision.0,
        });
        Ok(objects)
    }

    fn destination(&self) -> Result<Destination, Problem> {
        let blob = self
            .row
            .parameters
            .map(|digest| self.context.replica.blob(digest));
        let values = blob.and_then(|blob| read_parameters(&blob.ok()?).ok());
        let unreadable =
            || Problem::Failed("the stored backend settings cannot be read".to_owned());
        values
            .as_ref()
            .and_then(Destination::load)
            .ok_or_else(unreadable)
    }

    /// Fails if the stack has changed since `version` became due, and so perhaps while it was read.
    fn check_version(&self, version: &str) -> Result<(), Problem> {
        let current = self
            .context
            .replica
            .read(|state| state.objects_version(self.stack));
        (current.as_deref() == Some(version))
            .then_some(())
            .ok_or(Problem::Overtaken)
    }

    /// Fails unless a quorum still follows this leader.
    async fn check_leadership(&self) -> Result<(), Problem> {
        let replica = &self.context.replica;
        let is_leader = replica.linearize().await.is_ok()
            && replica.leadership().borrow().leading() == Some(self.leadership);
        is_leader.then_some(()).ok_or(Problem::Overtaken)
    }

    /// Gets the credentials that lock and write. Returns whether a connection must be made again.
    async fn allow_writes(&mut self) -> Result<bool, Problem> {
        if !std::mem::take(&mut self.only_compares) {
            return Ok(false);
        }
        let runs = Arc::clone(&self.context.runs);
        let stack = self.stack;
        let run = spawn_blocking(move || runs.current(stack, RunPurpose::Publish)).await;
        let run = run.map_err(|error| Problem::Failed(error.to_string()))?;
        self.obstacle = obstacle(&run);
        let sandbox =
            (self.context.replica).read(|state| anneal_resource::sandbox::of_row(state, &self.row));
        self.environment = Environment::of(&sandbox.with_run(run));
        Ok(true)
    }

    async fn connect(&self, backend: &str) -> Result<Connection, Problem> {
        if let Some(obstacle) = &self.obstacle {
            return Err(Problem::Failed(obstacle.clone()));
        }
        let unreadable = |_| Problem::Failed("the stored backend settings are invalid".to_owned());
        let backend: Backend = serde_json::from_str(backend).map_err(unreadable)?;
        Ok(backend.connect(&self.environment).await?)
    }

    fn lock(&self) -> Lock {
        let who = format!("anneal stack {}/{}", self.row.namespace, self.row.name);
        Lock::new(&self.progress.lock_id, &who, SystemTime::now())
    }

    /// Makes `digest` the newest of the states that the cluster may have written.
    fn remember(&mut self, digest: String) {
        let digests = &mut self.progress.unconfirmed;
        digests.retain(|other| *other != digest);
        digests.extend(Some(digest).filter(|digest| !digest.is_empty()));
        digests.drain(..digests.len().saturating_sub(MAX_UNCONFIRMED));
    }

    async fn save(&mut self) -> Result<(), Problem> {
        if self.progress != self.saved {
            self.commit(Some(self.progress.encode_to_vec()), None, None)
                .await?;
            self.saved = self.progress.clone();
        }
        Ok(())
    }

    /// Removes the record, unless the stack has received another revision.
    async fn remove(&mut self) -> Result<(), Problem> {
        let version = self.context.replica.read(|state| {
            let is_current = state.stack(self.stack)?.row.revision == self.row.revision;
            is_current.then_some(state.publication(self.stack)?.version)
        });
        self.commit(None, Some(version.ok_or(Problem::Overtaken)?), None)
            .await
    }

    async fn commit(
        &self,
        value: Option<Vec<u8>>,
        expected_version: Option<u64>,
        audit: Option<RecordAudit>,
    ) -> Result<(), Problem> {
        let is_audited = audit.is_some();
        let mut command = CommandKind::WriteRecords {
            request: None,
            writes: vec![RecordWrite {
                key: RecordKey::publication(self.row.namespace.clone(), self.stack),
                value: value.map(Into::into),
                expected_version,
            }],
            audit,
        };
        if is_audited {
            command = CommandKind::Audited {
                caller: "the cluster".into(),
                trace: None,
                kind: Box::new(command),
            };
        }
        let committed = self
            .context
            .replica
            .propose_until_applied(self.leadership, command);
        match committed.await.map(|committed| committed.outcome) {
            Ok(CommandOutcome::Rejected(_)) | Err(_) => Err(Problem::Overtaken),
            Ok(_) => Ok(()),
        }
    }
}
