//! Tests that a log entry writes and examines a bounded part of a long dependency list, or of the
//! many dependents of a replacement.

use anneal_statemachine::command::{
    ActionResult, AssignItem, AssignWork, Change, ChangeStack, CommandKind, CommitStaged,
    ConfigurationSteps, Consent, Difference, DriftObservation, ObserveItem, PlanItem, PlanPermits,
    PlannedStep, Reference, RegisterEngine, ReplacementPolicy, ReportItem, ReportedObject,
    SetResource, Settings, StagePart, StepActions,
};
use anneal_statemachine::id::{EngineRef, InstanceId, RequestId, StackId};
use anneal_statemachine::level::{Feature, NEWEST};
use anneal_statemachine::outcome::{Applied, Outcome};
use anneal_statemachine::row::{ActionSet, InstanceRow, RowKey, RowValue};
use anneal_statemachine::view::{Status, Work};

use crate::member::{Member, test_resource};

/// Number of dependencies or dependents. Their ids span three pages.
const MANY: usize = 600;
/// Both limits on the work of a log entry.
const PER_ENTRY: usize = 50;
const CHAIN: usize = PER_ENTRY + 10;
/// The incarnation is the log index of the registration.
const ENGINE: EngineRef = EngineRef {
    member: 1,
    incarnation: 3,
};

struct Cluster {
    member: Member,
    requests: u8,
}

impl Cluster {
    /// Returns a cluster at feature `level`, whose only stack has converged to `resources`.
    fn new(level: u32, resources: Vec<SetResource>) -> Cluster {
        let mut member = Member::at_level(level);
        member.apply(CommandKind::ClusterSettings {
            request: RequestId([0; 16]),
            settings: Settings {
                items_per_entry: PER_ENTRY as u32,
                tells_per_entry: PER_ENTRY as u32,
                ..Settings::default()
            },
        });
        member.apply(CommandKind::RegisterEngine(RegisterEngine {
            member: 1,
            host: "a".into(),
            address: "127.0.0.1:7400".into(),
            capacity: 1,
            offers: vec!["thing".into()],
            labels: Vec::new(),
            previous_incarnation: None,
            retry_policies: Vec::new(),
        }));
        let mut cluster = Cluster {
            member,
            requests: 0,
        };
        let difference = Difference {
            set: resources,
            ..Difference::new(Consent::Submission)
        };
        cluster.submit(Change::Create { difference });
        cluster.converge();
        cluster
    }

    fn stack(&self) -> StackId {
        let stack = self.member.machine.stack_named("default", "large");
        stack.expect("the stack should exist")
    }

    fn current(&self, name: &str) -> (InstanceId, &InstanceRow) {
        let machine = &self.member.machine;
        let id = machine.resource_named(self.stack(), name).unwrap();
        let current = machine.resource(id).unwrap().current.unwrap();
        (current.id, current.row)
    }

    /// Applies an entry, and checks that a member that has just restarted does the same.
    fn apply(&mut self, kind: CommandKind) -> Applied {
        let expected = self.member.restarted().apply(kind.clone());
        let applied = self.member.apply(kind);
        assert!(applied == expected, "a restarted member should agree");
        applied
    }

    fn submit(&mut self, change: Change) -> Applied {
        self.requests += 1;
        let applied = self.apply(CommandKind::ChangeStack(ChangeStack {
            request: RequestId([self.requests; 16]),
            namespace: "default".into(),
            name: "large".into(),
            author: None,
            change,
            credentials: None,
        }));
        assert!(matches!(applied.outcome, Outcome::Stack(_)));
        applied
    }

    fn update(&mut self, set: Vec<SetResource>, remove: &[&str]) -> Applied {
        let stack = self.member.machine.stack(self.stack()).unwrap();
        let base = stack.row.revision;
        let difference = Difference {
            set,
            remove: remove.iter().map(|name| (*name).into()).collect(),
            ..Difference::new(Consent::Submission)
        };
        self.submit(Change::Update { base, difference })
    }

