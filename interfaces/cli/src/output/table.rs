//! Tables and blocks for people.
//!
//! Knows the client API's messages; masks what must not be seen over a shoulder.

use anneal_client::v1;

use super::columns::listing;
use super::difference;
use super::seen;
use super::text::{self, value};

/// A block of `name: value` lines, values lined up; empty values are left out.
pub(crate) fn block(pairs: &[(&str, String)]) -> String {
    let shown: Vec<_> = pairs
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .collect();
    let width = shown.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    shown
        .iter()
        .fold(String::new(), |mut block, (name, value)| {
            let margin = width + 3;
            let label = format!("{name}:");
            block.push_str(&format!("{label:<0$}", margin));
            block.push_str(&text::indented(value, margin));
            block.push('\n');
            block
        })
}

/// The columns of a listing of stacks.
pub(crate) const STACKS: &[&str] = &["name", "status", "revision", "settled", "total", "reason"];

/// One row of it.
pub(crate) fn stack_row(stack: &v1::Stack) -> Vec<String> {
    let counts = stack.counts.unwrap_or_default();
    vec![
        stack.name.clone(),
        stack.status.clone(),
        stack.revision.to_string(),
        counts.settled.to_string(),
        counts.total.to_string(),
        stack.reason.clone(),
    ]
}

/// The same where stacks of several namespaces are listed.
pub(crate) fn stack_row_anywhere(stack: &v1::Stack) -> Vec<String> {
    let mut row = stack_row(stack);
    row[0] = format!("{}/{}", stack.namespace, stack.name);
    row
}

/// One stack.
pub(crate) fn stack(stack: &v1::Stack, show_secrets: bool) -> String {
    let mut block = block(&[
        ("name", stack.name.clone()),
        ("namespace", stack.namespace.clone()),
        ("description", stack.description.clone()),
        ("status", stack.status.clone()),
        ("last action", last_action(stack)),
        ("reason", stack.reason.clone()),
        ("tags", stack.tags.join(", ")),
        ("revision", revision(stack)),
        ("resources", text::counts(&stack.counts.unwrap_or_default())),
        ("options", options(stack.options.as_ref())),
        ("created", moment(stack.created_ms)),
        ("updated", moment(stack.updated_ms)),
        ("deleted", moment(stack.deleted_ms)),
    ]);
    if !stack.outputs.is_empty() {
        block.push_str("\nOutputs:\n");
        block.push_str(&outputs(&stack.outputs, show_secrets));
    }
    block
}

fn last_action(stack: &v1::Stack) -> String {
    let suspended = if stack.suspended { "; suspended" } else { "" };
    match stack.action.is_empty() {
        true => String::new(),
        false => {
            let stands = stack.action_status.replace('_', " ");
            format!("{}, {stands}{suspended}", stack.action)
        }
    }
}

fn revision(stack: &v1::Stack) -> String {
    match stack.settled_revision {
        settled if settled == stack.revision => stack.revision.to_string(),
        0 => format!("{} (none has settled yet)", stack.revision),
        settled => format!("{} (last settled: {settled})", stack.revision),
    }
}

fn options(options: Option<&v1::StackOptions>) -> String {
    let Some(options) = options else {
        return String::new();
    };
    let limit = |ms: Option<u64>| match ms {
        None | Some(0) => "none".to_string(),
        Some(ms) => crate::duration::show(std::time::Duration::from_millis(ms)),
    };
    let mut words = vec![
        format!("on-failure={}", on_failure(options.on_failure())),
        format!("timeout={}", limit(options.timeout_ms)),
        format!("drift={}", drift(options.drift())),
    ];
    if let Some(ms) = options.observe_interval_ms {
        words.push(match ms {
            0 => "observe-interval=never".into(),
            ms => format!("observe-interval={}", limit(Some(ms))),
        });
    }
    if let Some(parallelism) = options.parallelism.filter(|number| *number > 0) {
        words.push(format!("parallelism={parallelism}"));
    }
    if options.protect == Some(true) {
        words.push("protect".into());
    }
    words.join(" ")
}

fn on_failure(word: v1::OnFailure) -> &'static str {
    match word {
        v1::OnFailure::Unspecified | v1::OnFailure::Continue => "continue",
        v1::OnFailure::Halt => "halt",
        v1::OnFailure::Rollback => "rollback",
    }
}

