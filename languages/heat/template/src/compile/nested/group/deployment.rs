//! Chooses the members of a deployment group: one deployment for each entry of `servers`.

use crate::eval::function::Function;
use anneal_definition::nested::{RESOLVED_ATTRIBUTE, RESOLVER_SUFFIX};
use anneal_definition::value::{Entries, Value};
use serde_json::{Value as Json, json};

use super::{Group, GroupResult, Member, Members, PreviousGroup, StoredGroupState, check_count};
use crate::compile::nested::batches::Batches;

/// The property that maps member names to server ids.
pub(in crate::compile::nested) const SERVERS: &str = "servers";
/// The group attributes that collect a result from every deployment. For example, `deploy_stdouts`
/// collects each member's `deploy_stdout`.
pub(in crate::compile::nested) const ATTRIBUTES: [&str; 3] =
    ["deploy_stdouts", "deploy_stderrs", "deploy_status_codes"];
/// The state key that lists a software deployment group's members after an import from a stack
/// export. The list replaces the `servers` property until the server ids are known.
pub(super) const ADOPTED: &str = "adopted";
/// A flag in the stored state of a software deployment group. Set if the group was imported from a
/// stack export that listed the group as one resource. Such a group stays a single resource,
/// instead of expanding to a deployment per server.
pub(super) const SINGLE: &str = "single";

/// Maps a group attribute to the member attribute that it collects, for example `deploy_stdouts` to
/// `deploy_stdout`. Returns other names unchanged.
pub(in crate::compile::nested) fn member_attribute(name: &str) -> &str {
    if ATTRIBUTES.contains(&name) {
        name.trim_end_matches('s')
    } else {
        name
    }
}

pub(super) fn members(
    group: Group,
    properties: &Entries,
    update_policy: &Json,
    previous: &PreviousGroup<'_>,
) -> GroupResult<Members> {
    let mut shared = properties.clone();
    let servers = shared.shift_remove(SERVERS).unwrap_or_default();
    let (Value::Map(servers), is_secret) = servers.unmarked() else {
        return Err((SERVERS, "must be a map of names to server ids".into()));
    };
    check_count(SERVERS, servers.len(), previous)?;
    if servers.keys().any(|it| it.is_empty() || it.contains('/')) {
        let message = "each key becomes the name of a deployment, so a key must not be empty or \
                       contain \"/\"";
        return Err((SERVERS, message.into()));
    }
    let type_name = match group {
        Group::StructuredDeployment => "OS::Heat::StructuredDeployment",
        _ => "OS::Heat::SoftwareDeployment",
    };
    let member = Member {
        name: String::new(),
        type_name: type_name.to_owned(),
        properties: shared,
        metadata: Value::Null,
    };
    // A rolling update starts when the member definition changes. Editing the software config must
    // start one too, but the definition usually only references the config. Include a digest of the
    // referenced resources in the definition.
    let rolled_out = Member {
        metadata: Value::Text(previous.group_context.inputs.clone()),
        ..member.clone()
    };
    let mut state = json!({});
    let policy = previous.batch_policy(update_policy);
    let batches = Batches::of(
        &rolled_out,
        servers.len(),
        policy,
        previous.state,
        &mut state,
    );
    // The order of a map's keys is not stored, so sort them to get the same batches every time.
    let mut names: Vec<&String> = servers.keys().collect();
    names.sort_by_key(|name| (name.len(), *name));
    let adopted = StoredGroupState(previous.state).names(ADOPTED);
    if !adopted.is_empty() && servers.keys().eq(&adopted) && servers.values().all(Value::is_pending)
    {
        state[ADOPTED] = json!(adopted);
    }
    let members = names.into_iter().map(|name| {
        let mut member = member.clone();
        member.name.clone_from(name);
        let server = servers[name].clone().marked(is_secret);
        member.properties.insert("server".to_owned(), server);
        member
    });
    Ok(Members {
        members: members.collect(),
        state,
        batches,
        ..Members::default()
    })
}

/// Returns a placeholder for the `servers` property of the imported software deployment group at
/// `path`, with an entry per imported member.
///
/// The placeholder keeps the members in the stack until the real value is known. Without it, they
/// would be created again later, which would rerun their deployments.
pub(in crate::compile::nested) fn adopted_servers(path: &str, state: &Json) -> Option<Value> {
    let names = StoredGroupState(Some(state)).names(ADOPTED);
    let resolver = format!("{path}{RESOLVER_SUFFIX}");
    let entry = |name: &String| {
        let parts = [resolver.as_str(), RESOLVED_ATTRIBUTE, SERVERS, name];
        let parts = parts.map(|part| Value::Text(part.to_owned()));
        let server = Value::call(Function::GetAttr, Value::List(parts.into()));
        (name.clone(), server)
    };
    (!names.is_empty()).then(|| Value::Map(names.iter().map(entry).collect()))
}