    fn ready(&self) -> Vec<Work> {
        self.member.machine.ready_in(self.stack(), 0).collect()
    }

    /// Finishes the work that earlier entries have left. Nothing may be ready in the meantime.
    fn advance(&mut self) -> Vec<Applied> {
        let mut entries = Vec::new();
        while self.member.machine.wants_advance() {
            assert_eq!(self.ready(), []);
            entries.push(self.apply(CommandKind::Advance));
        }
        entries
    }

    /// Assigns all ready work, and reports `result` for each action. Returns the two entries.
    fn run_ready(&mut self, result: &ActionResult) -> [Applied; 2] {
        let item = |work| AssignItem {
            work: match work {
                Work::Apply(resource) => AssignWork::Apply {
                    resource,
                    definition: self.member.machine.work(work).unwrap().definition,
                },
                Work::Delete(instance) => AssignWork::Delete { instance },
                Work::Probe(instance) => AssignWork::Probe { instance },
            },
            engine: ENGINE,
            not_after_ms: 1,
            chunk: None,
        };
        let items: Vec<AssignItem> = self.ready().into_iter().map(item).collect();
        assert!(!items.is_empty(), "some work should be ready");
        let assigned = self.apply(CommandKind::Assign { items });
        let Outcome::Assigned(results) = &assigned.outcome else {
            panic!("`Assign` should return per-item results");
        };
        let assignments = results.iter().map(|result| result.clone().unwrap());
        let items = assignments.map(|assignment| ReportItem {
            id_scope: Default::default(),
            instance: assignment.instance,
            token: assignment.token,
            engine: ENGINE,
            result: result.clone(),
        });
        let items = items.collect();
        let reported = self.apply(CommandKind::Report { items });
        [assigned, reported]
    }

    fn converge(&mut self) -> Vec<Applied> {
        let mut entries = self.advance();
        while self.member.machine.stack(self.stack()).unwrap().status != Status::Converged {
            entries.extend(self.run_ready(&done()));
            entries.extend(self.advance());
        }
        entries
    }

    /// Changes the hub, whose provider then requires a replacement. Returns the entry of that report.
    fn replace_hub(&mut self, cascade: Vec<InstanceId>) -> Applied {
        self.update(vec![hub("second")], &[]);
        self.advance();
        let [_, reported] = self.run_ready(&needs_replace(cascade));
        reported
    }

    /// Counts the resources whose action is scheduled, even while the stack starts no action.
    fn scheduled(&self) -> usize {
        let stack = self.member.machine.stack(self.stack()).unwrap();
        stack.counts.ready as usize
    }
}

fn needs_replace(cascade: Vec<InstanceId>) -> ActionResult {
    ActionResult::NeedsReplace {
        reason: "name".into(),
        is_repair: false,
        is_requested: true,
        may_share_name: true,
        cascade,
    }
}

fn done() -> ActionResult {
    ActionResult::Done(ReportedObject::default())
}

fn leaf_names() -> impl Iterator<Item = String> {
    (0..MANY).map(|at| format!("leaf{at}"))
}

/// Returns resource `name`, with a definition that differs for each `version`.
fn versioned(name: &str, version: &str) -> SetResource {
    SetResource {
        name: name.into(),
        ..test_resource(&format!("{name} {version}"), None)
    }
}

fn sink(version: &str, dependencies: usize) -> SetResource {
    let mut sink = versioned("sink", version);
    let names = leaf_names().take(dependencies).map(Into::into);
    sink.definition.as_mut().unwrap().depends_on = names.collect();
    sink
}

/// Returns a stateful sink, and leaves that are recreated without approval if they vanish.
fn sink_shape() -> Vec<SetResource> {
    let leaves = leaf_names().map(|name| {
        let mut leaf = test_resource(&name, None);
        let traits = &mut leaf.definition.as_mut().unwrap().traits;
        (traits.stateless, traits.host_bound) = (true, true);
        leaf
    });
    leaves.chain([sink("first", MANY)]).collect()
}

