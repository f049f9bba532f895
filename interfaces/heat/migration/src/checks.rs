//! Finds the reasons why a stack cannot be moved safely. The checks perform no I/O.

use anneal_client::v1;
use serde_json::Value;

use crate::export::{entries, is_nested_stack, physical_id, type_name};

/// The type of the helper resources that represent nested stacks in Anneal.
pub(crate) const NESTED_TYPE: &str = "Anneal::Nested";
/// Resource types that Anneal may recreate instead of adopting them from Heat. Creating these types
/// changes no external object and waits for no new signal. A planned create of any other type
/// blocks the migration.
const RECREATED: [&str; 2] = [
    "OS::Heat::SwiftSignal",
    "OS::Heat::UpdateWaitConditionHandle",
];

/// When a client updates a nested stack directly instead of through its parent, Anneal stores the
/// new template in a file with this name prefix.
const OVERRIDE_FILE_PREFIX: &str = "nested-update.";

/// Resource types that Heat cannot adopt. For some, Heat derives names from ids that change during
/// an adoption. For the others, Heat has no code to adopt their members.
const NOT_ADOPTABLE: [&str; 6] = [
    "AWS::AutoScaling::AutoScalingGroup",
    "OS::Heat::AutoScalingGroup",
    "OS::Heat::InstanceGroup",
    "OS::Heat::ResourceChain",
    "OS::Heat::Stack",
    "OS::Heat::SwiftSignalHandle",
];

/// Resource types that expose a signal URL, which servers or other services call. The URL changes
/// when the stack moves.
const SIGNAL_RECEIVERS: [&str; 4] = [
    "AWS::AutoScaling::ScalingPolicy",
    "AWS::CloudFormation::WaitConditionHandle",
    "OS::Heat::ScalingPolicy",
    "OS::Heat::WaitConditionHandle",
];

/// Returns the reasons why Heat must not abandon the exported stack.
pub(crate) fn abandon_blockers(export: &Value) -> Vec<String> {
    let mut blockers = Vec::new();
    let text = |field: &str| export[field].as_str().unwrap_or_default();
    let (action, status) = (text("action"), text("status"));
    if status != "COMPLETE" || ["SUSPEND", "DELETE"].contains(&action) {
        // Migrate only an active stack whose last action completed. Otherwise the export may be
        // incomplete, because Heat omits the objects left behind by an unfinished replacement.
        blockers.push(format!(
            "the stack is {action}_{status} in Heat; first finish, repair or resume the stack"
        ));
    }
    if has_delete_hook(&export["environment"]["resource_registry"]["resources"]) {
        let reason = "the stack's environment has a pre-delete or post-delete hook, which would \
                      pause Heat when it abandons the stack; first remove the hook";
        blockers.push(reason.to_owned());
    }
    blockers
}

/// Returns whether an action or status belongs to an action that applies no template. Such an action
/// overwrites the status of a failed update.
pub(crate) fn keeps_template(action: &str) -> bool {
    ["CHECK", "SUSPEND", "RESUME", "SNAPSHOT"]
        .iter()
        .any(|prefix| action.starts_with(prefix))
}

/// Returns a blocker unless the events of the stack `id`, newest first, show that Heat has applied
/// the template that it exports.
pub(crate) fn unapplied_template(id: &str, listing: &Value) -> Option<String> {
    let events = listing["events"].as_array().into_iter().flatten();
    let last_change = events
        .filter(|event| event["physical_resource_id"] == id)
        .filter_map(|event| event["resource_status"].as_str())
        .find(|status| !keeps_template(status))
        .unwrap_or("unknown");
    (!last_change.ends_with("_COMPLETE")).then(|| {
        format!(
            "the result of the stack's last change is {last_change}, so its objects may not match \
             its template; first update the stack in Heat"
        )
    })
}

fn has_delete_hook(registry: &Value) -> bool {
    let is_delete = |hook: &Value| hook.as_str().is_some_and(|it| it.ends_with("-delete"));
    let mut fields = registry.as_object().into_iter().flatten();
    fields.any(|(name, value)| match (name.as_str(), value) {
        ("hooks", Value::Array(hooks)) => hooks.iter().any(is_delete),
        ("hooks", Value::String(_)) => is_delete(value),
        _ => has_delete_hook(value),
    })
}

