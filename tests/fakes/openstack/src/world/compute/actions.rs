//! Server actions (`POST /servers/{id}/action`).

use serde_json::{Value, json};

use super::{
    attach, boot,
    errors::{bad_request, error_response, invalid_field, no_route},
    resize,
    server::Server,
};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, ok_response},
    table::{merge, python_repr, text},
    time::new_short_id,
    world::World,
};

/// Builds the 409 response for an action that the server's current state does not allow.
fn conflict(server: &Server, action: &str) -> Box<ApiResponse> {
    let (id, state) = (&server.id, server.state);
    if let Some(task) = server.task {
        return error_response(
            409,
            format!("Cannot '{action}' instance {id} while it is in task_state {task}"),
        );
    }
    error_response(
        409,
        format!("Cannot '{action}' instance {id} while it is in vm_state {state}"),
    )
}

/// Returns the server if `action` is allowed: the server must be in one of `states`, have no task
/// in progress, and not be locked against the action.
pub(super) fn require_state<'a>(
    world: &'a mut World,
    id: &str,
    action: &str,
    states: &[&str],
) -> Result<&'a mut Server, Box<ApiResponse>> {
    let server = world.compute.servers.get_mut(id).ok_or_else(no_route)?;
    if server.locked && action != "unlock" {
        return Err(error_response(409, format!("Instance {id} is locked")));
    }
    if server.task.is_some() || !states.contains(&server.state) {
        return Err(conflict(server, action));
    }
    Ok(server)
}

/// Sets the server's task state to `task`. After one tick (the fake's delay for an asynchronous
/// step), clears the task and sets the VM state to `state`, unless another task has taken over.
fn begin_task(world: &mut World, id: &str, task: &'static str, state: &'static str) {
    if let Some(server) = world.compute.servers.get_mut(id) {
        let now = server.state;
        server.set_state(now, Some(task));
    }
    let id = id.to_owned();
    world.schedule(1, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some(task)) {
            server.set_state(state, None);
        }
    });
}

pub(super) fn handle_action(world: &mut World, request: &ApiRequest, id: &str) -> ApiResult {
    let args = request.body.as_object().and_then(|body| body.iter().next());
    let Some((name, args)) = args else {
        return Err(bad_request("Malformed request body"));
    };
    let simple = [
        ("os-start", "start", "stopped", "powering-on", "active"),
        ("os-stop", "stop", "active", "powering-off", "stopped"),
        ("pause", "pause", "active", "pausing", "paused"),
        ("unpause", "unpause", "paused", "unpausing", "active"),
        ("suspend", "suspend", "active", "suspending", "suspended"),
        ("resume", "resume", "suspended", "resuming", "active"),
        ("shelve", "shelve", "active", "shelving", "shelved"),
        ("unshelve", "unshelve", "shelved", "unshelving", "active"),
    ];
    if let Some((_, action, from, task, to)) = simple.into_iter().find(|item| item.0 == name) {
        require_state(world, id, action, &[from])?;
        begin_task(world, id, task, to);
        return Ok(ApiResponse::empty(202));
    }
    match name.as_str() {
        "reboot" => {
            let hard = match text(&args["type"]).to_uppercase().as_str() {
                "HARD" => true,
                "SOFT" => false,
                _ => {
                    let kinds = "['HARD', 'Hard', 'hard', 'SOFT', 'Soft', 'soft']";
                    let problem = format!("{} is not one of {kinds}", python_repr(&args["type"]));
                    return Err(invalid_field("type", &args["type"], &problem));
                }
            };
            let states: &[&str] = if hard {
                &["active", "stopped", "error", "paused"]
            } else {
                &["active"]
            };
            require_state(world, id, "reboot", states)?;
            begin_task(
                world,
                id,
                if hard { "rebooting_hard" } else { "rebooting" },
                "active",
            );
        }
        "rebuild" => return rebuild(world, request, id, args),
        "resize" => resize::resize(world, id, args)?,
        "confirmResize" => {
            resize::confirm(world, id)?;
            return Ok(ApiResponse::empty(204));
        }
        "revertResize" => resize::revert(world, id)?,
        "lock" | "unlock" => {
            let server = world.compute.servers.get_mut(id).ok_or_else(no_route)?;
            server.locked = name == "lock";
        }
        "addSecurityGroup" | "removeSecurityGroup" => {
            let group = text(&args["name"]).to_owned();
            attach::change_security_group(world, request, id, &group, name == "addSecurityGroup")?;
        }
        "os-getConsoleOutput" => {
            require_state(world, id, "get_console_output", &["active", "stopped"])?;
            return ok_response("output", "FAKE CONSOLE OUTPUT\nANOTHER\nLAST LINE");
        }
        "os-getVNCConsole" | "os-getSPICEConsole" if request.version < 6 => {
            return ok_response(
                "console",
                json!({ "type": args["type"], "url": console_url(world) }),
            );
        }
        "os-resetState" if request.caller.admin => {
            let state = if args["state"] == "active" {
                "active"
            } else {
                "error"
            };
            let server = world.compute.servers.get_mut(id).ok_or_else(no_route)?;
            server.set_state(state, None);
        }
        "forceDelete" => {
            return super::servers::hard_delete(world, id).map(|_| ApiResponse::empty(202));
        }
        "createImage" => {
            require_state(
                world,
                id,
                "createImage",
                &["active", "stopped", "paused", "suspended"],
            )?;
            let image = world
                .images
                .add(text(&args["name"]), &request.caller.project, 512);
            let location = format!("{}/image/v2/images/{}", world.url, text(&image["id"]));
            let body = if request.version >= 45 {
                json!({ "image_id": image["id"] })
            } else {
                Value::Null
            };
            return Ok(ApiResponse::new(202, body).with_header("location", location));
        }
        _ => return Err(bad_request(format!("There is no such action: {name}"))),
    }
    Ok(ApiResponse::empty(202))
}

