//! Formats the client API's messages as human-readable tables and key-value blocks, with secrets
//! masked.

use anneal_client::v1;

use super::columns::{fit_to_terminal, listing};
use super::difference;
use super::monitoring;
use super::readers::relative_name;
use super::text::{self, value};
use crate::address::{is_reserved, with_addresses};

/// Formats `name: value` lines with aligned values, omitting empty values.
pub fn block(pairs: &[(&str, String)]) -> String {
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
            block.push_str(&fit_to_terminal(value, margin));
            block.push('\n');
            block
        })
}

/// Column headers of the stack table.
pub const STACK_COLUMNS: &[&str] = &[
    "name", "status", "sync", "revision", "settled", "total", "reason",
];

/// Formats a stack as a table row.
pub fn stack_row(stack: &v1::Stack) -> Vec<String> {
    let counts = stack.counts.unwrap_or_default();
    let changed = Some(changed_sources(stack)).filter(|changed| !changed.is_empty());
    let parts = [
        Some(stack.reason.clone()).filter(|reason| !reason.is_empty()),
        changed.map(|changed| format!("out of date: {changed}")),
        // A listing does not say whether the source is stored. If it is not, the command explains.
        Some(next_step(stack, true)).filter(|step| !step.is_empty()),
        review_problem(stack),
        failing_checks(stack),
    ];
    let reason = Vec::from_iter(parts.into_iter().flatten()).join("; ");
    vec![
        stack.name.clone(),
        stack.status.clone(),
        stack.sync.clone(),
        stack.revision.to_string(),
        counts.settled.to_string(),
        counts.total.to_string(),
        with_addresses(&reason).into(),
    ]
}

const NOT_CHECKED: &str = "not checked: no credentials";

fn failing_checks(stack: &v1::Stack) -> Option<String> {
    let objects = text::pluralize(stack.unreadable, "object");
    if stack.lacks_check_credentials {
        return Some(NOT_CHECKED.to_owned());
    }
    let next_try = optional_time(stack.next_check_ms);
    match (stack.unreadable, stack.next_check_ms) {
        (0, 0) => None,
        (_, 0) => Some(format!("drift checks cannot read {objects}")),
        (0, _) => Some(format!("drift checks are failing, next try at {next_try}")),
        _ => Some(format!(
            "drift checks cannot read {objects}, next try at {next_try}"
        )),
    }
}

/// Formats `anneal stack VERB NAME`, with the namespace unless it is the default.
pub fn stack_command(verb: &str, namespace: &str, name: &str) -> String {
    match namespace {
        "default" => format!("anneal stack {verb} {name}"),
        _ => format!("anneal stack {verb} {name} --namespace {namespace}"),
    }
}

/// Formats the stack's sync status, with the command that tells more.
fn sync(stack: &v1::Stack) -> String {
    let verb = match stack.sync.as_str() {
        "missing" | "drifted" => "explain",
        "not_checked" if stack.status == "converged" && failing_checks(stack).is_none() => "check",
        _ => return stack.sync.clone(),
    };
    let command = stack_command(verb, &stack.namespace, &stack.name);
    format!("{} (run `{command}`)", stack.sync)
}

fn verified(stack: &v1::Stack) -> String {
    let time = optional_time(stack.verified_ms);
    match failing_checks(stack) {
        None => time,
        Some(problem) if stack.lacks_check_credentials => {
            format!("{problem} (see `--cluster-credentials=checks`)")
        }
        Some(problem) => {
            let time = if time.is_empty() { "never" } else { &time };
            format!(
                "{time}; {problem} (see `anneal stack check {}`)",
                stack.name
            )
        }
    }
}

