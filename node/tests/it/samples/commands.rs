//! Sample commands that cover every command kind and every variant of their fields.

use anneal_statemachine::{
    command::{
        ActionResult, AssignItem, AssignWork, Blob, Change, ChangeStack, Command, CommandKind,
        CommitStaged, Consent, Definition, Difference, DriftObservation, ErrorClass, Failure, Hook,
        Input, ObserveItem, PartialObject, ProbeResult, RegisterEngine, ReportItem, ReportedObject,
        SetResource, SignalWait, StackAction, StagePart, Stamp, Value,
    },
    id::{InstanceId, ResourceId, Revision, StackId, Token},
};
use bytes::Bytes;

use super::{
    ENGINE, Sample, access, consent, digest, extended_options, first_release_settings, imports,
    options, policy, references, request, sample, settings, traits,
};

pub(crate) fn all() -> Vec<Sample<Command>> {
    let mut all: Vec<_> = kinds()
        .into_iter()
        .chain(changes())
        .chain(access::commands())
        .chain(super::records::commands())
        .chain(consent::commands())
        .chain(super::permits::commands())
        .chain(super::templates::commands())
        .chain(super::hosts::commands())
        .chain(super::lost_creates::commands())
        .chain(super::chosen_heal::commands())
        .chain(super::call_states::commands())
        .chain(super::check_pauses::commands())
        .chain(super::last_apply::commands())
        .chain(super::recorded::commands())
        .map(|(name, kind)| {
            let stamp = Stamp {
                state_ms: 11,
                wall_ms: 1_700_000_000_000,
            };
            sample(name, Command { stamp, kind })
        })
        .collect();
    all.sort_by_key(|sample| sample.name);
    all
}

