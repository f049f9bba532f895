//! Runs a scenario against a state machine line by line and records the output.
//!
//! The state machine is reloaded from its rows after every entry, so each scenario also checks that
//! the rows capture the entire state.

use super::script::{TYPES, difference, milliseconds};
use super::{access, consent, scope};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    ActionResult, AssignItem, AssignWork, Change, ChangeStack, Command, CommandKind, Consent,
    DriftObservation, ErrorClass, ExistingObject, Failure, Hook, HostCommand, Import, Input,
    ObserveItem, PartialObject, ProbeResult, RegisterEngine, ReportItem, ReportedObject, Settings,
    SignalWait, StackAction, Stamp, Value,
};
use anneal_statemachine::digest::value_digest;
use anneal_statemachine::event::Event;
use anneal_statemachine::id::{EngineRef, InstanceId, RequestId, ResourceId, Revision, StackId};
use anneal_statemachine::level::{Feature, NEWEST};
use anneal_statemachine::outcome::{Outcome, StackBlocker, WaitReason};
use anneal_statemachine::row::{
    Action, ID_SUFFIX_SEPARATOR, ObservedState, RowKey, RowValue, StackActionResult,
};
use anneal_statemachine::view::{AssignmentView, InstanceView, StackView, UpdateAccess, Work};
use std::collections::BTreeMap;

pub(crate) struct ScenarioRunner {
    pub(crate) machine: StateMachine,
    rows: BTreeMap<RowKey, RowValue>,
    index: u64,
    pub(crate) now_ms: u64,
    requests: u8,
    /// The namespace of the `demo` stack that the commands operate on.
    namespace: String,
    stack: Option<StackId>,
    /// The latest assignment for each resource name and action. Simulates an engine's local copy.
    assignments: BTreeMap<(String, String), AssignmentView>,
}

impl ScenarioRunner {
    pub(crate) fn new() -> ScenarioRunner {
        ScenarioRunner {
            machine: StateMachine::new(),
            rows: BTreeMap::new(),
            index: 0,
            now_ms: 0,
            requests: 0,
            namespace: "default".to_owned(),
            stack: None,
            assignments: BTreeMap::new(),
        }
    }