/// Describes the changes in other stacks since `stack` last read their outputs.
fn changed_sources(stack: &v1::Stack) -> String {
    let describe = |source: &v1::ChangedSource| {
        let name = relative_name(&stack.namespace, &source.namespace, &source.name);
        match (source.change.as_str(), &source.outputs[..]) {
            ("changed", []) => format!("stack {name} has new outputs"),
            ("changed", [output]) => format!("output {output} of stack {name} has changed"),
            ("changed", all) => format!("outputs {} of stack {name} have changed", all.join(", ")),
            (change, _) => format!("stack {name} was {change}"),
        }
    };
    Vec::from_iter(stack.out_of_date.iter().map(describe)).join("; ")
}

/// Returns a hint on how to reapply a stack that uses outdated outputs of other stacks. The hint is
/// empty if the stack is up to date.
fn next_step(stack: &v1::Stack, is_stored: bool) -> String {
    let qualified = |word: &str| match stack.namespace.as_str() {
        "default" => word.to_owned(),
        namespace => format!("{word} --namespace {namespace}"),
    };
    let name = qualified(&stack.name);
    let has_lost_source = stack.out_of_date.iter().any(|it| it.change == "deleted");
    let stored = format!("run `anneal apply --stored --stack {name}`");
    let mut command = match stack.language.is_empty() {
        _ if stack.out_of_date.is_empty() => return String::new(),
        _ if !stack.open_review.is_empty() => {
            let id = qualified(&stack.open_review);
            return format!("a review is open: run `anneal review show {id}`");
        }
        // A listing does not tell the language.
        true if is_stored && stack.operations.is_empty() => {
            if !has_lost_source {
                return stored;
            }
            "apply the stack again".to_owned()
        }
        true => format!("run `anneal apply FILE --stack {name}` with the stack's template"),
        false => format!("run `anneal apply --stack {name}` in the configuration's directory"),
    };
    // The stored source still has the references to a deleted stack.
    if is_stored && !has_lost_source {
        command = format!("{stored}, or {command}");
    }
    if has_lost_source {
        format!(
            "recreate the deleted stack or remove the references to its outputs, then \
                         {command}"
        )
    } else {
        command
    }
}

fn review_problem(stack: &v1::Stack) -> Option<String> {
    let problem = with_addresses(&stack.review_problem);
    (!problem.is_empty()).then(|| format!("cannot request a review: {problem}"))
}

/// Lists the stacks whose outputs `stack` has read.
fn sources(stack: &v1::Stack) -> String {
    let name = |it: &v1::SourceName| relative_name(&stack.namespace, &it.namespace, &it.name);
    Vec::from_iter(stack.sources.iter().map(name)).join(", ")
}

/// Formats a stack as a table row, with its name qualified by the namespace.
pub fn qualified_stack_row(stack: &v1::Stack) -> Vec<String> {
    let mut row = stack_row(stack);
    row[0] = format!("{}/{}", stack.namespace, stack.name);
    row
}

/// Formats the details of a stack.
pub fn stack(stack: &v1::Stack, show_secrets: bool) -> String {
    let is_stored = stack.operations.iter().any(|it| it == "apply_stored");
    let mut block = block(&[
        ("name", stack.name.clone()),
        ("namespace", stack.namespace.clone()),
        (
            "directory",
            text::directory(&stack.directory, &stack.workspace),
        ),
        ("description", stack.description.clone()),
        ("status", stack.status.clone()),
        ("last action", last_action(stack)),
        ("sync", sync(stack)),
        ("reason", with_addresses(&stack.reason).into()),
        ("out of date", changed_sources(stack)),
        ("review", review_problem(stack).unwrap_or_default()),
        ("next step", next_step(stack, is_stored)),
        ("reads", sources(stack)),
        ("tags", stack.tags.join(", ")),
        ("revision", revision(stack)),
        ("resources", text::counts(&stack.counts.unwrap_or_default())),
        ("options", options(stack.options.as_ref())),
        ("created", optional_time(stack.created_ms)),
        ("updated", optional_time(stack.updated_ms)),
        ("verified", verified(stack)),
        ("published", text::publication(stack)),
        ("deleted", optional_time(stack.deleted_ms)),
    ]);
    if !stack.outputs.is_empty() {
        block.push_str("\nOutputs:\n");
        block.push_str(&outputs(&stack.outputs, show_secrets));
    }
    block
}

