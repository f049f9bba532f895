//! Tells a story to a state machine, line by line, and writes down what it says. After every entry the
//! state is loaded anew from its rows, so that each story is also a proof of law 3.

use super::script::{TYPES, difference, milliseconds};
use super::{access, scope};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    ActionResult, AssignItem, AssignWork, Change, ChangeStack, Command, CommandKind, Done,
    ErrorClass, Existing, Failure, Hook, Import, Input, Left, Looked, ObserveItem, RegisterEngine,
    ReportItem, Seen, StackAction, Stamp, Value, Waits,
};
use anneal_statemachine::digest::value_digest;
use anneal_statemachine::event::Event;
use anneal_statemachine::id::{EngineRef, InstanceId, RequestId, ResourceId, Revision, StackId};
use anneal_statemachine::outcome::{Outcome, StackStops, WaitReason};
use anneal_statemachine::row::{APART, End, Observed, RowKey, RowValue};
use anneal_statemachine::view::{AssignmentView, InstanceView, StackView, Work};
use std::collections::BTreeMap;

pub(crate) struct Teller {
    pub(crate) machine: StateMachine,
    rows: BTreeMap<RowKey, RowValue>,
    index: u64,
    pub(crate) now_ms: u64,
    requests: u8,
    /// The stack "demo" of this namespace is told of.
    namespace: String,
    stack: Option<StackId>,
    /// Assignments as they were given, by resource name and action: what an engine remembers.
    given: BTreeMap<(String, String), AssignmentView>,
}

impl Teller {
    pub(crate) fn new() -> Teller {
        Teller {
            machine: StateMachine::new(),
            rows: BTreeMap::new(),
            index: 0,
            now_ms: 0,
            requests: 0,
            namespace: "default".to_owned(),
            stack: None,
            given: BTreeMap::new(),
        }
    }

