//! Which projects may use a volume type that isn't everybody's.

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, Who, told},
    table::{Table, items, text},
    world::compute::refusal::{bad, nothing_there, refused},
};

/// Whether the caller sees a type at all.
pub(super) fn visible(who: &Who, kind: &Value) -> bool {
    let given = || {
        items(&kind["projects"])
            .iter()
            .any(|one| *one == *who.project)
    };
    who.admin || kind["is_public"] == true || given()
}

/// `…/os-volume-type-access`
pub(super) fn list(call: &Call, kind: &Value) -> Outcome {
    if !call.who.admin {
        let text = "Policy doesn't allow volume_extension:volume_type_access:get_all_for_type to be performed.";
        return Err(refused(403, text));
    }
    if kind["is_public"] == true {
        return Err(refused(
            404,
            "Access list not available for public volume types.",
        ));
    }
    let projects = items(&kind["projects"]).iter();
    let given = projects.map(|one| json!({ "volume_type_id": kind["id"], "project_id": one }));
    told("volume_type_access", given.collect::<Value>())
}

/// `…/action`
pub(super) fn change(types: &mut Table, call: &Call, kind: &Value) -> Outcome {
    let mut projects = items(&kind["projects"]).to_vec();
    let said = call.body.as_object().and_then(|body| body.iter().next());
    let Some((act, said)) = said else {
        return Err(nothing_there());
    };
    let project = &said["project"];
    let has = projects.contains(project);
    let pair = format!("{} / {} combination", text(&kind["id"]), text(project));
    match (act.as_str(), has) {
        ("addProjectAccess" | "removeProjectAccess", _) if kind["is_public"] == true => {
            let text = "Invalid volume type: Type access modification is not applicable to public volume type.";
            return Err(bad(text));
        }
        ("addProjectAccess", false) => projects.push(project.clone()),
        ("addProjectAccess", true) => {
            return Err(refused(
                409,
                format!("Volume type access for {pair} already exists."),
            ));
        }
        ("removeProjectAccess", true) => projects.retain(|one| one != project),
        ("removeProjectAccess", false) => {
            return Err(refused(
                404,
                format!("Volume type access not found for {pair}."),
            ));
        }
        _ => return Err(bad(format!("There is no such action: {act}"))),
    }
    types.set(text(&kind["id"]), &json!({ "projects": projects }));
    Ok(Answer::empty(202))
}