fn hub(version: &str) -> SetResource {
    let mut hub = versioned("hub", version);
    hub.definition.as_mut().unwrap().policy.replacement = ReplacementPolicy::DeleteFirst;
    hub
}

/// Returns a hub and its dependents. If `is_chain` is set, each leaf depends on the previous one.
fn hub_shape(replace_only: bool, is_chain: bool) -> Vec<SetResource> {
    let mut resources = vec![hub("first")];
    for name in leaf_names().take(if is_chain { CHAIN } else { MANY }) {
        let previous = &resources[if is_chain { resources.len() - 1 } else { 0 }];
        let mut leaf = test_resource(&name, Some(&previous.name));
        leaf.definition.as_mut().unwrap().traits.replace_only = replace_only;
        resources.push(leaf);
    }
    resources
}

/// Counts the ids and names of dependencies in the rows that an entry has written.
fn edges_written(applied: &Applied) -> usize {
    let values = applied.rows.iter().filter_map(|row| row.value.as_ref());
    let counts = values.map(|value| match value {
        RowValue::Instance(row) => row.edge_lists().map(|list| list.len()).sum(),
        RowValue::Resource(row) => {
            let desired = row.desired.as_ref();
            row.requires.len() + desired.map_or(0, |desired| desired.depends_on.len())
        }
        RowValue::DeclaredEdges(row) => row.requires.len() + row.depends_on.len(),
        RowValue::EdgePage(row) => {
            row.requires.len() + row.before_differs.len() + row.after_differs.len()
        }
        _ => 0,
    });
    counts.sum()
}

fn edge_rows(applied: &Applied) -> usize {
    let keys = applied.rows.iter().map(|row| &row.key);
    keys.filter(|key| matches!(key, RowKey::DeclaredEdges(_) | RowKey::EdgePage(..)))
        .count()
}

/// Allows for the rows of the stack, the hub and the cluster, and for a grant per dependent.
fn assert_bounded(applied: &Applied) {
    let rows = applied.rows.len();
    assert!(rows <= 2 * PER_ENTRY + 10, "an entry wrote {rows} rows");
}

#[test]
fn update_writes_only_the_dependencies_that_it_changes() {
    let mut cluster = Cluster::new(NEWEST, sink_shape());
    let submitted = cluster.update(vec![sink("second", MANY)], &[]);
    let entries = cluster.converge();
    assert_eq!(entries.len(), 2);
    assert_eq!(
        entries
            .iter()
            .chain([&submitted])
            .map(edges_written)
            .sum::<usize>(),
        0
    );

    cluster.update(vec![sink("third", MANY - 1)], &[]);
    let entries = cluster.converge();
    assert_eq!(Vec::from_iter(entries.iter().map(edge_rows)), [1, 1]);
    assert_eq!(cluster.current("sink").1.requires.len(), MANY - 1);

    cluster.update(vec![sink("fourth", 1)], &[]);
    cluster.converge();
    cluster.member = cluster.member.restarted();
    assert_eq!(cluster.current("sink").1.requires.len(), 1);
}

#[test]
fn vanishing_dependency_rewrites_one_page() {
    let mut cluster = Cluster::new(NEWEST, sink_shape());
    for (at, name) in leaf_names().enumerate() {
        let (instance, row) = cluster.current(&name);
        let items = vec![ObserveItem {
            edited_file: None,
            instance,
            last_change: row.last_change,
            observation: DriftObservation::Vanished,
        }];
        let applied = if at.is_multiple_of(100) {
            cluster.apply(CommandKind::Observe { items })
        } else {
            cluster.member.apply(CommandKind::Observe { items })
        };
        assert_eq!(edge_rows(&applied), 1);
        assert!(edges_written(&applied) < 256);
    }
    assert!(cluster.current("sink").1.requires.is_empty());
    cluster.converge();
    assert_eq!(cluster.current("sink").1.requires.len(), MANY);
}

