//! Protobuf messages that the fake cluster returns.

use anneal_client::v1;
use prost::Message;
use tonic::{Code, Status};

/// The provider's error for the resource `server`.
const PROVIDER_ERROR: &str = "exit code 7\nthe disk of the moon is full";

/// Builds a message with its code and its named arguments.
pub(crate) fn coded(code: &str, arguments: &[(&str, &str)], text: &str) -> v1::CodedMessage {
    let arguments = arguments.iter();
    v1::CodedMessage {
        code: code.into(),
        arguments: arguments
            .map(|&(name, value)| (name.into(), value.into()))
            .collect(),
        text: text.into(),
    }
}

/// Returns the stack for the scenario that `name` selects, or a `NotFound` status.
pub(crate) fn stack(name: &str) -> Result<v1::Stack, Status> {
    let counts = |settled, in_flight, failed| v1::Counts {
        settled,
        in_flight,
        failed,
        total: settled + in_flight + failed,
        ..Default::default()
    };
    let (status, counts) = match name {
        "web" => ("converged", counts(3, 0, 0)),
        "broken" => ("failed", counts(2, 0, 1)),
        "slow" | "silent" => ("converging", counts(1, 1, 0)),
        "quiet" => ("paused", counts(1, 0, 0)),
        "gone" => ("deleted", counts(0, 0, 0)),
        "rolled" => ("converged", counts(2, 0, 0)),
        "anew" => ("converging", counts(0, 1, 0)),
        _ => return Err(not_found(name)),
    };
    let reason = (status == "failed").then(|| {
        let arguments = [("first", "server"), ("names", "server"), ("more", "0")];
        coded("resources_failed", &arguments, "failed: server")
    });
    Ok(v1::Stack {
        name: name.into(),
        namespace: "default".into(),
        id: if name == "anew" { 13 } else { 12 },
        revision: match name {
            "rolled" => 4,
            "anew" => 1,
            _ => 3,
        },
        status: status.into(),
        sync: if status == "converged" {
            "in_sync"
        } else {
            "not_checked"
        }
        .into(),
        reason: reason
            .as_ref()
            .map(|it| it.text.clone())
            .unwrap_or_default(),
        reason_details: Vec::from_iter(reason),
        counts: Some(counts),
        outputs: if name == "web" { outputs() } else { Vec::new() },
        options: Some(v1::StackOptions {
            on_failure: v1::OnFailure::Halt.into(),
            timeout_ms: Some(3_600_000),
            drift: v1::DriftPolicy::Heal.into(),
            observe_interval_ms: Some(300_000),
            parallelism: Some(0),
            protect: Some(true),
            allow_destructive_repair: Some(false),
            review_when_out_of_date: None,
            replace_lost_creates: None,
        }),
        settled_revision: 2,
        description: "A web site".into(),
        created_ms: 1_700_000_000_000,
        updated_ms: 1_700_000_060_000,
        stuck: status == "failed",
        ..Default::default()
    })
}

/// Returns a held action that destroys its object, and another that does not.
pub(crate) fn held_actions() -> Vec<v1::HeldAction> {
    let held = |resource: &str, action: &str, code: &str, text: &str| v1::HeldAction {
        resource: resource.into(),
        r#type: "Anneal::Directory".into(),
        instance: 7,
        physical_id: format!("/srv/{resource}"),
        action: action.into(),
        reason: Some(coded(code, &[], text)),
    };
    vec![
        held(
            "data",
            "replace",
            "replacement_held",
            "replacement needs approval",
        ),
        held("home", "repair", "repair_held", "repair needs approval"),
    ]
}

/// Returns string, list, sensitive, hidden and failed outputs.
pub(crate) fn outputs() -> Vec<v1::Output> {
    let output = |name: &str, json: &str| v1::Output {
        name: name.into(),
        json: json.into(),
        ..Default::default()
    };
    vec![
        v1::Output {
            description: "Where it is".into(),
            ..output("url", "\"http://127.0.0.1:8080/\"")
        },
        output("ports", "[80,443]"),
        v1::Output {
            sensitive: true,
            ..output("password", "\"random-string-value\"")
        },
        v1::Output {
            sensitive: true,
            hidden: true,
            ..output("key", "\"hidden-parameter-value\"")
        },
        v1::Output {
            error: "server has no attribute yet".into(),
            ..output("later", "")
        },
    ]
}

/// Returns a settled resource and a failed resource.
pub(crate) fn resources() -> Vec<v1::Resource> {
    let attribute = |name: &str, json: &str, hidden| v1::Attribute {
        name: name.into(),
        json: json.into(),
        sensitive: hidden,
        hidden,
    };
    vec![
        v1::Resource {
            name: "page".into(),
            r#type: "Anneal::File".into(),
            phase: "settled".into(),
            sync: "in_sync".into(),
            physical_id: "/srv/page".into(),
            desired_revision: 3,
            observed: "present".into(),
            requires: vec!["home".into()],
            required_by: vec!["server".into()],
            attributes: vec![
                attribute("path", "\"/srv/page\"", false),
                attribute("token", "\"hidden-parameter-value\"", true),
            ],
            deposed: vec![v1::Deposed {
                instance: 9,
                physical_id: "/srv/old".into(),
                observed: "present".into(),
                reason: "still required by server".into(),
                reason_details: vec![coded(
                    "still_required",
                    &[("dependent", "server")],
                    "still required by server",
                )],
            }],
            instance: 14,
            host: "host-a".into(),
            ..Default::default()
        },
        v1::Resource {
            name: "server".into(),
            r#type: "Anneal::Command".into(),
            phase: "failed".into(),
            desired_revision: 3,
            observed: "absent".into(),
            reason: format!("failed after 5 attempts: {PROVIDER_ERROR}"),
            reason_details: vec![
                coded("failed", &[("attempts", "5")], "failed after 5 attempts"),
                coded("external", &[("text", PROVIDER_ERROR)], PROVIDER_ERROR),
            ],
            requires: vec!["page".into()],
            attempts: 5,
            ..Default::default()
        },
    ]
}