fn console_url(world: &World) -> String {
    format!("{}/console?token={}", world.url, new_short_id())
}

pub(super) fn remote_console(world: &mut World, request: &ApiRequest, id: &str) -> ApiResult {
    if request.version < 6 {
        return Err(no_route());
    }
    require_state(world, id, "get_vnc_console", &["active"])?;
    let args = &request.body["remote_console"];
    let protocols = ["vnc", "spice", "serial", "rdp", "mks"];
    if !protocols.contains(&text(&args["protocol"])) {
        let all = python_repr(&json!(protocols));
        let problem = format!("{} is not one of {all}", python_repr(&args["protocol"]));
        return Err(invalid_field("protocol", &args["protocol"], &problem));
    }
    let url = console_url(world);
    ok_response(
        "remote_console",
        json!({ "protocol": args["protocol"], "type": args["type"], "url": url }),
    )
}

fn rebuild(world: &mut World, request: &ApiRequest, id: &str, args: &Value) -> ApiResult {
    let image = text(&args["imageRef"]).to_owned();
    if world.images.0.get(&image).is_none() {
        return Err(bad_request("Cannot find image for rebuild"));
    }
    let server = require_state(world, id, "rebuild", &["active", "stopped", "error"])?;
    for (name, value) in args.as_object().into_iter().flatten() {
        match name.as_str() {
            "imageRef" => server.image = Some(image.clone()),
            "name" => server.name = value.clone(),
            "metadata" => server.metadata = value.clone(),
            "description" if request.version >= 19 => server.description = value.clone(),
            _ => merge(&mut server.spec, &json!({ name.as_str(): value })),
        }
    }
    server.fault = Value::Null;
    server.rebuilds += 1;
    let fails = text(&server.name).to_owned();
    let fails = world
        .failing_servers
        .iter()
        .any(|pattern| pattern.is_match(&fails));
    let after = if fails { "error" } else { "active" };
    begin_task(world, id, "rebuilding", after);
    if fails {
        let id = id.to_owned();
        world.schedule(1, move |world| {
            boot::fail(world, &id, "No valid host was found.")
        });
    }
    let server = world.compute.servers.get(id).cloned().unwrap_or_default();
    let mut rendered = server.render(world, request);
    if request.version >= 57 {
        rendered["user_data"] = server.spec["user_data"].clone();
    }
    rendered["adminPass"] = match &args["adminPass"] {
        Value::Null => new_short_id()[..12].into(),
        password => password.clone(),
    };
    Ok(ApiResponse::new(202, json!({ "server": rendered })))
}