fn drift(word: v1::DriftPolicy) -> &'static str {
    match word {
        v1::DriftPolicy::Unspecified | v1::DriftPolicy::Heal => "heal",
        v1::DriftPolicy::Report => "report",
    }
}

/// The outputs of a stack, secrets masked.
pub(crate) fn outputs(outputs: &[v1::Output], show_secrets: bool) -> String {
    let rows = outputs
        .iter()
        .map(|output| {
            vec![
                format!("  {}", output.name),
                output_value(output, show_secrets),
                output.description.clone(),
            ]
        })
        .collect();
    listing(&["  name", "value", "description"], rows, "  none")
}

/// One output's value for people.
pub(crate) fn output_value(output: &v1::Output, show_secrets: bool) -> String {
    if output.error.is_empty() {
        value(
            &output.json,
            (output.sensitive || output.hidden) && !show_secrets,
        )
    } else {
        format!("({})", output.error)
    }
}

/// The columns of a listing of resources.
pub(crate) const RESOURCES: &[&str] = &["name", "type", "phase", "physical id", "reason"];

/// One row of it.
pub(crate) fn resource_row(resource: &v1::Resource) -> Vec<String> {
    vec![
        resource.name.clone(),
        resource.r#type.clone(),
        phase(resource),
        resource.physical_id.clone(),
        resource.reason.clone(),
    ]
}

fn phase(resource: &v1::Resource) -> String {
    if resource.action.is_empty() {
        resource.phase.clone()
    } else {
        format!("{} ({})", resource.phase, text::action(&resource.action))
    }
}