    pub(crate) fn run_line(&mut self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[0] {
            "wait" => {
                self.now_ms += milliseconds(words[1]);
                Vec::new()
            }
            "engine" => {
                let option = |name| words.iter().skip_while(|word| **word != name).nth(1);
                // `without TYPE` simulates an engine from a release that lacks the type.
                let missing_type = option("without");
                let offered = TYPES.iter().filter(|name| Some(*name) != missing_type);
                let engine = RegisterEngine {
                    member: words[1].parse().expect("the member id should be a number"),
                    host: words[3].into(),
                    address: "127.0.0.1:7400".into(),
                    capacity: 8,
                    offers: offered.map(|name| (*name).into()).collect(),
                    labels: Vec::new(),
                    // The optional argument `after N` names the previous registration (incarnation)
                    // to replace. The command is rejected unless `N` is the engine's current
                    // incarnation.
                    previous_incarnation: option("after")
                        .map(|i| i.parse().expect("the incarnation should be a number")),
                    retry_policies: Vec::new(),
                };
                self.apply(CommandKind::RegisterEngine(engine))
            }
            "worker" => super::workers::worker(self, &words[1..]),
            "scanned" => super::workers::scanned(self, self.stack(), &words[1..]),
            "describe" | "record" | "release" | "store" | "move" => super::hosts::run(self, &words),
            "failing" => super::checks::failing(self, self.stack(), &words[1..]),
            "secret" => super::checks::secret(self, words[1]),
            "sync" => super::checks::sync(self, self.stack()),
            "home" => super::hosts::show(self),
            "searched" => super::lost_creates::searched(self, &words[1..]),
            "replaced" => super::lost_creates::show(self),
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
                let output = self.change(Change::Create {
                    difference: difference(self.unplanned_consent(), &words[1..]),
                });
                self.stack = self.machine.stack_named(&self.namespace, "demo");
                output
            }
            "update" => self.change(Change::Update {
                base: self.revision(),
                difference: difference(self.unplanned_consent(), &words[1..]),
            }),
            "expand" => {
                let base = self.revision();
                let mut difference = difference(Consent::Submission, &words[1..]);
                difference.action = Some(StackAction::Expand);
                self.change(Change::Update { base, difference })
            }
            "stage" => {
                let commands = consent::staged_update(self, self.revision(), &words[1..]);
                let output = commands.into_iter().map(|command| self.apply(command));
                output.flatten().collect()
            }
            "advance" => {
                let mut output = Vec::new();
                while self.machine.wants_advance() {
                    output.extend(self.apply(CommandKind::Advance));
                }
                output
            }
            "one_item_per_entry" => {
                let settings = Settings {
                    items_per_entry: 1,
                    ..Settings::default()
                };
                let request = self.request();
                self.apply(CommandKind::ClusterSettings { request, settings })
            }
            "rollback" => {
                let is_due =
                    |stack: &StackView<'_>| stack.blocker == Some(StackBlocker::RollbackDue);
                let due = self.machine.stacks().find(is_due);
                let due = due.expect("a rollback should be due").row;
                let (failed, to) = (due.revision, due.undo_target());
                self.change(Change::Rollback {
                    base: failed,
                    to,
                    difference: difference(Consent::Rollback, &words[1..]),
                    failed: Some(failed),
                })
            }
            "rollback_to" => self.change(Change::Rollback {
                base: self.revision(),
                to: Revision(words[1].parse().expect("the revision should be a number")),
                difference: difference(self.unplanned_consent(), &words[2..]),
                failed: None,
            }),
            "namespace" => {
                self.namespace = words[1].to_owned();
                self.stack = self.machine.stack_named(&self.namespace, "demo");
                Vec::new()
            }
            "delete" => {
                let base = words
                    .get(1)
                    .map(|base| Revision(base.parse().expect("the revision should be a number")));
                let is_planned = false;
                self.change(Change::Delete { base, is_planned })
            }
            "destroy" => self.change(Change::Delete {
                base: None,
                is_planned: true,
            }),
            "abandon" => self.change(Change::Abandon { base: None }),
            "mark" => self.mark(words[1], true, &words[2..].join(" "), false),
            "mark_for_later" => self.mark(words[1], true, &words[2..].join(" "), true),
            "unmark" => self.mark(words[1], false, "", false),
            "check" => self.change(Change::BeginCheck),
            "checked" => self.end_check(&words[1..].join(" ")),
            "action" => self.show_last_action(),
            "cancel" => self.change(Change::Cancel {
                allow_finish: false,
            }),
            "snapshot" => self.change(Change::TakeSnapshot {
                name: "s".into(),
                has_data: false,
            }),
            "stop" => self.change(Change::Stop {
                revision: Revision(words[1].parse().expect("the revision should be a number")),
            }),
            "pause" => self.change(Change::Pause),
            "resume" => self.change(Change::Resume),
            "assign" => self.assign(words[1], &words[2..]),
            "chunk" => self.chunk(words[1], &words[2..]),
            "report" => self.report(words[1], words[2], &words[3..]),
            "observe" => self.observe(words[1], words[2]),
            "converge" => self.converge(),
            "approve" => consent::approve(self, self.stack(), &words[1..]),
            "held" => consent::show_held(self, self.stack()),
            "fire" => self.apply(CommandKind::FireDeadlines),
            "level" => {
                let level = words[1]
                    .parse()
                    .expect("the feature level should be a number");
                self.apply(CommandKind::FeatureLevel { level })
            }
            "upgrade" => self.apply(CommandKind::FeatureLevel { level: NEWEST }),
            "pause_cluster" => self.pause_cluster(true),
            "resume_cluster" => self.pause_cluster(false),
            "rebootstrap" => self.apply(CommandKind::Rebootstrap),
            "retry" => self.retry(words[1]),
            "signal" => self.signal(words[1], words.get(2).copied()),
            "clear_hook" => self.clear_hook(words[1], words[2]),
            "import" => self.import(words[1], words[2]),
            "resolve" => self.resolve(words[1], words.get(2).copied(), words.contains(&"tainted")),
            "was_absent" => {
                let view = &self.assignments[&(words[1].to_owned(), "create".to_owned())];
                self.apply(CommandKind::Host(HostCommand::RecordAbsence {
                    instance: view.instance,
                    token: view.token,
                }))
            }
            "show" => self.show(),
            "calls" => self.show_assignments(words[1]),
            "kept" => self.show_stored_data(words[1]),
            "create_token" => access::create_token(self, words[1], &words[2..]),
            "revoke_token" => access::revoke_token(self, words[1]),
            "revoke_certificate" => access::revoke_certificate(self, words[1], &words[2..]),
            "co_owner" => scope::co_owner(&self.machine, words[1]),
            "access" => access::show(&self.machine),
            other => panic!("unknown command `{other}` in scenario"),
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
        self.machine = StateMachine::load(self.rows.clone()).expect("the rows should load");
        let mut output = Vec::new();
        if let Outcome::Rejected(rejection) = &applied.outcome {
            output.push(format!("rejected: {rejection}"));
        }
        if let Outcome::Assigned(results) = &applied.outcome {
            let assign_rejections = results.iter().filter_map(|result| result.as_ref().err());
            output.extend(
                assign_rejections
                    .map(|assign_rejection| format!("not assigned: {assign_rejection}")),
            );
            self.record_assignments(
                results
                    .iter()
                    .filter_map(|result| result.as_ref().ok().map(|assigned| assigned.instance)),
                &mut output,
            );
        }
        if let Outcome::Reported(outcomes) = &applied.outcome {
            output.extend(
                outcomes
                    .iter()
                    .map(|outcome| format!("report outcome: {outcome:?}")),
            );
        }
        output.extend(applied.events.iter().map(format_event));
        output
    }

