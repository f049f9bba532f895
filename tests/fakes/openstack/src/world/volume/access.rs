//! Project access lists of private volume types.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, ok_response},
    table::{Table, items, text},
    world::compute::errors::{bad_request, error_response, no_route},
};

/// Returns whether the caller can see the volume type.
pub(super) fn is_visible(caller: &Caller, kind: &Value) -> bool {
    let granted = || {
        items(&kind["projects"])
            .iter()
            .any(|item| *item == *caller.project)
    };
    caller.admin || kind["is_public"] == true || granted()
}

/// Handles `GET …/os-volume-type-access`.
pub(super) fn list(request: &ApiRequest, kind: &Value) -> ApiResult {
    if !request.caller.admin {
        let text = "Policy doesn't allow volume_extension:volume_type_access:get_all_for_type to be performed.";
        return Err(error_response(403, text));
    }
    if kind["is_public"] == true {
        return Err(error_response(
            404,
            "Access list not available for public volume types.",
        ));
    }
    let projects = items(&kind["projects"]).iter();
    let granted = projects.map(|item| json!({ "volume_type_id": kind["id"], "project_id": item }));
    ok_response("volume_type_access", granted.collect::<Value>())
}

/// Handles `POST …/action`, which grants or revokes a project's access.
pub(super) fn handle_action(types: &mut Table, request: &ApiRequest, kind: &Value) -> ApiResult {
    let mut projects = items(&kind["projects"]).to_vec();
    let args = request.body.as_object().and_then(|body| body.iter().next());
    let Some((action, args)) = args else {
        return Err(no_route());
    };
    let project = &args["project"];
    let has = projects.contains(project);
    let pair = format!("{} / {} combination", text(&kind["id"]), text(project));
    match (action.as_str(), has) {
        ("addProjectAccess" | "removeProjectAccess", _) if kind["is_public"] == true => {
            let text = "Invalid volume type: Type access modification is not applicable to public volume type.";
            return Err(bad_request(text));
        }
        ("addProjectAccess", false) => projects.push(project.clone()),
        ("addProjectAccess", true) => {
            return Err(error_response(
                409,
                format!("Volume type access for {pair} already exists."),
            ));
        }
        ("removeProjectAccess", true) => projects.retain(|item| item != project),
        ("removeProjectAccess", false) => {
            return Err(error_response(
                404,
                format!("Volume type access not found for {pair}."),
            ));
        }
        _ => return Err(bad_request(format!("There is no such action: {action}"))),
    }
    types.set(text(&kind["id"]), &json!({ "projects": projects }));
    Ok(ApiResponse::empty(202))
}