    pub(crate) fn tell(&mut self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[0] {
            "wait" => {
                self.now_ms += milliseconds(words[1]);
                Vec::new()
            }
            "engine" => {
                let option = |name| words.iter().skip_while(|word| **word != name).nth(1);
                // `without TYPE`: it is of a release that lacks the type.
                let lacks = option("without");
                let offered = TYPES.iter().filter(|name| Some(*name) != lacks);
                let engine = RegisterEngine {
                    member: words[1].parse().expect("a member is a number"),
                    host: words[3].into(),
                    address: "127.0.0.1:7400".into(),
                    capacity: 8,
                    offers: offered.map(|name| (*name).into()).collect(),
                    labels: Vec::new(),
                    // `after I`: it follows that incarnation, or is refused.
                    follows: option("after").map(|i| i.parse().expect("an index is a number")),
                };
                self.apply(CommandKind::RegisterEngine(engine))
            }
            "expire" => {
                let engine = self.engine(words[1]);
                self.apply(CommandKind::ExpireEngine(engine))
            }
            "forget" => {
                let request = self.request();
                self.apply(CommandKind::ForgetHost {
                    request,
                    host: words[2].into(),
                })
            }
            "create" => {
                let said = self.change(Change::Create {
                    difference: difference(&words[1..]),
                });
                self.stack = self.machine.stack_named(&self.namespace, "demo");
                said
            }
            "update" | "expand" => {
                let base = self.revision();
                let mut difference = difference(&words[1..]);
                if words[0] == "expand" {
                    difference.action = Some(StackAction::Expand);
                }
                self.change(Change::Update { base, difference })
            }
            "rollback" => {
                let is_due = |stack: &StackView<'_>| stack.stops == Some(StackStops::RollbackDue);
                let due = self.machine.stacks().find(is_due);
                let due = due.expect("a rollback is due").row;
                let (failed, to) = (due.revision, due.settled_revision);
                self.change(Change::Rollback {
                    base: failed,
                    to,
                    difference: difference(&words[1..]),
                    failed: Some(failed),
                })
            }
            "namespace" => {
                self.namespace = words[1].to_owned();
                self.stack = self.machine.stack_named(&self.namespace, "demo");
                Vec::new()
            }
            "delete" => {
                let base = words
                    .get(1)
                    .map(|base| Revision(base.parse().expect("a revision")));
                self.change(Change::Delete { base })
            }
            "abandon" => self.change(Change::Abandon { base: None }),
            "mark" => self.mark(words[1], true, &words[2..].join(" "), false),
            "mark_for_later" => self.mark(words[1], true, &words[2..].join(" "), true),
            "unmark" => self.mark(words[1], false, "", false),
            "check" => self.change(Change::BeginCheck),
            "checked" => self.checked(&words[1..].join(" ")),
            "action" => self.action(),
            "cancel" => self.change(Change::Cancel { lets_finish: false }),
            "snapshot" => self.change(Change::TakeSnapshot { name: "s".into() }),
            "pause" => self.change(Change::Pause),
            "resume" => self.change(Change::Resume),
            "assign" => self.assign(words[1], &words[2..]),
            "chunk" => self.chunk(words[1], &words[2..]),
            "report" => self.report(words[1], words[2], &words[3..]),
            "observe" => self.observe(words[1], words[2]),
            "fire" => self.apply(CommandKind::FireDeadlines),
            "level" => {
                let level = words[1].parse().expect("a level is a number");
                self.apply(CommandKind::FeatureLevel { level })
            }
            "pause_cluster" => self.pause_cluster(true),
            "resume_cluster" => self.pause_cluster(false),
            "begin_anew" => self.apply(CommandKind::BeginAnew),
            "retry" => self.retry(words[1]),
            "signal" => self.signal(words[1], words.get(2).copied()),
            "clear_hook" => self.clear_hook(words[1], words[2]),
            "import" => self.import(words[1], words[2]),
            "resolve" => self.resolve(words[1], words.get(2).copied()),
            "show" => self.show(),
            "calls" => self.calls(words[1]),
            "kept" => self.kept(words[1]),
            "create_token" => access::create_token(self, words[1], &words[2..]),
            "revoke_token" => access::revoke_token(self, words[1]),
            "revoke_certificate" => access::revoke_certificate(self, words[1], &words[2..]),
            "co_owner" => scope::co_owner(&self.machine, words[1]),
            "access" => access::show(&self.machine),
            other => panic!("no story knows the word {other}"),
        }
    }

    pub(crate) fn apply(&mut self, kind: CommandKind) -> Vec<String> {
        self.index += 1;
        let stamp = Stamp {
            state_ms: self.now_ms,
            wall_ms: self.now_ms,
        };
        let applied = self.machine.apply(self.index, Command { stamp, kind });
        for change in applied.rows {
            match change.value {
                Some(value) => self.rows.insert(change.key, value),
                None => self.rows.remove(&change.key),
            };
        }
        self.machine = StateMachine::load(self.rows.clone()).expect("the rows make a state");
        let mut said = Vec::new();
        if let Outcome::Rejected(rejection) = &applied.outcome {
            said.push(format!("rejected: {rejection}"));
        }
        if let Outcome::Assigned(answers) = &applied.outcome {
            let refusals = answers.iter().filter_map(|answer| answer.as_ref().err());
            said.extend(refusals.map(|refusal| format!("refused: {refusal}")));
            self.remember(
                answers
                    .iter()
                    .filter_map(|answer| answer.as_ref().ok().map(|given| given.instance)),
                &mut said,
            );
        }
        if let Outcome::Reported(judgements) = &applied.outcome {
            said.extend(
                judgements
                    .iter()
                    .map(|judgement| format!("judged: {judgement:?}")),
            );
        }
        said.extend(applied.events.iter().map(event));
        said
    }

    fn remember(&mut self, instances: impl Iterator<Item = InstanceId>, said: &mut Vec<String>) {
        for instance in instances {
            let view = self
                .machine
                .assignment(instance)
                .expect("it was just given");
            said.push(format!(
                "given: {} {} (instance {}) to engine {}, token {}, key {}",
                view.action, view.name, view.instance, view.engine.member, view.token, view.key
            ));
            self.given
                .insert((view.name.to_string(), view.action.to_string()), view);
        }
    }