fn kinds() -> Vec<(&'static str, CommandKind)> {
    let request = request();
    let stack = StackId(9);
    vec![
        (
            "register_engine",
            CommandKind::RegisterEngine(RegisterEngine {
                member: 3,
                host: "host-a".into(),
                address: "three:7400".into(),
                capacity: 64,
                offers: vec!["Anneal::File".into(), "OS::Heat::None".into()],
                labels: vec![("zone".into(), "b".into())],
                previous_incarnation: None,
                retry_policies: Vec::new(),
            }),
        ),
        (
            "register_engine_after",
            CommandKind::RegisterEngine(RegisterEngine {
                member: 3,
                host: "host-a".into(),
                address: "three:7400".into(),
                capacity: 64,
                offers: vec!["Anneal::File".into()],
                labels: Vec::new(),
                previous_incarnation: Some(17),
                retry_policies: Vec::new(),
            }),
        ),
        ("expire_engine", CommandKind::ExpireEngine(ENGINE)),
        ("drain_engine", CommandKind::DrainEngine(ENGINE)),
        (
            "forget_host",
            CommandKind::ForgetHost {
                request,
                host: "host-a".into(),
            },
        ),
        ("stage_part", stage_part(None)),
        ("stage_part_of_a_stack", stage_part(Some(StackId(7)))),
        (
            "commit_staged",
            CommandKind::CommitStaged(CommitStaged {
                stage: request,
                parts: 3,
                change: change(Change::Update {
                    base: Revision(4),
                    difference: difference(),
                }),
            }),
        ),
        (
            "commit_staged_by_somebody",
            CommandKind::CommitStaged(CommitStaged {
                stage: request,
                parts: 3,
                change: ChangeStack {
                    author: Some("ann@desk".into()),
                    ..change(Change::Create {
                        difference: renamed(),
                    })
                },
            }),
        ),
        ("advance", CommandKind::Advance),
        (
            "assign",
            CommandKind::Assign {
                items: assignments(),
            },
        ),
        ("report", CommandKind::Report { items: reports() }),
        (
            "report_left",
            CommandKind::Report {
                items: vec![tainted_report()],
            },
        ),
        (
            "report_with_id_scope",
            CommandKind::Report {
                items: vec![report_with_id_scope()],
            },
        ),
        (
            "report_remarked",
            CommandKind::Report {
                items: vec![report_with_remark()],
            },
        ),
        (
            "observe",
            CommandKind::Observe {
                items: observations(),
            },
        ),
        (
            "report_flow_waits",
            CommandKind::Report {
                items: flow_wait_reports(),
            },
        ),
        (
            "report_waiting",
            CommandKind::Report {
                items: vec![waiting_report()],
            },
        ),
        (
            "signal",
            CommandKind::Signal {
                request,
                instance: InstanceId(5),
                id: Some("server-1".into()),
                body: Bytes::from_static(b"{\"status\":\"SUCCESS\"}"),
            },
        ),
        (
            "clear_hook",
            CommandKind::ClearHook {
                request,
                stack,
                resource: "web".into(),
                hook: Hook::PostDelete,
            },
        ),
        (
            "pause_cluster",
            CommandKind::PauseCluster {
                request,
                paused: true,
            },
        ),
        ("begin_anew", CommandKind::Rebootstrap),
        (
            "drain_member",
            CommandKind::DrainMember {
                request,
                member: 2,
                drained: true,
            },
        ),
        (
            "take_note",
            CommandKind::AuditNote {
                request,
                action: "remove".into(),
                target: "member 2 at 10.0.0.2:7400".into(),
            },
        ),
        (
            "declare_types",
            CommandKind::DeclareTypes {
                types: vec![
                    (
                        "shop::Invoice".into(),
                        Some(bytes::Bytes::from_static(b"schema")),
                    ),
                    ("shop::Order".into(), None),
                ],
            },
        ),
        (
            "asked",
            CommandKind::Audited {
                caller: "ci, from 10.0.0.7".into(),
                trace: None,
                kind: Box::new(CommandKind::PauseCluster {
                    request,
                    paused: false,
                }),
            },
        ),
        (
            "asked_and_traced",
            CommandKind::Audited {
                caller: "ci, from 10.0.0.7".into(),
                trace: Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".into()),
                kind: Box::new(CommandKind::Rebootstrap),
            },
        ),
        (
            "retry",
            CommandKind::Retry {
                request,
                stack,
                resource: "web".into(),
            },
        ),
        (
            "resolve",
            CommandKind::Resolve {
                tainted: false,
                request,
                stack,
                resource: "web".into(),
                instance: Some(InstanceId(5)),
                physical_id: Some("i-1".into()),
            },
        ),
        (
            "import",
            CommandKind::Import {
                request,
                stack,
                items: imports(),
            },
        ),
        ("fire_deadlines", CommandKind::FireDeadlines),
        (
            "expire_history",
            CommandKind::ExpireHistory {
                stack,
                revisions_through: Revision(2),
                events_before: 50,
            },
        ),
        ("expire_requests", CommandKind::ExpireRequests),
        (
            "cluster_settings",
            CommandKind::ClusterSettings {
                request,
                settings: first_release_settings(),
            },
        ),
        (
            "cluster_settings_in_full",
            CommandKind::ClusterSettings {
                request,
                settings: settings(),
            },
        ),
        (
            "mark_health",
            CommandKind::MarkHealth {
                request,
                stack,
                resource: "web".into(),
                unhealthy: true,
                reason: "it answers nobody".into(),
                with_next_change: false,
            },
        ),
        (
            "mark_health_with_next_change",
            CommandKind::MarkHealth {
                request,
                stack,
                resource: "web".into(),
                unhealthy: true,
                reason: "".into(),
                with_next_change: true,
            },
        ),
        ("feature_level", CommandKind::FeatureLevel { level: 2 }),
        (
            "allocate_member_id",
            CommandKind::AllocateMemberId { request },
        ),
    ]
}

fn renamed() -> Difference {
    let mut difference = difference();
    let definitions = difference.set.iter_mut().map(|set| &mut set.definition);
    for definition in definitions.flatten() {
        definition.policy.moved_from = Some("earlier".into());
    }
    difference
}

pub(super) fn change(change: Change) -> ChangeStack {
    ChangeStack {
        request: request(),
        namespace: "default".into(),
        name: "shop".into(),
        author: None,
        change,
        credentials: None,
    }
}