#[test]
fn lists_of_an_earlier_level_move_out_when_their_owner_is_written() {
    let mut cluster = Cluster::new(Feature::EdgeRows.since() - 1, sink_shape());
    cluster.update(vec![sink("second", MANY)], &[]);
    let entries = cluster.converge();
    assert_eq!(entries.iter().map(edge_rows).sum::<usize>(), 0);
    assert!(edges_written(&entries[0]) >= 3 * MANY);
    let requires = cluster.current("sink").1.requires.clone();

    let mut entries = vec![cluster.apply(CommandKind::FeatureLevel { level: NEWEST })];
    entries.extend(cluster.advance());
    entries.push(cluster.update(vec![sink("third", MANY)], &[]));
    entries.extend(cluster.converge());
    assert_eq!(entries.iter().map(edge_rows).sum::<usize>(), 1 + 3);
    cluster.member = cluster.member.restarted();
    assert_eq!(cluster.current("sink").1.requires, requires);
}

#[test]
fn deleted_sink_frees_its_dependencies_over_several_entries() {
    let mut cluster = Cluster::new(NEWEST, sink_shape());
    let leaves: Vec<String> = leaf_names().collect();
    let names = ["sink"]
        .into_iter()
        .chain(leaves.iter().map(String::as_str));
    cluster.update(Vec::new(), &Vec::from_iter(names));
    cluster.advance();
    assert_eq!(cluster.ready(), [Work::Delete(cluster.current("sink").0)]);
    cluster.run_ready(&done());
    assert_eq!(cluster.advance().len(), MANY / PER_ENTRY - 1);
    assert_eq!(cluster.ready().len(), MANY);
}

#[test]
fn early_deletion_rewrites_a_bounded_number_of_dependents() {
    let mut cluster = Cluster::new(NEWEST, hub_shape(false, false));
    let old = cluster.current("hub").0;
    cluster.replace_hub(Vec::new());
    assert_eq!(cluster.ready(), [Work::Delete(old)]);
    cluster.run_ready(&done()).iter().for_each(assert_bounded);
    cluster.member = cluster.member.restarted();
    assert!(leaf_names().all(|name| cluster.current(&name).1.requires.is_empty()));

    cluster.converge().iter().for_each(assert_bounded);
    let new = cluster.current("hub").0;
    assert!(leaf_names().all(|name| cluster.current(&name).1.requires == [new].into()));
}

#[test]
fn cascade_reaches_every_dependent_before_any_deletion_starts() {
    for is_reported in [false, true] {
        let mut cluster = Cluster::new(NEWEST, hub_shape(!is_reported, false));
        let old = cluster.current("hub").0;
        let leaves: Vec<InstanceId> = leaf_names().map(|name| cluster.current(&name).0).collect();
        let cascade = if is_reported {
            leaves.clone()
        } else {
            Vec::new()
        };
        assert_bounded(&cluster.replace_hub(cascade));

        let items = vec![AssignItem {
            work: AssignWork::Delete { instance: old },
            engine: ENGINE,
            not_after_ms: 1,
            chunk: None,
        }];
        let refused = cluster.apply(CommandKind::Assign { items }).outcome;
        assert!(matches!(refused, Outcome::Assigned(results) if results[0].is_err()));
        let entries = cluster.advance();
        assert_eq!(entries.len(), MANY / PER_ENTRY - 1);
        entries.iter().for_each(assert_bounded);

        assert_eq!(
            cluster.ready(),
            Vec::from_iter(leaves.into_iter().map(Work::Delete))
        );
        cluster.run_ready(&done());
        assert_eq!(cluster.ready(), [Work::Delete(old)]);
        cluster.converge();
    }
}