    pub(crate) fn request(&mut self) -> RequestId {
        self.requests += 1;
        let mut id = [0; 16];
        id[..6].copy_from_slice(&self.now_ms.to_be_bytes()[2..]);
        id[15] = self.requests;
        RequestId(id)
    }

    fn change(&mut self, change: Change) -> Vec<String> {
        let request = self.request();
        self.apply(CommandKind::ChangeStack(ChangeStack {
            request,
            namespace: self.namespace.as_str().into(),
            name: "demo".into(),
            by: None,
            change,
        }))
    }

    fn mark(&mut self, name: &str, unhealthy: bool, reason: &str, later: bool) -> Vec<String> {
        let request = self.request();
        self.apply(CommandKind::MarkHealth {
            request,
            stack: self.stack.expect("there is a stack"),
            resource: name.into(),
            unhealthy,
            reason: reason.into(),
            with_next_change: later,
        })
    }

    /// The check that was asked for last has found this, or nothing.
    fn checked(&mut self, found: &str) -> Vec<String> {
        let stack = self.machine.stack(self.stack.expect("there is a stack"));
        let last = stack.expect("the stack is there").row.last_action;
        self.change(Change::EndCheck {
            begun: last.expect("it was asked for").since,
            found: Some(found)
                .filter(|found| !found.is_empty())
                .map(Into::into),
        })
    }

    /// What was last done to the stack as a whole.
    fn action(&self) -> Vec<String> {
        let id = self.stack.expect("there was a stack");
        let Some(stack) = self.machine.stack(id) else {
            let gone = self.machine.gone_stack(id);
            let gone = gone.expect("it is remembered");
            return vec![format!(
                "{} is gone since {} ms",
                gone.name, gone.deleted_wall_ms
            )];
        };
        let last = stack.row.last_action.expect("it is kept");
        let end = match last.end {
            None => "in progress",
            Some(End::Complete) => "complete",
            Some(End::Failed) => "failed",
        };
        vec![format!("{} {end}", last.action.word())]
    }

    fn revision(&self) -> Revision {
        let stack = self.machine.stack(self.stack.expect("there is a stack"));
        stack.expect("the stack is there").row.revision
    }

    fn engine(&self, member: &str) -> EngineRef {
        let member = member.parse().expect("a member is a number");
        self.machine
            .engine(member)
            .expect("the engine is there")
            .engine
    }

    fn resource(&self, name: &str) -> ResourceId {
        let stack = self.stack.expect("there is a stack");
        self.machine
            .resource_named(stack, name)
            .expect("the resource is there")
    }

    /// Gives everything that is ready (and named, if names are given) to an engine.
    fn assign(&mut self, member: &str, names: &[&str]) -> Vec<String> {
        let engine = self.engine(member);
        let stack = self.stack.expect("there is a stack");
        let ready: Vec<Work> = self.machine.ready_in(stack, self.now_ms).collect();
        let mut items = Vec::new();
        for work in ready {
            let view = self.machine.work(work).expect("what is ready may start");
            let resource = self.machine.resource(view.resource).expect("it is there");
            if !names.is_empty() && !names.contains(&&**resource.name) {
                continue;
            }
            items.push(AssignItem {
                work: match work {
                    Work::Make(resource) => AssignWork::Make {
                        resource,
                        definition: view.definition,
                    },
                    Work::Look(instance) => AssignWork::Look { instance },
                    Work::Delete(instance) => AssignWork::Delete { instance },
                },
                engine,
                not_after_ms: self.now_ms + 10_000,
                chunk: None,
            });
        }
        if items.is_empty() {
            return vec!["nothing is ready".to_owned()];
        }
        self.apply(CommandKind::Assign { items })
    }