/// One resource.
pub(crate) fn resource(resource: &v1::Resource, show_secrets: bool) -> String {
    let number = |number: u64| {
        if number == 0 {
            String::new()
        } else {
            number.to_string()
        }
    };
    let mut block = block(&[
        ("name", resource.name.clone()),
        ("type", resource.r#type.clone()),
        ("phase", phase(resource)),
        ("reason", resource.reason.clone()),
        ("physical id", resource.physical_id.clone()),
        ("observed", resource.observed.clone()),
        ("instance", number(resource.instance)),
        ("desired since", desired(resource.desired_revision)),
        ("engine", number(resource.engine)),
        ("host", resource.host.clone()),
        ("attempts", number(resource.attempts.into())),
        ("next attempt", moment(resource.retry_at_ms)),
        ("requires", resource.requires.join(", ")),
        ("required by", resource.required_by.join(", ")),
    ]);
    if !resource.attributes.is_empty() {
        block.push_str("\nAttributes:\n");
        let rows = resource
            .attributes
            .iter()
            .map(|attribute| {
                let masked = (attribute.sensitive || attribute.hidden) && !show_secrets;
                vec![
                    format!("  {}", attribute.name),
                    value(&attribute.json, masked),
                ]
            })
            .collect();
        block.push_str(&listing(&["  name", "value"], rows, ""));
    }
    if !resource.deposed.is_empty() {
        block.push_str("\nWaiting to be deleted:\n");
        let rows = resource
            .deposed
            .iter()
            .map(|deposed| {
                vec![
                    format!("  {}", deposed.instance),
                    deposed.physical_id.clone(),
                    deposed.observed.clone(),
                    deposed.reason.clone(),
                ]
            })
            .collect();
        block.push_str(&listing(
            &["  instance", "physical id", "observed", "reason"],
            rows,
            "",
        ));
    }
    block
}

fn desired(revision: u64) -> String {
    if revision == 0 {
        "nothing is desired any more".into()
    } else {
        format!("revision {revision}")
    }
}

/// An event on one line.
pub(crate) fn event(event: &v1::Event) -> String {
    let subject = if event.resource.is_empty() {
        event.stack.clone()
    } else {
        format!("{}/{}", event.stack, event.resource)
    };
    event_about(event, &subject)
}

/// The same where only one stack is spoken of.
pub(crate) fn event_without_stack(event: &v1::Event) -> String {
    let subject = if event.resource.is_empty() {
        &event.stack
    } else {
        &event.resource
    };
    event_about(event, subject)
}

fn event_about(event: &v1::Event, subject: &str) -> String {
    let line = format!(
        "{}  {subject}  {}  {}",
        text::time(event.time_ms),
        event.kind.replace('_', " "),
        text::indented(&event.text, 4)
    );
    line.trim_end().to_string()
}

/// The columns of a listing of members.
pub(crate) const MEMBERS: &[&str] = &["id", "address", "role", "last log", "applied", "reachable"];

/// One row of it.
pub(crate) fn member_row(member: &v1::Member) -> Vec<String> {
    // Before a recovery people compare these: one that could not be asked must not seem to have nothing.
    let index = |index: u64| match (index, member.reachable) {
        (0, false) => "-".to_owned(),
        _ => index.to_string(),
    };
    vec![
        member.id.to_string(),
        member.address.clone(),
        member.role.clone(),
        index(member.last_log_index),
        index(member.applied_index),
        if member.reachable { "yes" } else { "no" }.into(),
    ]
}

/// The columns of a listing of engines.
pub(crate) const ENGINES: &[&str] = &["member", "address", "lease", "busy", "host", "labels"];

/// One row of it.
pub(crate) fn engine_row(engine: &v1::Engine) -> Vec<String> {
    vec![
        engine.member_id.to_string(),
        engine.address.clone(),
        engine.lease.clone(),
        format!("{} of {}", engine.in_flight, engine.capacity),
        engine.host_id.clone(),
        engine.labels.join(" "),
    ]
}

/// The cluster as one member sees it.
pub(crate) fn cluster(status: &v1::ClusterStatus) -> String {
    block(&[
        ("cluster", status.cluster_id.clone()),
        (
            "health",
            if status.healthy {
                "a leader is known and this member has caught up".into()
            } else {
                "not healthy: no leader is known, or this member is behind".to_string()
            },
        ),
        (
            "work",
            if status.paused {
                "paused: nothing is made, changed or deleted until `anneal cluster resume`".into()
            } else {
                text::number(status.in_flight, "action") + " in flight"
            },
        ),
        (
            "alarms",
            match (status.alarms.len() as u64, seen::silent(status)) {
                (0, None) => "none".into(),
                (0, Some(silent)) => format!("none that is known: {silent}"),
                (count, _) => format!("{count}: see `anneal cluster alarms`"),
            },
        ),
        (
            "leader",
            match status.leader {
                0 => "none known".into(),
                leader => format!("member {leader}, term {}", status.term),
            },
        ),
        ("answered by", format!("member {}", status.answered_by)),
        (
            "members",
            format!(
                "{}, {}",
                text::number(status.voters.into(), "voter"),
                text::number(status.learners.into(), "learner")
            ),
        ),
        (
            "log",
            format!(
                "last {}, applied {}, snapshot {}",
                status.last_log_index, status.applied_index, status.snapshot_index
            ),
        ),
        (
            "holds",
            format!(
                "{}, {}, {}",
                text::number(status.stacks, "stack"),
                text::number(status.resources, "resource"),
                text::number(status.in_flight, "action") + " in flight"
            ),
        ),
        (
            "version",
            format!("{}, feature level {}", status.version, status.feature_level),
        ),
        ("releases", releases(&status.releases)),
    ])
}

/// A line for each member: what it runs, and what is wrong with that.
fn releases(members: &[v1::MemberRelease]) -> String {
    let lines = members.iter().map(|member| {
        let runs = match (member.reachable, member.version.as_str()) {
            (false, _) => "no answer".to_owned(),
            (true, "") => format!("an early release, knows level {}", member.newest_level),
            (true, version) => format!("{version}, knows level {}", member.newest_level),
        };
        let mut line = format!("member {}: {runs}", member.id);
        if member.holds_back {
            line.push_str("; holds the cluster's level back");
        }
        if member.differs_at > 0 {
            let at = member.differs_at;
            line.push_str(&format!(
                "; its state differs from the others' at entry {at}: replace it by a new member"
            ));
        }
        line
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// What would happen to one resource: on one line, and old and new values below it.
pub(crate) fn preview(resource: &v1::PreviewResource) -> String {
    let changes = resource.changes.iter().flat_map(difference::of_change);
    changes.fold(preview_line(resource), |mut text, line| {
        text.push_str(&format!("\n        {line}"));
        text
    })
}

fn preview_line(resource: &v1::PreviewResource) -> String {
    let sign = match resource.action.as_str() {
        "create" => "+",
        "update" => "~",
        "replace" => "±",
        "delete" => "-",
        "take_back" => "<",
        "import" => "=",
        "refuse" => "!",
        _ => " ",
    };
    let mut line = format!(
        "  {sign} {:<9}  {}  ({})",
        resource.action.replace('_', " "),
        resource.name,
        resource.r#type
    );
    if !resource.properties.is_empty() {
        line.push_str(&format!("  {}", resource.properties.join(", ")));
    }
    if !resource.because.is_empty() {
        // Uncut: a provider says last what matters most.
        line.push_str(&format!("  because {}", text::one_line(&resource.because)));
    } else if resource.depends_on_unknown {
        line.push_str("  depends on a value not known yet");
    }
    line
}

/// The sum of a preview.
pub(crate) fn preview_sum(summary: &v1::PreviewSummary) -> String {
    // Only a state that is handed over has these.
    let taken = match (summary.import, summary.refuse) {
        (0, 0) => String::new(),
        (import, 0) => format!("{import} to take over, "),
        (import, refuse) => format!("{import} to take over, {refuse} that can't be, "),
    };
    format!(
        "{taken}{} to create, {} to update, {} to replace, {} to delete, {} to take back, {} unchanged",
        summary.create,
        summary.update,
        summary.replace,
        summary.delete,
        summary.take_back,
        summary.unchanged
    )
}

/// What a check found.
pub(crate) fn check(reply: &v1::CheckReply) -> String {
    let mut text = String::new();
    for drift in &reply.drifts {
        if drift.vanished {
            text.push_str(&format!("{}: it is gone\n", drift.resource));
            continue;
        }
        text.push_str(&format!("{}:\n", drift.resource));
        for line in differences(drift) {
            text.push_str(&format!("  {line}\n"));
        }
    }
    for failure in &reply.failures {
        text.push_str(&format!(
            "{}: could not be read: {}\n",
            failure.resource,
            text::indented(&failure.message, 2)
        ));
    }
    text.push_str(&format!(
        "{} read, {} not as desired, {} could not be read\n",
        text::number(reply.read, "resource"),
        reply.drifts.len(),
        reply.failures.len()
    ));
    text
}

/// How what is there differs from what is declared, line by line.
pub(crate) fn differences(drift: &v1::Drift) -> Vec<String> {
    let lines = drift.differences.iter().flat_map(difference::of_drift);
    lines.collect()
}

/// Why something is not further than it is.
pub(crate) fn explanation(subject: &str, reply: &v1::ExplainReply) -> String {
    let mut text = format!("{subject}: {}\n", reply.status);
    for reason in &reply.reasons {
        text.push_str(&format!("  {}\n", text::indented(reason, 4)));
    }
    if !reply.blockers.is_empty() {
        text.push_str(&format!("waits for: {}\n", reply.blockers.join(", ")));
    }
    text
}

fn moment(time_ms: u64) -> String {
    if time_ms == 0 {
        String::new()
    } else {
        text::time(time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> v1::Output {
        v1::Output {
            name: "password".into(),
            json: "\"hunter2\"".into(),
            sensitive: true,
            ..Default::default()
        }
    }

    #[test]
    fn a_random_string_is_masked_in_tables_and_not_in_json() {
        let stack_message = v1::Stack {
            name: "web".into(),
            outputs: vec![secret()],
            ..Default::default()
        };
        assert!(!stack(&stack_message, false).contains("hunter2"));
        assert!(stack(&stack_message, true).contains("hunter2"));
        let json = serde_json::to_string(&super::super::json::Stack::new(stack_message, false))
            .expect("serializes");
        assert!(json.contains("hunter2"));
    }

    #[test]
    fn a_look_is_called_so_though_the_wire_says_observe() {
        let looked_at = v1::Resource {
            phase: "in_flight".into(),
            action: "observe".into(),
            ..Default::default()
        };
        assert_eq!(phase(&looked_at), "in_flight (look)");
        assert!(resource(&looked_at, false).contains("in_flight (look)"));
    }

    #[test]
    fn a_hidden_parameter_is_masked_in_json_too() {
        let hidden = v1::Output {
            hidden: true,
            ..secret()
        };
        let shown = super::super::json::outputs(vec![hidden.clone()], false);
        assert_eq!(shown["password"], super::super::json::MASK);
        let shown = super::super::json::outputs(vec![hidden], true);
        assert_eq!(shown["password"], "hunter2");
    }
}