#[test]
fn cascade_follows_a_long_chain_over_several_entries() {
    let mut cluster = Cluster::new(NEWEST, hub_shape(true, true));
    let last = cluster.current(&format!("leaf{}", CHAIN - 1)).0;
    assert_bounded(&cluster.replace_hub(Vec::new()));
    assert_eq!(cluster.advance().len(), 1);
    assert_eq!(cluster.ready(), [Work::Delete(last)]);
}

#[test]
fn sink_in_a_cascade_frees_its_replaced_dependencies_over_several_entries() {
    let leaves = |version| leaf_names().map(move |name| versioned(&name, version));
    let mut sink = versioned("sink", "first");
    let definition = sink.definition.as_mut().unwrap();
    definition.traits.replace_only = true;
    // The list is not sorted, and omits the first dependency.
    definition.depends_on = vec!["leaf0".into()];
    definition.references = Vec::from_iter(leaf_names().skip(1).map(|name| Reference {
        resource: name.into(),
        attribute: None,
    }));
    let mut cluster = Cluster::new(NEWEST, leaves("first").chain([sink]).collect());
    cluster.update(leaves("second").collect(), &[]);
    cluster.advance();
    cluster.run_ready(&needs_replace(Vec::new()));
    cluster.advance();
    assert_eq!(cluster.ready(), [Work::Delete(cluster.current("sink").0)]);

    cluster.run_ready(&done());
    assert!(cluster.scheduled() <= PER_ENTRY);
    assert!(cluster.advance().len() >= MANY / PER_ENTRY - 1);
    assert_eq!(cluster.ready().len(), MANY);
    cluster.converge();
}

#[test]
fn step_of_a_plan_is_scheduled_once_and_over_several_entries() {
    let leaves = |version| leaf_names().map(move |name| versioned(&name, version));
    let mut cluster = Cluster::new(NEWEST, leaves("first").chain([hub("first")]).collect());
    let (stack, old) = (cluster.stack(), cluster.current("hub").0);
    let stage = RequestId([200; 16]);
    let items = leaf_names().map(|name| PlanItem::new(name, ActionSet::UPDATE));
    cluster.apply(CommandKind::StagePart(StagePart {
        stage,
        part: 0,
        stack: Some(stack),
        set: leaves("second").collect(),
        remove: vec!["hub".into()],
        plan: items
            .chain([PlanItem::new("hub", ActionSet::DELETE)])
            .collect(),
    }));
    let step = PlannedStep::new;
    let order = vec![
        step(StepActions::DeleteFirst(vec![old]), Vec::new()),
        step(
            StepActions::Apply(leaf_names().map(Into::into).collect()),
            vec![0],
        ),
    ];
    let plan = PlanPermits {
        template_order: Vec::new(),
        is_from_heat: false,
        items: Vec::new(),
        configuration: Some(ConfigurationSteps {
            order,
            ..ConfigurationSteps::default()
        }),
    };
    let change = ChangeStack {
        request: RequestId([201; 16]),
        namespace: "default".into(),
        name: "large".into(),
        author: None,
        change: Change::Update {
            base: cluster.member.machine.stack(stack).unwrap().row.revision,
            difference: Difference {
                consent: Consent::Permits(Box::new(plan)),
                ..Difference::new(Consent::Submission)
            },
        },
        credentials: None,
    };
    cluster.apply(CommandKind::CommitStaged(CommitStaged {
        stage,
        parts: 1,
        change,
    }));
    while cluster.member.machine.wants_advance() {
        assert_eq!(cluster.scheduled(), 0);
        cluster.member.apply(CommandKind::Advance);
    }
    assert_eq!(cluster.ready(), [Work::Delete(old)]);

    cluster.run_ready(&done());
    for entries in 1..MANY / PER_ENTRY {
        assert_eq!(cluster.scheduled(), entries * PER_ENTRY);
        assert_eq!(cluster.ready(), []);
        cluster.apply(CommandKind::Advance);
    }
    assert_eq!(cluster.ready().len(), MANY);
}