    /// Gives the deletion of the current instances of these resources to an engine, or their making where they have none,
    /// in this order, as one chunk.
    fn chunk(&mut self, member: &str, names: &[&str]) -> Vec<String> {
        let engine = self.engine(member);
        let work = |name: &&str| {
            let id = self.resource(name);
            let view = self.machine.resource(id).expect("it is there");
            let desired = view.desired.and_then(|desired| desired.definition);
            match view.current {
                Some(current) => AssignWork::Delete {
                    instance: current.id,
                },
                None => AssignWork::Make {
                    resource: id,
                    definition: desired.expect("it is wanted"),
                },
            }
        };
        let item = |work| AssignItem {
            work,
            engine,
            not_after_ms: self.now_ms + 10_000,
            chunk: Some(0),
        };
        let items = names.iter().map(work).map(item).collect();
        self.apply(CommandKind::Assign { items })
    }

    /// Reports for the assignment of `name` that was given last: `report ACTION NAME RESULT …`.
    fn report(&mut self, action: &str, name: &str, result: &[&str]) -> Vec<String> {
        let view = self.given.get(&(name.to_owned(), action.to_owned()));
        let view = view.expect("it was given").clone();
        let (result, id_scope) = scope::split(result);
        let result = self.result(&view, &result);
        self.apply(CommandKind::Report {
            items: vec![ReportItem {
                instance: view.instance,
                token: view.token,
                engine: view.engine,
                result,
                id_scope,
            }],
        })
    }

    fn result(&self, view: &AssignmentView, words: &[&str]) -> ActionResult {
        let id = words.get(1).filter(|id| **id != "-").map(|id| (*id).into());
        let failure = |class, before_effect, left_something| {
            ActionResult::Failed(Failure {
                class,
                before_effect,
                left_something,
                message: words[1..].join(" ").into(),
                retry_after_ms: None,
                physical_id: None,
                left: None,
            })
        };
        match words[0] {
            // `done ID`, or `done ID PATH`: its attribute says that.
            "done" => {
                let mut done = self.done(view, id);
                if let Some(path) = words.get(2) {
                    done.values.truncate(1);
                    done.values.push(value(Some("path"), path));
                }
                ActionResult::Done(done)
            }
            // `waits ID`, or `waits ID 5s`: it ends with a signal, which comes by then.
            "waits" => ActionResult::Done(Done {
                waits: Some(Waits {
                    longest_ms: words.get(2).map(|time| milliseconds(time)),
                }),
                ..self.done(view, id)
            }),
            "gone" => ActionResult::Gone,
            "needs_replace" => ActionResult::NeedsReplace {
                because: words[1..].join(" ").into(),
                may_share_name: false,
                along: Vec::new(),
            },
            "needs_replace_in_place" => ActionResult::NeedsReplace {
                because: words[1..].join(" ").into(),
                may_share_name: true,
                along: Vec::new(),
            },
            // `needs_replace_with INSTANCE…`
            "needs_replace_with" => ActionResult::NeedsReplace {
                because: "shape".into(),
                may_share_name: true,
                along: words[1..]
                    .iter()
                    .map(|id| InstanceId(id.parse().expect("an instance")))
                    .collect(),
            },
            "declined" => ActionResult::Declined {
                reason: words[1..].join(" ").into(),
            },
            "no_verdict" => ActionResult::NoVerdict {
                message: words[1..].join(" ").into(),
                physical_id: None,
            },
            "conflict" => ActionResult::Conflict {
                message: "the name is taken".into(),
                physical_id: id,
            },
            "late_id" => ActionResult::LatePhysicalId {
                physical_id: id.expect("late_id says which"),
            },
            "absent" => ActionResult::Looked(Looked::Absent),
            "as_aimed" => ActionResult::Looked(Looked::AsAimed(self.done(view, id))),
            "cannot_look" => ActionResult::Looked(Looked::CannotLook {
                message: words[1..].join(" ").into(),
            }),
            "otherwise" => ActionResult::Looked(Looked::Otherwise(self.done(view, id))),
            "transient" => failure(ErrorClass::Transient, true, false),
            "permanent" => failure(ErrorClass::Permanent, true, false),
            "half_way" => match failure(ErrorClass::Permanent, false, true) {
                ActionResult::Failed(failure) => ActionResult::Failed(Failure {
                    message: words[2..].join(" ").into(),
                    left: id.as_ref().map(|id| {
                        Box::new(Left {
                            values: self.done(view, Some(id.clone())).values,
                            private: format!("how to delete {id}").into(),
                        })
                    }),
                    physical_id: id,
                    ..failure
                }),
                other => other,
            },
            other => panic!("no story knows the result {other}"),
        }
    }

