//! Keystone trusts, which let one user (the trustor) delegate roles to another (the trustee).

use serde_json::{Value, json};

use super::{Identity, error_response, not_found, render};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    table::{items, merge},
    time::new_short_id,
};

/// Handles trust requests. Callers can delegate only their own roles, and only administrators can
/// see other users' trusts.
pub(super) fn handle(
    identity: &mut Identity,
    url: &str,
    request: &ApiRequest,
    id: Option<&str>,
) -> ApiResult {
    let caller = &request.caller;
    let forbidden = |action: &str| {
        let message =
            format!("You are not authorized to perform the requested action: identity:{action}.");
        Box::new(error_response(403, "Forbidden", &message))
    };
    let is_own = |trust: &Value| {
        let own = [&trust["trustor_user_id"], &trust["trustee_user_id"]];
        caller.admin || own.iter().any(|user| **user == *caller.user)
    };
    let plural = "OS-TRUST/trusts";
    match (request.method.as_str(), id) {
        ("GET", None) => {
            let filter = ["trustor_user_id", "trustee_user_id"]
                .into_iter()
                .find_map(|key| Some((key, request.query_param(key)?)));
            if !caller.admin && filter.is_none_or(|(_, user)| user != caller.user) {
                return Err(forbidden("list_trusts"));
            }
            let trusts = identity.trusts.all();
            let trusts = trusts.filter(|trust| filter.is_none_or(|(key, user)| trust[key] == user));
            // Listings omit the roles, which are returned only for an individual trust.
            let trusts = trusts.map(|trust| {
                let mut trust = render(url, plural, trust);
                trust["roles"].take();
                trust
            });
            ok_response("trusts", trusts.collect::<Value>())
        }
        ("POST", None) => {
            let spec = &request.body["trust"];
            let (trustor, project) = (&spec["trustor_user_id"], &spec["project_id"]);
            if *trustor != *caller.user || *project != *caller.project {
                return Err(forbidden("create_trust"));
            }
            let granted = identity.users.get(&caller.user);
            let granted = granted.map(|user| items(&user["granted"]).to_vec());
            let requested = items(&spec["roles"]).iter().map(|role| {
                let granted = granted.iter().flatten();
                granted
                    .clone()
                    .find(|item| item["id"] == role["id"])
                    .cloned()
            });
            let Some(roles) = requested.collect::<Option<Vec<Value>>>() else {
                let message = "At least one role should be specified, which the trustor has.";
                return Err(Box::new(error_response(403, "Forbidden", message)));
            };
            // Keystone also stores attributes that it does not know.
            let mut trust =
                json!({ "expires_at": null, "remaining_uses": null, "deleted_at": null });
            merge(&mut trust, spec);
            trust["id"] = new_short_id().into();
            trust["roles"] = roles.into();
            let created = identity.trusts.add(trust);
            let trust = render(url, plural, &created);
            json_response(201, "trust", trust)
        }
        ("GET", Some(id)) => match identity.trusts.get(id) {
            Some(trust) if !is_own(trust) => Err(forbidden("get_trust")),
            Some(trust) => ok_response("trust", render(url, plural, trust)),
            None => Err(not_found("trust", id)),
        },
        ("DELETE", Some(id)) => match identity.trusts.get(id).map(is_own) {
            Some(true) => {
                identity.trusts.remove(id);
                Ok(ApiResponse::empty(204))
            }
            Some(false) => Err(forbidden("delete_trust")),
            None => Err(not_found("trust", id)),
        },
        _ => Ok(ApiResponse::empty(405)),
    }
}