/// Returns the events of a stack. The stack `rolled` also has failure and rollback events.
pub(crate) fn events(stack: &str) -> Vec<v1::Event> {
    if stack == "silent" {
        return Vec::new();
    }
    let event = |index, resource: &str, kind: &str, message: v1::CodedMessage| v1::Event {
        index,
        time_ms: 1_700_000_000_000 + index,
        namespace: "default".into(),
        stack: stack.into(),
        resource: resource.into(),
        kind: kind.into(),
        text: message.text,
        code: message.code,
        arguments: message.arguments,
        stack_id: 12,
        revision: 3,
        ..Default::default()
    };
    let mut events = vec![
        event(
            41,
            "",
            "revised",
            coded("revised", &[("revision", "3")], "revision 3"),
        ),
        event(43, "page", "created", coded("applied", &[], "done")),
    ];
    if stack == "rolled" {
        let error = coded("external", &[("text", "exit code 7")], "exit code 7");
        let halt = coded(
            "stopped_by_failure",
            &[("resource", "server")],
            "resource server failed",
        );
        let rollback = coded(
            "rolled_back",
            &[("revision", "4"), ("target", "2")],
            "revision 4: rollback to revision 2",
        );
        events.push(event(44, "server", "failed", error));
        events.push(event(44, "", "halted", halt));
        events.push(v1::Event {
            revision: 4,
            back_to: 2,
            ..event(45, "", "revised", rollback)
        });
    }
    for (sequence, event) in (0..).zip(&mut events) {
        event.sequence = sequence;
    }
    events
}

/// Returns the last events of a deleted stack. A watch that was opened before the deletion receives
/// these events, even if a new stack has taken the same name.
pub(crate) fn deleted_stack_events(stack: &str) -> Vec<v1::Event> {
    let [revised, deleted] = events(stack).try_into().expect("two events");
    vec![
        v1::Event {
            index: 42,
            ..revised
        },
        v1::Event {
            kind: "instance_deleted".into(),
            code: "instance_deleted".into(),
            text: "deleted".into(),
            ..deleted
        },
    ]
}

/// Returns the events of the recreated stack.
pub(crate) fn recreated_stack_events(stack: &str) -> Vec<v1::Event> {
    let mut events = events(stack);
    for event in &mut events {
        event.index += 10;
        event.stack_id = 13;
        event.revision = 1;
    }
    events
}

/// Returns a sample change of `property`, with old and new values.
pub(crate) fn change(property: &str) -> v1::PropertyChange {
    let (before, after) = match property {
        "content" => (r#""port = 80\nuser = a\n""#, r#""port = 8080\nuser = a\n""#),
        "mode" => ("", r#""0600""#),
        _ => (r#""******""#, r#""******""#),
    };
    v1::PropertyChange {
        property: property.into(),
        before: before.into(),
        after: after.into(),
        unknown: false,
        hidden: before == after,
        hidden_change_paths: Vec::new(),
        unknown_paths: Vec::new(),
        forces_replacement: property == "path",
    }
}

/// Returns three revisions: a create, an update without an author, and a rollback.
pub(crate) fn revisions() -> Vec<v1::Revision> {
    let new_revision = |revision: u64, by: &str, change: &str| v1::Revision {
        revision,
        time_ms: 1_700_000_000_000 + revision * 60_000,
        by: by.into(),
        change: change.into(),
        ..Default::default()
    };
    vec![
        v1::Revision {
            settled: true,
            ..new_revision(1, "ann@laptop", "create")
        },
        new_revision(2, "", "update"),
        v1::Revision {
            rollback_to: 1,
            current: true,
            ..new_revision(3, "anneal (--on-failure rollback)", "rollback")
        },
    ]
}

/// Returns the compile errors of the stack `bad`.
pub(crate) fn problems() -> Vec<v1::Problem> {
    vec![v1::Problem {
        severity: "error".into(),
        source: "stack.yaml".into(),
        line: 3,
        column: 14,
        field: "resources.a.type".into(),
        message: "unknown resource type OS::Heat::Nome".into(),
        suggestion: "OS::Heat::None".into(),
        code: "unknown_resource_type".into(),
        arguments: [("name".into(), "OS::Heat::Nome".into())].into(),
        ..Default::default()
    }]
}

/// Builds an error status with the machine-readable `reason` in its details.
pub(crate) fn error_status(code: Code, reason: &str, message: String) -> Status {
    let detail = v1::ErrorDetail {
        reason: reason.into(),
        problems: if reason == "invalid_template" {
            problems()
        } else {
            Vec::new()
        },
        revision: if reason == "base_moved" { 3 } else { 0 },
        ..Default::default()
    };
    Status::with_details(code, message, detail.encode_to_vec().into())
}

/// Returns the error status for a stack that does not exist.
pub(crate) fn not_found(stack: &str) -> Status {
    error_status(
        Code::NotFound,
        "stack_not_found",
        format!("there is no stack {stack} in namespace default"),
    )
}