    fn done(&self, view: &AssignmentView, physical_id: Option<std::sync::Arc<str>>) -> Done {
        let id = physical_id
            .clone()
            .or(view.physical_id.clone())
            .unwrap_or_else(|| "nameless".into());
        let id = id.split(APART).next().unwrap_or_default();
        Done {
            physical_id,
            values: vec![value(None, id), value(Some("path"), &format!("/{id}"))],
            inputs: self.inputs(view),
            ..Done::default()
        }
    }

    fn inputs(&self, view: &AssignmentView) -> Vec<Input> {
        let (_, references) = self
            .machine
            .definition(view.definition)
            .expect("it is known");
        let current = |name: &str| {
            let resource = self.machine.resource_named(view.stack, name)?;
            self.machine.resource(resource)?.current
        };
        let digest = |reference: &anneal_statemachine::command::Reference| {
            let row = current(&reference.resource)?.row;
            let outputs = &row.outputs;
            Some(
                outputs
                    .iter()
                    .find(|output| output.name == reference.attribute)?
                    .digest,
            )
        };
        let input = |reference| {
            let digest =
                digest(reference).unwrap_or_else(anneal_statemachine::digest::missing_value);
            Input {
                resource: reference.resource.clone(),
                attribute: reference.attribute.clone(),
                digest,
            }
        };
        references.iter().map(input).collect()
    }

    fn observe(&mut self, name: &str, seen: &str) -> Vec<String> {
        let resource = self
            .machine
            .resource(self.resource(name))
            .expect("it is there");
        let current = resource.current.expect("it has an instance");
        let item = ObserveItem {
            instance: current.id,
            last_change: current.row.last_change,
            seen: match seen {
                "vanished" => Seen::Vanished,
                "same" => Seen::Same,
                "changed" => Seen::Changed {
                    difference: "content: edited by hand".into(),
                },
                other => panic!("no story sees {other}"),
            },
        };
        self.apply(CommandKind::Observe { items: vec![item] })
    }

    fn retry(&mut self, name: &str) -> Vec<String> {
        let request = self.request();
        let stack = self.stack.expect("there is a stack");
        self.apply(CommandKind::Retry {
            request,
            stack,
            resource: name.into(),
        })
    }

    /// Signals what a resource has now.
    fn signal(&mut self, name: &str, id: Option<&str>) -> Vec<String> {
        let request = self.request();
        let resource = self.machine.resource(self.resource(name));
        let current = resource.expect("it is there").current;
        let instance = current.expect("it has an instance").id;
        self.apply(CommandKind::Signal {
            request,
            instance,
            id: id.map(Into::into),
            body: bytes::Bytes::from_static(b"{}"),
        })
    }

    fn pause_cluster(&mut self, paused: bool) -> Vec<String> {
        let request = self.request();
        self.apply(CommandKind::PauseCluster { request, paused })
    }

    fn clear_hook(&mut self, name: &str, hook: &str) -> Vec<String> {
        let request = self.request();
        let stack = self.stack.expect("there is a stack");
        self.apply(CommandKind::ClearHook {
            request,
            stack,
            resource: name.into(),
            hook: Hook::of(hook).expect("there is such a hook"),
        })
    }

    fn import(&mut self, name: &str, physical_id: &str) -> Vec<String> {
        let request = self.request();
        let stack = self.stack.expect("there is a stack");
        let object = Existing {
            physical_id: physical_id.into(),
            ..Existing::default()
        };
        let resource = name.into();
        self.apply(CommandKind::Import {
            request,
            stack,
            items: vec![Import { resource, object }],
        })
    }