fn last_action(stack: &v1::Stack) -> String {
    let suspended = if stack.suspended { "; suspended" } else { "" };
    if stack.action.is_empty() {
        String::new()
    } else {
        let status = stack.action_status.replace('_', " ");
        format!("{}, {status}{suspended}", stack.action)
    }
}

fn revision(stack: &v1::Stack) -> String {
    match stack.settled_revision {
        settled if settled == stack.revision => stack.revision.to_string(),
        0 => format!("{} (no settled revision yet)", stack.revision),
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
    let mut settings = vec![
        format!("on-failure={}", on_failure(options.on_failure())),
        format!("timeout={}", limit(options.timeout_ms)),
        format!("drift={}", drift(options.drift())),
    ];
    if let Some(ms) = options.observe_interval_ms {
        settings.push(match ms {
            0 => "observe-interval=never".into(),
            ms => format!("observe-interval={}", limit(Some(ms))),
        });
    }
    if let Some(parallelism) = options.parallelism.filter(|number| *number > 0) {
        settings.push(format!("parallelism={parallelism}"));
    }
    if options.protect == Some(true) {
        settings.push("protect".into());
    }
    if options.allow_destructive_repair == Some(true) {
        settings.push("allow-destructive-repair".into());
    }
    if options.replace_lost_creates() {
        settings.push("replace-lost-creates".into());
    }
    if options.review_when_out_of_date() {
        settings.push("when-out-of-date=review".into());
    }
    settings.join(" ")
}

fn on_failure(policy: v1::OnFailure) -> &'static str {
    match policy {
        v1::OnFailure::Unspecified | v1::OnFailure::Continue => "continue",
        v1::OnFailure::Halt => "halt",
        v1::OnFailure::Rollback => "rollback",
    }
}

fn drift(policy: v1::DriftPolicy) -> &'static str {
    match policy {
        v1::DriftPolicy::Unspecified | v1::DriftPolicy::Heal => "heal",
        v1::DriftPolicy::Repair => "repair",
        v1::DriftPolicy::Report => "report",
    }
}