fn changes() -> Vec<(&'static str, CommandKind)> {
    let (base, to) = (Revision(4), Revision(2));
    let rollback = Change::Rollback {
        base,
        to,
        difference: difference(),
        failed: Some(Revision(4)),
    };
    [
        (
            "change_create",
            Change::Create {
                difference: difference(),
            },
        ),
        (
            "change_update",
            Change::Update {
                base,
                difference: Difference::new(Consent::Submission),
            },
        ),
        (
            "change_importing",
            Change::Update {
                base,
                difference: Difference {
                    imports: imports(),
                    ..Difference::new(Consent::Submission)
                },
            },
        ),
        ("change_rollback", rollback),
        (
            "change_delete",
            Change::Delete {
                base: None,
                is_planned: false,
            },
        ),
        (
            "change_delete_at",
            Change::Delete {
                base: Some(base),
                is_planned: false,
            },
        ),
        ("change_pause", Change::Pause),
        ("change_resume", Change::Resume),
        (
            "change_cancel",
            Change::Cancel {
                allow_finish: false,
            },
        ),
        (
            "change_cancel_gently",
            Change::Cancel { allow_finish: true },
        ),
        (
            "change_operated",
            Change::Update {
                base,
                difference: Difference {
                    options: Some(extended_options()),
                    action: Some(StackAction::Suspend),
                    ..Difference::new(Consent::Submission)
                },
            },
        ),
        (
            "change_going_on",
            Change::Update {
                base,
                difference: Difference {
                    parameters: Some(blob(4)),
                    automatic: true,
                    ..Difference::new(Consent::Submission)
                },
            },
        ),
        (
            "change_recorded",
            Change::Update {
                base,
                difference: Difference {
                    record: Some(blob(5)),
                    ..Difference::new(Consent::Submission)
                },
            },
        ),
        (
            "change_idle",
            Change::Update {
                base,
                difference: Difference {
                    is_idle: true,
                    ..Difference::new(Consent::Submission)
                },
            },
        ),
        ("change_abandon", Change::Abandon { base: Some(base) }),
        ("change_begin_check", Change::BeginCheck),
        (
            "change_end_check",
            Change::EndCheck {
                start_index: 70,
                findings: Some("web: it has vanished".into()),
            },
        ),
        (
            "change_take_snapshot",
            Change::TakeSnapshot {
                name: "before".into(),
                has_data: false,
            },
        ),
        (
            "change_take_snapshot_with_data",
            Change::TakeSnapshot {
                name: "before".into(),
                has_data: true,
            },
        ),
        (
            "change_delete_snapshot",
            Change::DeleteSnapshot { id: request() },
        ),
    ]
    .map(|(name, variant)| (name, CommandKind::ChangeStack(change(variant))))
    .into()
}

fn blob(byte: u8) -> Blob {
    Blob {
        digest: digest(byte),
        bytes: Bytes::from_static(b"content"),
    }
}

fn stage_part(stack: Option<StackId>) -> CommandKind {
    CommandKind::StagePart(StagePart {
        stage: request(),
        part: 2,
        stack,
        set: vec![set_resource()],
        remove: vec!["old".into()],
        plan: Vec::new(),
    })
}

pub(super) fn set_resource() -> SetResource {
    SetResource {
        name: "web".into(),
        definition: Some(Definition {
            digest: digest(1),
            type_name: "Anneal::File".into(),
            body: Bytes::from_static(b"body"),
            references: references(),
            depends_on: vec!["disk".into()],
            policy: policy(),
            traits: traits(),
        }),
        fragment: blob(2),
        parameters_used: vec!["size".into()],
    }
}

fn difference() -> Difference {
    let off = SetResource {
        definition: None,
        name: "off".into(),
        ..set_resource()
    };
    Difference {
        set: vec![set_resource(), off],
        remove: vec!["old".into()],
        head: Some(blob(3)),
        parameters: Some(blob(4)),
        options: Some(options()),
        imports: Vec::new(),
        action: None,
        automatic: false,
        record: None,
        is_idle: false,
        warnings: Default::default(),
        apply_record: Default::default(),
        consent: Consent::Submission,
    }
}

fn assignments() -> Vec<AssignItem> {
    let item = |work, chunk| AssignItem {
        work,
        engine: ENGINE,
        not_after_ms: 99,
        chunk,
    };
    let make = AssignWork::Apply {
        resource: ResourceId(4),
        definition: digest(1),
    };
    vec![
        item(make, Some(0)),
        item(
            AssignWork::Probe {
                instance: InstanceId(5),
            },
            None,
        ),
        item(
            AssignWork::Delete {
                instance: InstanceId(6),
            },
            Some(1),
        ),
    ]
}

fn done() -> ReportedObject {
    ReportedObject {
        physical_id: Some("i-1".into()),
        values: vec![
            Value {
                name: Some("address".into()),
                digest: digest(5),
                bytes: Bytes::from_static(b"\"10.0.0.1\""),
                sensitive: true,
            },
            Value {
                name: None,
                digest: digest(6),
                bytes: Bytes::from_static(b"\"i-1\""),
                sensitive: false,
            },
        ],
        private: Some(Bytes::from_static(b"private")),
        properties: Some(Bytes::from_static(b"{}")),
        inputs: vec![Input {
            resource: "db".into(),
            attribute: Some("address".into()),
            digest: digest(7),
        }],
        unhealthy: true,
        may_be_adopted: false,
        remark: None,
        signal_wait: None,
    }
}