    fn resolve(&mut self, name: &str, physical_id: Option<&str>) -> Vec<String> {
        let request = self.request();
        let stack = self.stack.expect("there is a stack");
        self.apply(CommandKind::Resolve {
            request,
            stack,
            resource: name.into(),
            instance: None,
            physical_id: physical_id.map(Into::into),
        })
    }

    /// What is kept of a resource's instances for others and for their provider.
    fn kept(&self, name: &str) -> Vec<String> {
        let resource = self.resource(name);
        let current = self
            .machine
            .resource(resource)
            .expect("it is there")
            .current;
        let instances = current.into_iter().chain(self.machine.deposed(resource));
        let ids: Vec<InstanceId> = instances.map(|instance| instance.id).collect();
        let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
        let line = |(key, value): (&RowKey, &RowValue)| match (key, value) {
            (RowKey::Attribute(id, name), RowValue::Attribute(row)) if ids.contains(id) => {
                let name = name.as_deref().unwrap_or("reference id");
                Some(format!("instance {id} {name}: {}", text(&row.bytes)))
            }
            (RowKey::Private(id), RowValue::Private(bytes)) if ids.contains(id) => {
                Some(format!("instance {id} private: {}", text(bytes)))
            }
            _ => None,
        };
        self.rows.iter().filter_map(line).collect()
    }

    /// What an engine has to do, and what of it it declines if it has not begun.
    fn calls(&self, member: &str) -> Vec<String> {
        let line = |view: AssignmentView| {
            let end = match view.revoked {
                true => "declined unless it has begun",
                false => "to be done",
            };
            format!("{} {}: {end}", view.action, view.name)
        };
        let calls = self.machine.assignments_of(self.engine(member));
        calls.map(line).collect()
    }

    /// The stack, its resources and instances, each with the reason why nothing happens to it.
    fn show(&self) -> Vec<String> {
        let Some(stack) = self.stack.and_then(|stack| self.machine.stack(stack)) else {
            return vec!["there is no stack".to_owned()];
        };
        let mut lines = vec![format!(
            "demo: {} at revision {}",
            stack.status.word(),
            stack.row.revision
        )];
        for id in self.machine.resources_after(stack.id, None) {
            let view = self.machine.resource(id).expect("it is there");
            let reason = self.machine.explain(id).expect("it is there");
            let phase = view.phase.map_or("unlisted", |phase| phase.word());
            lines.push(format!("{}: {phase}, {reason}", view.name));
            for instance in view.current.into_iter().chain(self.machine.deposed(id)) {
                lines.push(self.show_instance(instance));
            }
        }
        lines
    }

    fn show_instance(&self, instance: InstanceView<'_>) -> String {
        let row = instance.row;
        let id = row.physical_id.as_ref();
        let named = id.map(|id| format!(" as {id}")).unwrap_or_default();
        let wanted = if instance.wanted {
            "wanted"
        } else {
            "unwanted"
        };
        let reason = self.machine.explain_instance(instance.id);
        let reason = match reason.expect("it is there") {
            WaitReason::Settled => String::new(),
            reason => format!(", {reason}"),
        };
        format!(
            "  instance {} {}{named}, {wanted}{reason}",
            instance.id,
            observed(row.observed)
        )
    }
}

fn observed(observed: Observed) -> &'static str {
    match observed {
        Observed::Absent => "absent",
        Observed::Unknown => "unknown",
        Observed::Present { healthy: true } => "present",
        Observed::Present { healthy: false } => "present, not well",
    }
}

fn event(event: &Event) -> String {
    let resource = event
        .resource
        .as_ref()
        .map(|(_, name)| format!(" {name}"))
        .unwrap_or_default();
    let failed = match event.action {
        Some((action, Some(End::Failed))) => format!(" ({} failed)", action.word()),
        _ => String::new(),
    };
    format!("{}{resource}: {}{failed}", event.kind, event.message())
}

fn value(name: Option<&str>, text: &str) -> Value {
    Value {
        name: name.map(Into::into),
        digest: value_digest(text.as_bytes()),
        bytes: bytes::Bytes::copy_from_slice(text.as_bytes()),
        sensitive: false,
    }
}
