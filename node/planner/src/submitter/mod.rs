//! Takes changes of stacks on the leader: works each out off the async threads, proposes it, and works it out again if
//! the stack moved meanwhile. Knows nothing of gRPC.

mod automatic_rollback;
mod expansion;
mod inquiry;
mod lanes;
mod prepare;
mod previews;
mod propose;
mod suspend;
mod work;

use std::{sync::Arc, time::Duration};

use anneal_definition::{Limits, Moved};
use anneal_proto::v1;
use anneal_statemachine::{
    command::{Change, ChangeStack, CommandKind, Difference, Import, StackAction},
    id::{RequestId, Revision, StackId, Text},
    level::Feature,
    outcome::{Outcome, Rejection},
};
use anneal_store::replica::{Committed, Replica};
use tokio::time::timeout;

pub use self::previews::{left_for, preview};
use self::{inquiry::INQUIRY_BASE, lanes::Lanes, propose::Changing};
use crate::{
    machine::Machine,
    submit::{
        memory::Pool,
        prepare::Compiler,
        questions::Questions,
        reading::{StackNow, Stored},
        receive::{Received, author, is_by_cluster},
        refusal::{Refused, Unavailable, unavailable, unsure},
        renamed::note_renamed,
        rollback::{refuse_what_failed, rollback_difference},
        workers::Compilers,
    },
};

/// A change that others overtake this often is given up: it would never get through.
const ATTEMPTS: u32 = 10;
/// A large change that is being taken in gets this long before the next one is told to come again.
const MOTION_PATIENCE: Duration = Duration::from_secs(60);

/// What every member keeps in memory of a resource for as long as it is there, in bytes. The others have about as much memory
/// as this one, and can't refuse what was decided.
const STATE_BYTES: usize = 1024;

/// A leader that a quorum has acknowledged within this most probably still is one.
const LIKELY_WITHIN: Duration = Duration::from_millis(500);

/// A leader makes sure within this that it still is one, and has everything decided before, or says that it can't.
/// Below the time after which clients go elsewhere.
const SURE_WITHIN: Duration = Duration::from_millis(1500);

/// There is no snapshot of the id that was asked for.
pub const NO_SNAPSHOT: &str =
    "the stack has no such snapshot: `anneal stack snapshot list` shows them";

/// What became of a change.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    /// The stack.
    pub stack: StackId,
    /// Its newest revision.
    pub revision: Revision,
    /// A revision was made, or a flag changed.
    pub changed: bool,
    /// The log index of the change; of now, if it was answered before.
    pub index: u64,
    /// What is odd but not wrong.
    pub warnings: Vec<v1::Problem>,
}

/// A change that was asked for: who, and of what.
#[derive(Debug, Clone)]
pub struct Asked {
    /// The client's request.
    pub request: RequestId,
    /// The stack's namespace.
    pub namespace: String,
    /// The stack's name.
    pub name: String,
    /// Refuse if the stack is not at this revision.
    pub base: Option<Revision>,
    /// Who asks, in the client's words.
    pub by: Option<Text>,
}

/// Takes changes. Clones share its bounds.
#[derive(Clone)]
pub struct Submitter {
    pub(crate) replica: Replica,
    compilers: Compilers,
    /// Memory for uploads and compilations.
    pub memory: Pool,
    lanes: Arc<Lanes>,
}

impl Submitter {
    /// One for a member.
    pub fn new(replica: Replica, compiler: Compiler) -> Self {
        Self {
            replica,
            compilers: Compilers::new(compiler),
            memory: Pool::of(Machine::here(None)),
            lanes: Arc::new(Lanes::new()),
        }
    }

    /// Replaces the default memory pool, which covers all memory of the machine.
    #[must_use]
    pub fn with_memory(self, memory: Pool) -> Self {
        Self { memory, ..self }
    }

    /// With all types that the cluster knows now.
    pub fn compiler(&self) -> Compiler {
        self.compilers.now(&self.replica)
    }

