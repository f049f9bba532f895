//! Server groups.

use serde_json::{Value, json};

use super::{
    Compute,
    refusal::{bad, checked, invalid, nothing_there, refused},
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{items, python, text},
    time::new_id,
    world::World,
};

const POLICIES: [&str; 4] = [
    "anti-affinity",
    "affinity",
    "soft-anti-affinity",
    "soft-affinity",
];

impl Compute {
    /// A new server is in the group that its hints name.
    pub(super) fn join_group(&mut self, group: &str, server: &str) -> Result<(), Box<Answer>> {
        let missing = || bad(format!("Instance group {group} could not be found."));
        let group = self.groups.get_mut(group).ok_or_else(missing)?;
        if let Some(members) = group["members"].as_array_mut() {
            members.push(server.into());
        }
        Ok(())
    }

    /// The ids of the groups that a server is in.
    pub(super) fn groups_with(&self, server: &str) -> Value {
        let member = |group: &&Value| items(&group["members"]).iter().any(|one| one == server);
        self.groups
            .all()
            .filter(member)
            .map(|group| group["id"].clone())
            .collect()
    }

    pub(super) fn leave_groups(&mut self, server: &str) {
        for group in self.groups.all_mut() {
            if let Some(members) = group["members"].as_array_mut() {
                members.retain(|one| one != server);
            }
        }
    }
}

/// A group as this microversion has it.
fn show(call: &Call, group: &Value) -> Value {
    let mut shown = group.clone();
    if let Some(fields) = shown.as_object_mut() {
        if call.version < 13 {
            fields.shift_remove("project_id");
            fields.shift_remove("user_id");
        }
        if call.version < 64 {
            fields.shift_remove("policy");
            fields.shift_remove("rules");
        }
    }
    if call.version < 64 {
        shown["policies"] = json!([group["policy"]]);
        shown["metadata"] = json!({});
    }
    shown
}

pub(super) fn answer(world: &mut World, call: &Call, id: Option<&str>) -> Outcome {
    let groups = &mut world.compute.groups;
    let missing = |id: &str| refused(404, format!("Instance group {id} could not be found."));
    match (call.method.as_str(), id) {
        ("GET", None) => {
            let everybody = call.who.admin && call.asked("all_projects").is_some();
            let mine = |group: &&Value| everybody || group["project_id"] == *call.who.project;
            let own = groups.all().filter(mine).map(|group| show(call, group));
            told("server_groups", own.collect::<Value>())
        }
        ("POST", None) => {
            let known: &[&str] = match call.version {
                64.. => &["name", "policy", "rules"],
                _ => &["name", "policies"],
            };
            let said = checked(&call.body, "server_group", &known[..2], known)?;
            let policy = if call.version < 64 {
                &said["policies"][0]
            } else {
                &said["policy"]
            };
            if !POLICIES.contains(&text(policy)) {
                let all = python(&json!(POLICIES));
                let problem = format!("{} is not one of {all}", python(policy));
                return Err(invalid(known[1], policy, &problem));
            }
            if said["rules"]
                .as_object()
                .is_some_and(|rules| !rules.is_empty())
                && policy != "anti-affinity"
            {
                return Err(bad("Only anti-affinity policy supports rules."));
            }

            let made = groups.add(json!({
                "id": new_id(), "name": said["name"], "policy": policy, "members": [], "project_id": call.who.project,
                "user_id": call.who.user,
                "rules": said["rules"].as_object().map_or_else(|| json!({}), |rules| rules.clone().into()),
            }));
            told("server_group", show(call, &made))
        }
        (method, Some(id)) => {
            let group = groups
                .get(id)
                .filter(|group| call.who.owns(group))
                .ok_or_else(|| missing(id))?;
            match method {
                "GET" => told("server_group", show(call, group)),
                "DELETE" => {
                    groups.remove(id);
                    Ok(Answer::empty(204))
                }
                _ => Err(nothing_there()),
            }
        }
        _ => Err(nothing_there()),
    }
}
