//! Trusts: rights that somebody has handed on to somebody else, who logs in with them.

use serde_json::{Value, json};

use super::{Identity, not_found, problem, shown};
use crate::{
    call::{Answer, Call, Outcome, answered, told},
    table::items,
    time::new_short_id,
};

/// Whoever calls sees and makes what they hand on themselves.
pub(super) fn answer(identity: &mut Identity, url: &str, call: &Call, id: Option<&str>) -> Outcome {
    let who = &call.who;
    let barred = |act: &str| {
        let message =
            format!("You are not authorized to perform the requested action: identity:{act}.");
        Box::new(problem(403, "Forbidden", &message))
    };
    let is_own = |trust: &Value| {
        let own = [&trust["trustor_user_id"], &trust["trustee_user_id"]];
        who.admin || own.iter().any(|user| **user == *who.user)
    };
    let many = "OS-TRUST/trusts";
    match (call.method.as_str(), id) {
        ("GET", None) if call.asked("trustor_user_id") != Some(&who.user) && !who.admin => {
            Err(barred("list_trusts"))
        }
        ("GET", None) => {
            let asked = call.asked("trustor_user_id");
            let trusts = identity.trusts.all();
            let trusts =
                trusts.filter(|trust| asked.is_none_or(|user| trust["trustor_user_id"] == user));
            // Their roles are told one by one.
            let trusts = trusts.map(|trust| {
                let mut trust = shown(url, many, trust);
                trust["roles"].take();
                trust
            });
            told("trusts", trusts.collect::<Value>())
        }
        ("POST", None) => {
            let said = &call.body["trust"];
            let (trustor, project) = (&said["trustor_user_id"], &said["project_id"]);
            if *trustor != *who.user || *project != *who.project {
                return Err(barred("create_trust"));
            }
            let granted = identity.users.get(&who.user);
            let granted = granted.map(|user| items(&user["granted"]).to_vec());
            let asked = items(&said["roles"]).iter().map(|role| {
                let granted = granted.iter().flatten();
                granted.clone().find(|one| one["id"] == role["id"]).cloned()
            });
            let Some(roles) = asked.collect::<Option<Vec<Value>>>() else {
                let message = "At least one role should be specified, which the trustor has.";
                return Err(Box::new(problem(403, "Forbidden", message)));
            };
            let made = identity.trusts.add(json!({
                "id": new_short_id(),
                "trustor_user_id": trustor,
                "trustee_user_id": said["trustee_user_id"],
                "project_id": project,
                "impersonation": said["impersonation"],
                "expires_at": said["expires_at"],
                "remaining_uses": null,
                "deleted_at": null,
                "roles": roles,
            }));
            let trust = shown(url, many, &made);
            answered(201, "trust", trust)
        }
        ("GET", Some(id)) => match identity.trusts.get(id) {
            Some(trust) if !is_own(trust) => Err(barred("get_trust")),
            Some(trust) => told("trust", shown(url, many, trust)),
            None => Err(not_found("trust", id)),
        },
        ("DELETE", Some(id)) => match identity.trusts.get(id).map(is_own) {
            Some(true) => {
                identity.trusts.remove(id);
                Ok(Answer::empty(204))
            }
            Some(false) => Err(barred("delete_trust")),
            None => Err(not_found("trust", id)),
        },
        _ => Ok(Answer::empty(405)),
    }
}