    /// Takes a submission, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn submit(&self, received: Received) -> Result<Answer, Refused> {
        let header = &received.header;
        let asked = Asked {
            request: received.request_id()?,
            namespace: header.namespace.clone(),
            name: header.name.clone(),
            base: header.base_revision.map(Revision),
            by: author(&header.by)?,
        };
        // What is accepted is decided by the log, whatever this member knew when it was worked out. What is refused must
        // follow from everything decided before.
        let mut sure = false;
        let is_inquiry = asked.base == Some(INQUIRY_BASE);
        if is_inquiry || !self.replica.heard_quorum_within(LIKELY_WITHIN) {
            self.make_sure().await?;
            sure = true;
        }
        if is_inquiry && let Some(answer) = self.inquire(asked.request) {
            return answer;
        }
        if let Some(answer) = self.answered(asked.request) {
            return answer;
        }
        let exactly = asked.base.is_some() || header.plan_id.is_some();
        let received = Arc::new(received);
        for _ in 0..ATTEMPTS {
            let before = self.replica.stack(&asked.namespace, &asked.name);
            match self.attempt(&asked, &received).await {
                Err(refused) if !exactly && refused.is_overtaken() => {}
                Err(refused) if sure || matches!(refused, Refused::Unavailable(_)) => {
                    return Err(refused);
                }
                Err(refused) => {
                    self.make_sure().await?;
                    sure = true;
                    if let Some(answer) = self.answered(asked.request) {
                        return answer;
                    }
                    if self.replica.stack(&asked.namespace, &asked.name) == before {
                        return Err(refused);
                    }
                }
                answer => return answer,
            }
        }
        Err(Refused::TooBusy(ATTEMPTS))
    }

    /// Works a submission out, and proposes it.
    async fn attempt(&self, asked: &Asked, received: &Arc<Received>) -> Result<Answer, Refused> {
        let mut prepared = self.prepare(asked.clone(), Arc::clone(received)).await?;
        let change = match &prepared.base {
            None => Changing::Create,
            Some(now) => Changing::Update(now.revision),
        };
        self.check_level(&prepared.difference)?;
        self.check_imports(&prepared.difference.imports)?;
        if let Some(now) = &prepared.base {
            self.leave_out_imported(now.id, &mut prepared.difference.imports);
        }
        let mut warnings = prepared.warnings;
        warnings.extend(self.ask(prepared.questions, received).await?);
        let grown = prepared.difference.set.len() * STATE_BYTES;
        received.memory.expect_more(grown).await?;
        let answer = self.propose(asked, change, prepared.difference).await?;
        Ok(Answer { warnings, ..answer })
    }

    /// Not every engine of an older cluster knows that some objects are somebody else's.
    fn check_level(&self, difference: &Difference) -> Result<(), Refused> {
        let level = self.replica.read(|state| state.feature_level());
        let mut definitions = difference.set.iter().filter(|set| {
            let definition = set.definition.as_ref();
            definition.is_some_and(|definition| definition.traits.is_reference())
        });
        match definitions.next() {
            Some(set) if level < Feature::ObjectsAreReferredTo.since() => {
                Err(Refused::Argument(format!(
                    "resources.{}.external_id: an earlier release would delete what it names; first raise the cluster's \
                     feature level: `anneal cluster upgrade`",
                    set.name
                )))
            }
            _ => Ok(()),
        }
    }

    /// Not every member of an older cluster can read that something is imported.
    pub fn check_imports(&self, imports: &[Import]) -> Result<(), Refused> {
        let level = self.replica.read(|state| state.feature_level());
        if imports.is_empty() || level >= Feature::ObjectsAreImported.since() {
            return Ok(());
        }
        let message = "an earlier release can't import objects: first raise the cluster's feature level, `anneal cluster \
                       upgrade`";
        Err(Refused::Argument(message.to_owned()))
    }

    /// Returns the limits that apply to every submission.
    pub fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.compilers.built_in.limits)
    }

    /// The same import again is none.
    fn leave_out_imported(&self, stack: StackId, imports: &mut Vec<Import>) {
        imports.retain(|import| {
            let has = self.replica.read(|state| {
                let resource = state.resource(state.resource_named(stack, &import.resource)?)?;
                let row = resource.current?.row;
                let (type_name, _) = state.definition(row.definition)?;
                Some((type_name.clone(), row.physical_id.clone()?))
            });
            let Some((type_name, id)) = has else {
                return true;
            };
            let given = &import.object.physical_id;
            let provider = self.compilers.built_in.registry.provider(&type_name);
            id != *given && !provider.is_some_and(|it| it.is_import_alias(&type_name, given, &id))
        });
    }

    /// Compiles a submission on its own.
    ///
    /// # Errors
    /// As [`Refused`] says; problems of the texts among them.
    pub async fn validate(&self, received: Received) -> Result<Vec<v1::Problem>, Refused> {
        let received = Arc::new(received);
        let whole = Arc::clone(&received);
        let validated = self
            .work_on(&received, move |compiler, _| compiler.validate(&whole))
            .await?;
        let mut warnings = validated.warnings;
        warnings.extend(self.ask(validated.questions, &received).await?);
        Ok(warnings)
    }

    /// Asks providers what only they can tell of the values in a submission; warns of what they can't tell. Others are worked out
    /// meanwhile.
    ///
    /// # Errors
    /// [`Refused::Invalid`]: what they refuse.
    pub(crate) async fn ask(
        &self,
        questions: Questions,
        received: &Arc<Received>,
    ) -> Result<Vec<v1::Problem>, Refused> {
        let answers = questions.answers().await;
        if answers.is_empty() {
            return Ok(Vec::new());
        }
        let document = received.document.data.clone();
        self.work_on(received, move |compiler, _| {
            answers.told(&*compiler.frontend, &document, &compiler.limits)
        })
        .await
    }

    /// Goes back to a revision, or to the last settled one, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn rollback(&self, asked: &Asked, to: Option<Revision>) -> Result<Answer, Refused> {
        self.rollback_as(asked, to, None).await
    }

    /// Goes back to what a snapshot keeps, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says; and if there is no such snapshot.
    pub async fn restore(&self, asked: &Asked, snapshot: RequestId) -> Result<Answer, Refused> {
        self.make_sure().await?;
        let now = self.stack(asked)?;
        let revision = self.replica.read(|state| {
            let mut snapshots = state.stack(now.id)?.row.snapshots.iter();
            let known = snapshots.find(|known| known.id == snapshot)?;
            Some(known.revision)
        });
        let revision = revision.ok_or_else(|| Refused::Argument(NO_SNAPSHOT.to_owned()))?;
        self.rollback_as(asked, Some(revision), Some(StackAction::Restore))
            .await
    }

    async fn rollback_as(
        &self,
        asked: &Asked,
        to: Option<Revision>,
        action: Option<StackAction>,
    ) -> Result<Answer, Refused> {
        self.make_sure().await?;
        if let Some(answer) = self.answered(asked.request) {
            return answer;
        }
        for _ in 0..ATTEMPTS {
            self.wait_until_taken_in(&asked.namespace, &asked.name)
                .await?;
            let now = self.stack(asked)?;
            if now.in_motion {
                continue;
            }
            let to = to.unwrap_or(now.settled_revision);
            if to > now.revision {
                return Err(Rejection::RevisionNotFound(to).into());
            }
            let to = self.gone_on_to(&now, to)?;
            let base = now.revision;
            let failed = None;
            let changing = Changing::Rollback { base, to, failed };
            let went_back = match to == now.revision && !now.deleting {
                true => {
                    let difference = Difference {
                        action,
                        ..Difference::default()
                    };
                    self.propose(asked, changing, difference).await
                }
                false => self.go_back(asked, now, to, changing, action).await,
            };
            match went_back {
                Err(refused) if asked.base.is_none() && refused.is_overtaken() => {}
                other => return other,
            }
        }
        Err(Refused::TooBusy(ATTEMPTS))
    }

    /// The last revision by which the cluster itself went on with this one.
    fn gone_on_to(&self, now: &StackNow, mut to: Revision) -> Result<Revision, Refused> {
        while to > Revision(0) && to < now.revision {
            let next = Revision(to.0 + 1);
            let made = self.replica.revision(now.id, next)?;
            let goes_on = made.is_some_and(|made| {
                made.rollback_to.is_none() && made.by.as_deref().is_some_and(is_by_cluster)
            });
            if !goes_on {
                break;
            }
            to = next;
        }
        Ok(to)
    }

    /// Computes the rollback, and proposes it.
    async fn go_back(
        &self,
        asked: &Asked,
        now: StackNow,
        to: Revision,
        changing: Changing,
        action: Option<StackAction>,
    ) -> Result<Answer, Refused> {
        let has_failed = matches!(
            changing,
            Changing::Rollback {
                failed: Some(_),
                ..
            }
        );
        let goes_on = has_failed && self.gone_on_to(&now, to)? == now.revision;
        let job = move |compiler: &Compiler, replica: &Replica| {
            let frontend = &*compiler.frontend;
            let mut difference = rollback_difference(frontend, replica, &now, to)?;
            difference.action = action;
            // True if the cluster itself created every revision since the target.
            difference.goes_on = goes_on;
            if has_failed {
                refuse_what_failed(frontend, replica, &now, &mut difference)?;
            }
            let set = difference.set.iter_mut();
            for definition in set.filter_map(|set| set.definition.as_mut()) {
                crate::submit::suspend::put(&compiler.registry, definition, now.options.suspended);
            }
            note_renamed(
                frontend,
                &compiler.registry,
                replica,
                &now,
                &Moved::new(),
                &mut difference,
            )?;
            Ok(difference)
        };
        let difference = match has_failed {
            true => self.work(job).await?,
            false => self.work_in(&asked.namespace, job).await?,
        };
        self.propose(asked, changing, difference).await
    }

    /// Proposes a change that needs no working out, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn change(&self, asked: &Asked, change: Change) -> Result<Answer, Refused> {
        self.make_sure().await?;
        if let Some(answer) = self.answered(asked.request) {
            return answer;
        }
        if asked.base.is_some() {
            self.stack(asked)?;
        }
        let kind = CommandKind::ChangeStack(asked.with(change));
        self.commit_accepted(kind).await.and_then(answer)
    }

    /// Proposes a command about a stack that leaves its revision as it is, as leader.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn about(
        &self,
        asked: &Asked,
        kind: impl FnOnce(RequestId, StackId) -> CommandKind,
    ) -> Result<Answer, Refused> {
        self.make_sure().await?;
        let now = self.stack(asked)?;
        let committed = self.commit_accepted(kind(asked.request, now.id)).await?;
        match committed.outcome {
            Outcome::Rejected(rejection) => Err(rejection.into()),
            _ => Ok(Answer {
                changed: true,
                index: committed.index,
                ..self.as_it_is(&now)
            }),
        }
    }

    /// Proposes a command, as leader; a rejection is an error.
    ///
    /// # Errors
    /// As [`Refused`] says.
    pub async fn commit_accepted(&self, kind: CommandKind) -> Result<Committed, Refused> {
        let committed = self.replica.commit(kind).await.map_err(unavailable)?;
        match committed.outcome {
            Outcome::Rejected(rejection) => Err(rejection.into()),
            _ => Ok(committed),
        }
    }

    /// Makes sure that what is answered from here on follows from everything decided before. A leader that was deposed
    /// without knowing it would find no stack, and one just elected not know what it answered before.
    ///
    /// # Errors
    /// Unavailable: this member can't be sure.
    pub async fn make_sure(&self) -> Result<(), Refused> {
        let sure = self.replica.linearize_within(SURE_WITHIN).await;
        sure.map(drop).map_err(unsure)
    }

    /// The stack that is asked about, at the base that is asked for.
    fn stack(&self, asked: &Asked) -> Result<StackNow, Refused> {
        let now = self
            .replica
            .stack(&asked.namespace, &asked.name)
            .ok_or_else(|| Rejection::StackNotFound {
                name: asked.name.as_str().into(),
            })?;
        match asked.base {
            Some(base) if base != now.revision => Err(Rejection::BaseMoved {
                current: now.revision,
            }
            .into()),
            _ => Ok(now),
        }
    }

    fn as_it_is(&self, now: &StackNow) -> Answer {
        Answer {
            stack: now.id,
            revision: now.revision,
            changed: false,
            index: *self.replica.applied().borrow(),
            warnings: Vec::new(),
        }
    }

    /// What a request was answered, if it was: working it out again would be judged by what it did itself.
    fn answered(&self, request: RequestId) -> Option<Result<Answer, Refused>> {
        let outcome = self
            .replica
            .read(|state| state.answered(request).cloned())?;
        let index = *self.replica.applied().borrow();
        Some(answer(Committed { index, outcome }))
    }

    /// Waits until no large change of the stack is being taken in, for what looks at the resources as they are.
    pub(crate) async fn wait_until_taken_in(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<(), Refused> {
        let mut applied = self.replica.applied();
        let rest = async {
            while self
                .replica
                .stack(namespace, name)
                .is_some_and(|now| now.in_motion)
            {
                if applied.changed().await.is_err() {
                    break;
                }
            }
        };
        timeout(MOTION_PATIENCE, rest).await.map_err(|_| {
            Refused::Unavailable(Unavailable {
                reason: "in_motion",
                message: format!("an earlier change of stack {name} is still being taken in"),
                ..Unavailable::default()
            })
        })
    }
}

impl Asked {
    fn with(&self, change: Change) -> ChangeStack {
        ChangeStack {
            request: self.request,
            namespace: Text::from(self.namespace.as_str()),
            name: Text::from(self.name.as_str()),
            by: self.by.clone(),
            change,
        }
    }
}

fn answer(committed: Committed) -> Result<Answer, Refused> {
    match committed.outcome {
        Outcome::Stack(stack) => Ok(Answer {
            stack: stack.stack,
            revision: stack.revision,
            changed: !stack.unchanged,
            index: committed.index,
            warnings: Vec::new(),
        }),
        Outcome::Rejected(rejection) => Err(rejection.into()),
        other => Err(Refused::Internal(format!(
            "a change of a stack was answered {other:?}"
        ))),
    }
}