    fn record_assignments(
        &mut self,
        instances: impl Iterator<Item = InstanceId>,
        output: &mut Vec<String>,
    ) {
        for instance in instances {
            let view = self
                .machine
                .assignment(instance)
                .expect("the new assignment should exist");
            output.push(format!(
                "assigned: {} {} (instance {}) to engine {}, token {}, key {}",
                view.action, view.name, view.instance, view.engine.member, view.token, view.key
            ));
            self.assignments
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

    /// Returns the consent with which a member submits a whole template that has no plan.
    pub(crate) fn unplanned_consent(&self) -> Consent {
        if self.machine.feature_level() < Feature::WholeTemplates.since() {
            Consent::Submission
        } else {
            Consent::TEMPLATE
        }
    }

    fn change(&mut self, change: Change) -> Vec<String> {
        let request = self.request();
        self.apply(CommandKind::ChangeStack(ChangeStack {
            request,
            namespace: self.namespace.as_str().into(),
            name: "demo".into(),
            author: None,
            change,
            credentials: None,
        }))
    }

    fn mark(&mut self, name: &str, unhealthy: bool, reason: &str, later: bool) -> Vec<String> {
        let request = self.request();
        self.apply(CommandKind::MarkHealth {
            request,
            stack: self.stack(),
            resource: name.into(),
            unhealthy,
            reason: reason.into(),
            with_next_change: later,
        })
    }

    /// Finishes the most recent drift check of the stack. `found` describes the drift, and is empty
    /// if none was found.
    fn end_check(&mut self, found: &str) -> Vec<String> {
        let stack = self.machine.stack(self.stack());
        let last = stack.expect("the stack should exist").row.last_action;
        self.change(Change::EndCheck {
            start_index: last.expect("a check should have been started").since,
            findings: Some(found)
                .filter(|found| !found.is_empty())
                .map(Into::into),
        })
    }

    /// Prints the stack's last action and its result.
    fn show_last_action(&self) -> Vec<String> {
        let id = self.stack();
        let Some(stack) = self.machine.stack(id) else {
            let gone = self.machine.deleted_stack(id);
            let gone = gone.expect("the deleted stack should be recorded");
            return vec![format!(
                "{} was deleted at {} ms",
                gone.name, gone.deleted_wall_ms
            )];
        };
        let last = stack
            .row
            .last_action
            .expect("the stack should have a last action");
        let end = match last.result {
            None => "in progress",
            Some(StackActionResult::Complete) => "complete",
            Some(StackActionResult::Failed) => "failed",
        };
        vec![format!("{} {end}", last.action.as_str())]
    }

    pub(crate) fn stack(&self) -> StackId {
        self.stack
            .expect("the scenario should have created a stack")
    }

    /// Lets engine 1 complete all ready work successfully, and prints only the events. A new object
    /// is named after its resource and instance.
    fn converge(&mut self) -> Vec<String> {
        let mut output = Vec::new();
        loop {
            self.assign("1", &[]);
            let running: Vec<_> = self.machine.assignments_of(self.engine("1")).collect();
            if running.is_empty() {
                output.retain(|line: &String| !line.starts_with("report outcome"));
                return output;
            }
            for view in running {
                let id = format!("{}-{}", view.name, view.instance);
                let id = view.physical_id.as_deref().unwrap_or(&id);
                let result = match view.action {
                    Action::Probe => "as_aimed",
                    _ => "done",
                };
                let action = view.action.to_string();
                // Two instances of a resource can have the same action, so the latest assignment
                // may be another one. This assignment would then never end.
                self.assignments
                    .insert((view.name.to_string(), action.clone()), view.clone());
                output.extend(self.report(&action, &view.name, &[result, id]));
            }
        }
    }

    fn revision(&self) -> Revision {
        let stack = self.machine.stack(self.stack());
        stack.expect("the stack should exist").row.revision
    }

    pub(crate) fn engine(&self, member: &str) -> EngineRef {
        let member = member.parse().expect("the member id should be a number");
        self.machine
            .engine(member)
            .expect("the engine should be registered")
            .engine
    }

    pub(crate) fn resource(&self, name: &str) -> ResourceId {
        let stack = self.stack();
        self.machine
            .resource_named(stack, name)
            .expect("the resource should exist")
    }

    /// Assigns all ready work to an engine, restricted to the resources in `names` if any are
    /// given.
    fn assign(&mut self, member: &str, names: &[&str]) -> Vec<String> {
        let engine = self.engine(member);
        let stack = self.stack();
        let ready: Vec<Work> = self.machine.ready_in(stack, self.now_ms).collect();
        let mut items = Vec::new();
        for work in ready {
            let view = self
                .machine
                .work(work)
                .expect("ready work should be listed");
            let resource = self
                .machine
                .resource(view.resource)
                .expect("the resource should exist");
            if !names.is_empty() && !names.contains(&&**resource.name) {
                continue;
            }
            items.push(AssignItem {
                work: match work {
                    Work::Apply(resource) => AssignWork::Apply {
                        resource,
                        definition: view.definition,
                    },
                    Work::Probe(instance) => AssignWork::Probe { instance },
                    Work::Delete(instance) => AssignWork::Delete { instance },
                },
                engine,
                not_after_ms: self.now_ms + 10_000,
                chunk: None,
            });
        }
        if items.is_empty() {
            return vec!["no work is ready".to_owned()];
        }
        self.apply(CommandKind::Assign { items })
    }

    /// Assigns the named resources to an engine as a single chunk, in the given order. Resources
    /// that are no longer declared are deleted, and the rest are created or updated.
    fn chunk(&mut self, member: &str, names: &[&str]) -> Vec<String> {
        let engine = self.engine(member);
        let work = |name: &&str| {
            let id = self.resource(name);
            let view = self
                .machine
                .resource(id)
                .expect("the resource should exist");
            let desired = view.desired.and_then(|desired| desired.definition);
            match view.current.filter(|_| desired.is_none()) {
                Some(current) => AssignWork::Delete {
                    instance: current.id,
                },
                None => AssignWork::Apply {
                    resource: id,
                    definition: desired.expect("the resource should have a desired definition"),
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

    /// Returns the resource's latest assignment of `action`.
    pub(crate) fn assignment(&self, action: &str, name: &str) -> AssignmentView {
        let view = self.assignments.get(&(name.to_owned(), action.to_owned()));
        let Some(view) = view.cloned() else {
            panic!("{action} {name} should have been assigned");
        };
        view
    }

    /// Runs `report ACTION NAME RESULT …`, which reports a result for the resource's latest
    /// assignment.
    fn report(&mut self, action: &str, name: &str, result: &[&str]) -> Vec<String> {
        let view = self.assignment(action, name);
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
                partially_applied: left_something,
                message: words[1..].join(" ").into(),
                retry_after_ms: None,
                physical_id: None,
                partial_object: None,
                is_unproven: false,
            })
        };
        match words[0] {
            // Syntax: `done ID`, or `done ID PATH` to also set the `path` attribute.
            "done" => {
                let mut done = self.reported_object(view, id);
                if let Some(path) = words.get(2) {
                    done.values.truncate(1);
                    done.values.push(value(Some("path"), path));
                }
                ActionResult::Done(done)
            }
            // `waits ID` waits for a signal. `waits ID 5s` adds a timeout.
            kind @ ("waits" | "waits_for_inbox") => ActionResult::Done(ReportedObject {
                signal_wait: Some(SignalWait {
                    reads_inbox: kind == "waits_for_inbox",
                    timeout_ms: words.get(2).map(|time| milliseconds(time)),
                }),
                ..self.reported_object(view, id)
            }),
            "unhealthy" => ActionResult::Done(ReportedObject {
                unhealthy: true,
                ..self.reported_object(view, id)
            }),
            "gone" => ActionResult::Gone,
            "needs_replace" | "drift_needs_replace" => ActionResult::NeedsReplace {
                reason: words[1..].join(" ").into(),
                is_repair: words[0] == "drift_needs_replace",
                is_requested: false,
                may_share_name: false,
                cascade: Vec::new(),
            },
            "needs_replace_in_place" => ActionResult::NeedsReplace {
                reason: words[1..].join(" ").into(),
                is_repair: false,
                is_requested: false,
                may_share_name: true,
                cascade: Vec::new(),
            },
            // Syntax: `needs_replace_with INSTANCE…`
            "needs_replace_with" => ActionResult::NeedsReplace {
                reason: "shape".into(),
                is_repair: false,
                is_requested: false,
                may_share_name: true,
                cascade: words[1..]
                    .iter()
                    .map(|id| InstanceId(id.parse().expect("the instance id should be a number")))
                    .collect(),
            },
            "needs_permit" => ActionResult::NeedsPermit {
                reason: words[1..].join(" ").into(),
            },
            "declined" => ActionResult::Declined {
                reason: words[1..].join(" ").into(),
            },
            "no_verdict" => ActionResult::Indeterminate {
                message: words[1..].join(" ").into(),
                physical_id: None,
            },
            "conflict" => ActionResult::Conflict {
                message: "the name is taken".into(),
                physical_id: id,
            },
            "late_id" => ActionResult::LatePhysicalId {
                physical_id: id.expect("`late_id` requires a physical id"),
            },
            "absent" => ActionResult::Probed(ProbeResult::Absent),
            "lost" => {
                let id = words.get(2).map(|id| (*id).into());
                super::lost_creates::result(words[1], self.reported_object(view, id))
            }
            "as_aimed" => {
                ActionResult::Probed(ProbeResult::MatchesTarget(self.reported_object(view, id)))
            }
            "cannot_look" => ActionResult::Probed(ProbeResult::Inconclusive {
                candidates: Vec::new(),
                message: words[1..].join(" ").into(),
            }),
            "otherwise" => {
                ActionResult::Probed(ProbeResult::Differs(self.reported_object(view, id)))
            }
            "transient" => failure(ErrorClass::Transient, true, false),
            "final" => failure(ErrorClass::Final, true, false),
            "final_half_way" => failure(ErrorClass::Final, false, true),
            "pending" => failure(ErrorClass::Pending, true, false),
            "permanent" => failure(ErrorClass::Permanent, true, false),
            "half_way" | "unproven" => match failure(ErrorClass::Permanent, false, true) {
                ActionResult::Failed(failure) => ActionResult::Failed(Failure {
                    message: words[2..].join(" ").into(),
                    partial_object: id.as_ref().map(|id| {
                        Box::new(PartialObject {
                            values: self.reported_object(view, Some(id.clone())).values,
                            private: format!("how to delete {id}").into(),
                        })
                    }),
                    physical_id: id,
                    is_unproven: words[0] == "unproven",
                    ..failure
                }),
                other => other,
            },
            other => panic!("unknown result `{other}` in scenario"),
        }
    }

    fn reported_object(
        &self,
        view: &AssignmentView,
        physical_id: Option<std::sync::Arc<str>>,
    ) -> ReportedObject {
        let id = physical_id
            .clone()
            .or(view.physical_id.clone())
            .unwrap_or_else(|| "nameless".into());
        let id = id.split(ID_SUFFIX_SEPARATOR).next().unwrap_or_default();
        ReportedObject {
            physical_id,
            values: vec![value(None, id), value(Some("path"), &format!("/{id}"))],
            inputs: self.inputs(view),
            ..ReportedObject::default()
        }
    }

    fn inputs(&self, view: &AssignmentView) -> Vec<Input> {
        let (_, references) = self
            .machine
            .definition(view.definition)
            .expect("the definition should exist");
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

    /// Reports the same observation for a comma-separated list of resources, in one entry.
    fn observe(&mut self, names: &str, seen: &str) -> Vec<String> {
        let items = names.split(',').map(|name| self.observation(name, seen));
        let items = items.collect();
        self.apply(CommandKind::Observe { items })
    }

    fn observation(&self, name: &str, seen: &str) -> ObserveItem {
        let resource = self
            .machine
            .resource(self.resource(name))
            .expect("the resource should exist");
        let current = resource
            .current
            .expect("the resource should have a current instance");
        // `changed:chart` also reports that the file `chart` has been edited.
        let (seen, edited_file) = seen.split_once(':').unwrap_or((seen, ""));
        ObserveItem {
            edited_file: (!edited_file.is_empty()).then(|| edited_file.into()),
            instance: current.id,
            last_change: current.row.last_change,
            observation: match seen {
                "vanished" => DriftObservation::Vanished,
                "same" => DriftObservation::InSync,
                "changed" => DriftObservation::Changed {
                    difference: "content: edited by hand".into(),
                },
                other => panic!("unknown observation `{other}` in scenario"),
            },
        }
    }

    fn retry(&mut self, name: &str) -> Vec<String> {
        let request = self.request();
        let stack = self.stack();
        self.apply(CommandKind::Retry {
            request,
            stack,
            resource: name.into(),
        })
    }

    /// Sends a signal to the resource's current instance, or to the stack's `@inbox`.
    fn signal(&mut self, name: &str, id: Option<&str>) -> Vec<String> {
        let request = self.request();
        let instance = if name == "@inbox" {
            self.stack().inbox()
        } else {
            let resource = self.machine.resource(self.resource(name));
            let current = resource.expect("the resource should exist").current;
            current.expect("the resource should have an instance").id
        };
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
        let stack = self.stack();
        self.apply(CommandKind::ClearHook {
            request,
            stack,
            resource: name.into(),
            hook: Hook::from_name(hook).expect("the hook name should be valid"),
        })
    }

    fn import(&mut self, name: &str, physical_id: &str) -> Vec<String> {
        let request = self.request();
        let stack = self.stack();
        let object = ExistingObject {
            physical_id: physical_id.into(),
            ..ExistingObject::default()
        };
        let resource = name.into();
        self.apply(CommandKind::Import {
            request,
            stack,
            items: vec![Import { resource, object }],
        })
    }

    fn resolve(&mut self, name: &str, physical_id: Option<&str>, tainted: bool) -> Vec<String> {
        let request = self.request();
        let stack = self.stack();
        self.apply(CommandKind::Resolve {
            tainted,
            request,
            stack,
            resource: name.into(),
            instance: None,
            physical_id: physical_id.map(Into::into),
        })
    }

    /// Prints the stored attributes and private provider data of the resource's instances.
    fn show_stored_data(&self, name: &str) -> Vec<String> {
        let resource = self.resource(name);
        let current = self
            .machine
            .resource(resource)
            .expect("the resource should exist")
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

    /// Prints an engine's assignments and whether each has been revoked.
    fn show_assignments(&self, member: &str) -> Vec<String> {
        let line = |view: AssignmentView| {
            let end = match view.revoked {
                true => "revoked unless already started",
                false if view.update == Some(UpdateAccess::Verify) => "must not change the object",
                false => "active",
            };
            format!("{} {}: {end}", view.action, view.name)
        };
        let calls = self.machine.assignments_of(self.engine(member));
        calls.map(line).collect()
    }

    /// Prints the stack, its resources and their instances, each with its wait reason.
    fn show(&self) -> Vec<String> {
        let Some(stack) = self.stack.and_then(|stack| self.machine.stack(stack)) else {
            return vec!["no stack".to_owned()];
        };
        let mut lines = vec![format!(
            "demo: {} at revision {}",
            stack.status.as_str(),
            stack.row.revision
        )];
        for id in self.machine.resources_after(stack.id, None) {
            let view = self
                .machine
                .resource(id)
                .expect("the resource should exist");
            let reason = self.machine.explain(id).expect("the resource should exist");
            let phase = view.phase.map_or("unlisted", |phase| phase.as_str());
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
        let reason = match reason.expect("the instance should exist") {
            WaitReason::Settled => String::new(),
            reason => format!(", {reason}"),
        };
        format!(
            "  instance {} {}{named}, {wanted}{reason}",
            instance.id,
            format_observed(row.observed)
        )
    }
}

fn format_observed(observed: ObservedState) -> &'static str {
    match observed {
        ObservedState::Absent => "absent",
        ObservedState::Unknown => "unknown",
        ObservedState::Present { healthy: true } => "present",
        ObservedState::Present { healthy: false } => "present, unhealthy",
    }
}

fn format_event(event: &Event) -> String {
    let resource = event
        .resource
        .as_ref()
        .map(|(_, name)| format!(" {name}"))
        .unwrap_or_default();
    let failed = match event.action {
        Some((action, Some(StackActionResult::Failed))) => format!(" ({} failed)", action.as_str()),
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