/// Inspects Anneal's preview of adopting a Heat stack, and returns the reasons not to migrate the
/// stack. For example, Anneal would create an object, or would update an object without
/// `accept_changes`.
pub(crate) fn preview_blockers(
    summary: &v1::PreviewSummary,
    resources: &[v1::PreviewResource],
    accept_changes: bool,
) -> Vec<String> {
    let resources = resources.iter().filter_map(|resource| {
        let reason = match resource.action.as_str() {
            "import" if resource.depends_on_unknown => resource.because.clone(),
            "import" if resource.properties.is_empty() || accept_changes => return None,
            "import" => format!(
                "Anneal would update {}; to allow that, pass --accept-changes",
                resource.properties.join(", ")
            ),
            "create" if RECREATED.contains(&resource.r#type.as_str()) => return None,
            "create" => {
                "Heat's export has no physical ID for this resource, so Anneal would create a new \
                 object instead of adopting the existing one"
                    .into()
            }
            _ => resource.because.clone(),
        };
        Some(format!("{}: {reason}", resource.name))
    });
    let skipped = summary.warnings.iter();
    let skipped = skipped.filter(|warning| warning.code == "import_skipped");
    let groups = summary.unknown_groups.iter();
    let groups = groups.map(|name| {
        format!(
            "{name}: cannot check this group, because its members are not \
            known until the stack is adopted"
        )
    });
    resources
        .chain(skipped.map(describe))
        .chain(groups)
        .collect()
}

pub(crate) fn describe(problem: &v1::Problem) -> String {
    match problem.field.as_str() {
        "" => problem.message.clone(),
        field => format!("{field}: {}", problem.message),
    }
}

/// Returns the reasons why Heat could not adopt the exported stack.
pub(crate) fn adoption_blockers(export: &Value) -> Vec<String> {
    let blocker = |(path, resource): (String, &Value)| {
        let kind = type_name(resource);
        let members = resource["resources"].as_object();
        let has_gaps = members.is_some_and(|members| {
            (0..members.len()).any(|number| !members.contains_key(&number.to_string()))
        });
        // An empty group and a resource whose condition is false have no type, and need no id.
        let needs_id = members.is_none() && !["", NESTED_TYPE].contains(&kind);
        let reason = match kind {
            _ if NOT_ADOPTABLE.contains(&kind) => format!("Heat cannot adopt an {kind}"),
            "OS::Heat::ResourceGroup" if has_gaps => {
                "Heat cannot adopt a group from which members were removed by name".to_owned()
            }
            _ if kind.ends_with("DeploymentGroup") && !is_nested_stack(resource) => {
                "Heat cannot adopt a deployment group created by an earlier Anneal release"
                    .to_owned()
            }
            _ if needs_id && physical_id(resource).is_empty() => {
                "Heat cannot adopt a resource without a physical ID; if the resource has an \
                 `external_id`, write the ID as a literal string"
                    .to_owned()
            }
            _ => return None,
        };
        Some(format!("{path}: {reason}"))
    };
    let mut files = export["files"].as_object().into_iter().flatten();
    let is_overridden = files.any(|(name, _)| name.starts_with(OVERRIDE_FILE_PREFIX));
    let overridden = "a nested stack was updated directly, so it may differ from the root stack's \
                      template; first update the root stack";
    let blockers = entries(export).into_iter().filter_map(blocker);
    let overridden = is_overridden.then(|| overridden.to_owned());
    blockers.chain(overridden).collect()
}

/// Returns warnings about server agents and signal URLs that will still point at `previous_owner`,
/// the system that managed the stack before the move.
pub(crate) fn stale_endpoints(export: &Value, previous_owner: &str) -> Vec<String> {
    let paths = |is_wanted: fn(&Value) -> bool| {
        let wanted = entries(export).into_iter().filter(|(_, it)| is_wanted(it));
        wanted.map(|(path, _)| path).collect::<Vec<_>>().join(", ")
    };
    let agents = paths(|it| {
        // Find the resources that rely on an agent running on a server. In an export from Heat, the
        // server has `os-collect-config` metadata. An export from Anneal lacks that metadata, so
        // also match software deployments, which need an agent.
        let has_agent = it["metadata"]["os-collect-config"].is_object();
        has_agent || (type_name(it).contains("Deployment") && !is_nested_stack(it))
    });
    let receivers = paths(|it| SIGNAL_RECEIVERS.contains(&type_name(it)));
    let mut warnings = Vec::new();
    if !agents.is_empty() {
        warnings.push(format!(
            "{agents}: existing servers will not receive new or changed software deployments, \
             because their agents keep polling {previous_owner}; a server receives them only \
             after it is replaced, which erases its local disks"
        ));
    }
    if !receivers.is_empty() {
        warnings.push(format!(
            "{receivers}: these resources get new signal URLs, and the URLs issued by \
             {previous_owner} stop working"
        ));
    }
    warnings
}

/// Returns the ids of the stacks that were created by `OS::Heat::Stack` resources in `export`. Heat
/// lists these stacks as independent root stacks, although the exported stack owns them.
pub(crate) fn remote_stacks(export: &Value) -> Vec<String> {
    let all = entries(export).into_iter();
    let remote = all.filter(|(_, it)| type_name(it) == "OS::Heat::Stack");
    remote.map(|(_, it)| physical_id(it).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn check_does_not_hide_a_failed_update() {
        for (update, is_blocked) in [("UPDATE_FAILED", true), ("UPDATE_COMPLETE", false)] {
            let events = ["CHECK_COMPLETE", update, "CREATE_COMPLETE"]
                .map(|status| json!({ "physical_resource_id": "s", "resource_status": status }));
            let blocker = unapplied_template("s", &json!({ "events": events }));
            assert_eq!(blocker.is_some(), is_blocked, "{update}");
        }
    }
}