/// Formats a stack's outputs as a table, masking secrets unless `show_secrets` is set.
pub fn outputs(outputs: &[v1::Output], show_secrets: bool) -> String {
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

/// Formats an output's value, or the reason why the output has no value.
fn output_value(output: &v1::Output, show_secrets: bool) -> String {
    if output.error.is_empty() {
        value(
            &output.json,
            (output.sensitive || output.hidden) && !show_secrets,
        )
    } else {
        format!("({})", with_addresses(&output.error))
    }
}

/// Column headers of the resource table.
pub const RESOURCE_COLUMNS: &[&str] = &["name", "type", "phase", "sync", "physical id", "reason"];

/// Formats a resource as a table row.
pub fn resource_row(resource: &v1::Resource) -> Vec<String> {
    vec![
        with_addresses(&resource.name).into(),
        resource.r#type.clone(),
        phase(resource),
        resource.sync.clone(),
        resource.physical_id.clone(),
        with_addresses(&resource.reason).into(),
    ]
}

fn phase(resource: &v1::Resource) -> String {
    if resource.action.is_empty() {
        resource.phase.clone()
    } else {
        format!("{} ({})", resource.phase, text::action(&resource.action))
    }
}

/// Formats the details of a resource.
pub fn resource(resource: &v1::Resource, show_secrets: bool) -> String {
    let number = |number: u64| {
        if number == 0 {
            String::new()
        } else {
            number.to_string()
        }
    };
    let mut block = block(&[
        ("name", with_addresses(&resource.name).into()),
        ("type", resource.r#type.clone()),
        ("phase", phase(resource)),
        ("sync", resource.sync.clone()),
        ("reason", with_addresses(&resource.reason).into()),
        ("physical id", resource.physical_id.clone()),
        ("observed", resource.observed.clone()),
        (
            "stateful",
            if resource.stateful { "yes" } else { "" }.into(),
        ),
        ("held action", resource.held_action.clone()),
        ("instance", number(resource.instance)),
        ("desired since", desired(resource.desired_revision)),
        ("engine", number(resource.engine)),
        ("host", resource.host.clone()),
        ("attempts", number(resource.attempts.into())),
        ("next attempt", optional_time(resource.retry_at_ms)),
        ("requires", addresses(&resource.requires)),
        ("required by", addresses(&resource.required_by)),
    ]);
    if !resource.attributes.is_empty() {
        block.push_str("\nAttributes:\n");
        let rows = resource
            .attributes
            .iter()
            .filter(|attribute| !is_reserved(&attribute.name))
            .map(|attribute| {
                let masked = (attribute.sensitive || text::is_hidden(attribute)) && !show_secrets;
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
                    with_addresses(&deposed.reason).into(),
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

fn addresses(names: &[String]) -> String {
    with_addresses(&names.join(", ")).into()
}

fn desired(revision: u64) -> String {
    if revision == 0 {
        "no longer declared".into()
    } else {
        format!("revision {revision}")
    }
}

/// Column headers of the member table.
pub const MEMBER_COLUMNS: &[&str] = &["id", "address", "role", "last log", "applied", "reachable"];

/// Like [`MEMBER_COLUMNS`], for a cluster in which a member is drained.
pub const DRAINED_MEMBER_COLUMNS: &[&str] = &[
    "id",
    "address",
    "role",
    "last log",
    "applied",
    "reachable",
    "drained",
];

/// Formats a member as a row of [`DRAINED_MEMBER_COLUMNS`].
pub fn drained_member_row(member: &v1::Member) -> Vec<String> {
    let mut row = member_row(member);
    row.push(if member.drained { "yes" } else { "no" }.into());
    row
}

/// Formats a member as a table row.
pub fn member_row(member: &v1::Member) -> Vec<String> {
    // Show `-` instead of log index 0 for an unreachable member. Operators compare log indexes
    // before a recovery, and 0 would wrongly suggest an empty log.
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

/// Column headers of the engine table.
pub const ENGINE_COLUMNS: &[&str] = &["member", "address", "lease", "busy", "host", "labels"];

/// Formats an engine as a table row.
pub fn engine_row(engine: &v1::Engine) -> Vec<String> {
    vec![
        match engine.member_id {
            0 => "-".into(),
            id => id.to_string(),
        },
        engine.address.clone(),
        if engine.unreachable {
            "unreachable".into()
        } else {
            engine.lease.clone()
        },
        format!("{} of {}", engine.in_flight, engine.capacity),
        engine.host_id.clone(),
        engine.labels.join(" "),
    ]
}

/// Formats the cluster's status as seen by the responding member.
pub fn cluster(status: &v1::ClusterStatus) -> String {
    let unreachable = monitoring::describe_unreachable(status);
    block(&[
        ("cluster", status.cluster_id.clone()),
        (
            "health",
            match (status.healthy, &unreachable) {
                (true, None) => "healthy: a leader is known and this member has caught up".into(),
                (true, Some(members)) => format!("DEGRADED: a leader is known, but {members}"),
                (false, None) => "not healthy: no leader is known, or this member is behind".into(),
                (false, Some(members)) => {
                    format!("not healthy: no leader is known, or this member is behind; {members}")
                }
            },
        ),
        (
            "work",
            if status.paused {
                "paused: no resources are created, updated or deleted until you run `anneal \
                 cluster resume`"
                    .into()
            } else {
                text::pluralize(status.in_flight, "action") + " in flight"
            },
        ),
        (
            "alarms",
            match (status.alarms.len() as u64, &unreachable) {
                (0, None) => "none".into(),
                (0, Some(_)) => "none from the reachable members".into(),
                (count, _) => format!("{count}: see `anneal cluster alarms`"),
            },
        ),
        (
            "leader",
            match status.leader {
                0 => "unknown".into(),
                leader => format!("member {leader}, term {}", status.term),
            },
        ),
        ("answered by", format!("member {}", status.answered_by)),
        (
            "members",
            format!(
                "{}, {}",
                text::pluralize(status.voters.into(), "voter"),
                text::pluralize(status.learners.into(), "learner")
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
            "contents",
            format!(
                "{}, {}, {}",
                text::pluralize(status.stacks, "stack"),
                text::pluralize(status.resources, "resource"),
                text::pluralize(status.in_flight, "action") + " in flight"
            ),
        ),
        (
            "version",
            format!("{}, feature level {}", status.version, status.feature_level),
        ),
        ("releases", releases(&status.releases)),
    ])
}

/// Formats a line for each member with its version, feature level and any problems.
fn releases(members: &[v1::MemberRelease]) -> String {
    let lines = members.iter().map(|member| {
        let release = if member.reachable {
            format!(
                "{}, supports feature level {}",
                member.version, member.newest_level
            )
        } else {
            "unreachable".to_owned()
        };
        let mut line = format!("member {}: {release}", member.id);
        if member.holds_back {
            line.push_str("; this member prevents a feature level upgrade");
        }
        if member.differs_at > 0 {
            let at = member.differs_at;
            line.push_str(&format!(
                "; state diverged from the other members at log entry {at}: replace this member"
            ));
        }
        line
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Formats the result of a drift check.
pub fn check(reply: &v1::CheckReply) -> String {
    let mut text = String::new();
    for drift in &reply.drifts {
        if drift.vanished {
            text.push_str(&format!(
                "{}: no longer exists\n",
                with_addresses(&drift.resource)
            ));
            continue;
        }
        text.push_str(&format!("{}:\n", with_addresses(&drift.resource)));
        for line in differences(drift) {
            text.push_str(&format!("  {line}\n"));
        }
    }
    for failure in &reply.failures {
        text.push_str(&format!(
            "{}: could not be read: {}\n",
            with_addresses(&failure.resource),
            text::indented(&failure.message, 2)
        ));
    }
    text.push_str(&format!(
        "{} read, {} drifted, {} could not be read\n",
        text::pluralize(reply.read, "resource"),
        reply.drifts.len(),
        reply.failures.len()
    ));
    text
}

/// Formats the differences between a resource's actual and declared properties.
pub fn differences(drift: &v1::Drift) -> Vec<String> {
    let lines = drift.differences.iter().flat_map(difference::of_drift);
    lines.collect()
}

/// Formats the reasons why a stack or resource is blocked or out of sync.
pub fn explanation(subject: &str, reply: &v1::ExplainReply) -> String {
    let sync = match reply.sync.as_str() {
        "" => String::new(),
        sync => format!(" (sync: {sync})"),
    };
    let mut text = format!("{}: {}{sync}\n", with_addresses(subject), reply.status);
    for reason in &reply.reasons {
        text.push_str(&format!(
            "  {}\n",
            fit_to_terminal(&with_addresses(reason), 4)
        ));
    }
    if !reply.blockers.is_empty() {
        text.push_str(&format!("blocked by: {}\n", addresses(&reply.blockers)));
    }
    text
}

fn optional_time(time_ms: u64) -> String {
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
    fn random_string_is_masked_in_tables_but_not_json() {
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
    fn observe_action_is_displayed_as_probe() {
        let probed = v1::Resource {
            phase: "in_flight".into(),
            action: "observe".into(),
            ..Default::default()
        };
        assert_eq!(phase(&probed), "in_flight (probe)");
        assert!(resource(&probed, false).contains("in_flight (probe)"));
    }

    #[test]
    fn a_hidden_parameter_is_masked_in_json_too() {
        let hidden = v1::Output {
            hidden: true,
            ..secret()
        };
        let shown = super::super::json::outputs(vec![hidden.clone()], false);
        assert_eq!(shown["password"], text::MASK);
        let shown = super::super::json::outputs(vec![hidden], true);
        assert_eq!(shown["password"], "hunter2");
    }
}