fn report_with_remark() -> ReportItem {
    ReportItem {
        id_scope: Default::default(),
        instance: InstanceId(5),
        token: Token(77),
        engine: ENGINE,
        result: ActionResult::Done(ReportedObject {
            remark: Some("a remark".into()),
            ..ReportedObject::default()
        }),
    }
}

fn report_with_id_scope() -> ReportItem {
    use anneal_statemachine::command::{IdScope, ReportedScope};
    let scope = |location, account| IdScope { location, account };
    ReportItem {
        id_scope: ReportedScope {
            scope: scope(7, 8),
            shared: true,
            unscoped_holder: Some((InstanceId(4), scope(9, 0))),
        },
        ..report_with_remark()
    }
}

fn waiting_report() -> ReportItem {
    ReportItem {
        result: ActionResult::Done(ReportedObject {
            signal_wait: Some(SignalWait {
                reads_inbox: false,
                timeout_ms: Some(3_600_000),
            }),
            ..ReportedObject::default()
        }),
        ..report_with_remark()
    }
}

fn flow_wait_reports() -> Vec<ReportItem> {
    let mut items = vec![waiting_report(), tainted_report()];
    for item in &mut items {
        match &mut item.result {
            ActionResult::Done(ReportedObject {
                signal_wait: Some(wait),
                ..
            }) => wait.reads_inbox = true,
            ActionResult::Failed(failure) => failure.class = ErrorClass::Pending,
            other => panic!("unexpected sample {other:?}"),
        }
    }
    items
}

fn tainted_report() -> ReportItem {
    let left = PartialObject {
        values: done().values,
        private: Bytes::from_static(b"private"),
    };
    ReportItem {
        id_scope: Default::default(),
        instance: InstanceId(5),
        token: Token(77),
        engine: ENGINE,
        result: ActionResult::Failed(Failure {
            class: ErrorClass::Transient,
            before_effect: false,
            partially_applied: true,
            message: "half-way".into(),
            retry_after_ms: None,
            physical_id: Some("i-1".into()),
            partial_object: Some(Box::new(left)),
            is_unproven: false,
        }),
    }
}

fn reports() -> Vec<ReportItem> {
    let failed = |class| {
        ActionResult::Failed(Failure {
            class,
            before_effect: true,
            partially_applied: true,
            message: "quota".into(),
            retry_after_ms: Some(500),
            physical_id: Some("i-1".into()),
            partial_object: None,
            is_unproven: false,
        })
    };
    let id = || Some("i-1".into());
    let results = [
        ActionResult::Done(done()),
        ActionResult::Done(ReportedObject::default()),
        ActionResult::NeedsReplace {
            reason: "size".into(),
            is_repair: false,
            is_requested: false,
            may_share_name: false,
            cascade: Vec::new(),
        },
        ActionResult::Declined {
            reason: "revoked".into(),
        },
        failed(ErrorClass::Transient),
        failed(ErrorClass::Quota),
        failed(ErrorClass::Permanent),
        failed(ErrorClass::Conflict),
        ActionResult::Indeterminate {
            message: "deadline".into(),
            physical_id: id(),
        },
        ActionResult::Probed(ProbeResult::Absent),
        ActionResult::Probed(ProbeResult::MatchesTarget(done())),
        ActionResult::Probed(ProbeResult::Differs(done())),
        ActionResult::Probed(ProbeResult::Inconclusive {
            candidates: Vec::new(),
            message: "no".into(),
        }),
        ActionResult::Gone,
        ActionResult::Conflict {
            message: "taken".into(),
            physical_id: id(),
        },
        ActionResult::LatePhysicalId {
            physical_id: "i-2".into(),
        },
    ];
    let (instance, token) = (InstanceId(5), Token(77));
    results
        .map(|result| ReportItem {
            id_scope: Default::default(),
            instance,
            token,
            engine: ENGINE,
            result,
        })
        .into()
}

fn observations() -> Vec<ObserveItem> {
    let seen = [
        DriftObservation::InSync,
        DriftObservation::Vanished,
        DriftObservation::Changed {
            difference: "mode".into(),
        },
        DriftObservation::Unhealthy {
            message: "down".into(),
        },
    ];
    let instance = InstanceId(5);
    seen.map(|seen| ObserveItem {
        edited_file: None,
        instance,
        last_change: 70,
        observation: seen,
    })
    .into()
}
