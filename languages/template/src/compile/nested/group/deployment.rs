//! Chooses the members of a deployment group: one deployment for each entry of `servers`.

use anneal_definition::nested::{RESOLVED_ATTRIBUTE, RESOLVER_SUFFIX};
use anneal_definition::value::{Entries, Value};
use serde_json::{Value as Json, json};

use super::{Group, GroupResult, Member, Members, PreviousGroup, StoredGroupState, check_count};
use crate::compile::nested::batches::Batches;
use crate::function::Function;

/// The property that maps member names to server ids.
pub(in crate::compile::nested) const SERVERS: &str = "servers";
/// The attributes that collect the results of all deployments. Each is the plural of a member's
/// attribute.
pub(in crate::compile::nested) const ATTRIBUTES: [&str; 3] =
    ["deploy_stdouts", "deploy_stderrs", "deploy_status_codes"];
/// The state key for the names of adopted members. Stored until the server ids are known.
pub(super) const ADOPTED: &str = "adopted";
/// The state key that marks a group that was exported as a single resource.
pub(super) const SINGLE: &str = "single";

/// Returns the member attribute that the group attribute `name` collects.
pub(in crate::compile::nested) fn member_attribute(name: &str) -> &str {
    match ATTRIBUTES.contains(&name) {
        true => name.trim_end_matches('s'),
        false => name,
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
    // The config is usually a reference, which stays the same when the config's text changes. The
    // digest of the referenced resources starts a rollout in that case.
    let rolled_out = Member {
        metadata: Value::Text(previous.surroundings.inputs.clone()),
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

/// Returns a value for the `servers` of the adopted group at `path`, for as long as the real value
/// is unknown. Without their declarations, the members would be created and run again.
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
