//! What can be done to a server.

use serde_json::{Value, json};

use super::{
    attach, boot,
    refusal::{bad, invalid, nothing_there, refused},
    resize,
    server::Server,
};
use crate::{
    call::{Answer, Call, Outcome, told},
    table::{merge, python, text},
    time::new_short_id,
    world::World,
};

/// A server that isn't in a state to be acted on so.
fn conflict(server: &Server, action: &str) -> Box<Answer> {
    let (id, state) = (&server.id, server.state);
    if let Some(task) = server.task {
        return refused(
            409,
            format!("Cannot '{action}' instance {id} while it is in task_state {task}"),
        );
    }
    refused(
        409,
        format!("Cannot '{action}' instance {id} while it is in vm_state {state}"),
    )
}

/// The server, if it is in one of these states and nothing goes on with it.
pub(super) fn ready<'a>(
    world: &'a mut World,
    id: &str,
    action: &str,
    states: &[&str],
) -> Result<&'a mut Server, Box<Answer>> {
    let server = world
        .compute
        .servers
        .get_mut(id)
        .ok_or_else(nothing_there)?;
    if server.locked && action != "unlock" {
        return Err(refused(409, format!("Instance {id} is locked")));
    }
    if server.task.is_some() || !states.contains(&server.state) {
        return Err(conflict(server, action));
    }
    Ok(server)
}

/// Begins a task that ends in a state a moment later.
fn begin(world: &mut World, id: &str, task: &'static str, state: &'static str) {
    if let Some(server) = world.compute.servers.get_mut(id) {
        let now = server.state;
        server.turn(now, Some(task));
    }
    let id = id.to_owned();
    world.later(1, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some(task)) {
            server.turn(state, None);
        }
    });
}

pub(super) fn act(world: &mut World, call: &Call, id: &str) -> Outcome {
    let said = call.body.as_object().and_then(|body| body.iter().next());
    let Some((name, said)) = said else {
        return Err(bad("Malformed request body"));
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
    if let Some((_, action, from, task, to)) = simple.into_iter().find(|one| one.0 == name) {
        ready(world, id, action, &[from])?;
        begin(world, id, task, to);
        return Ok(Answer::empty(202));
    }
    match name.as_str() {
        "reboot" => {
            let hard = match text(&said["type"]).to_uppercase().as_str() {
                "HARD" => true,
                "SOFT" => false,
                _ => {
                    let kinds = "['HARD', 'Hard', 'hard', 'SOFT', 'Soft', 'soft']";
                    let problem = format!("{} is not one of {kinds}", python(&said["type"]));
                    return Err(invalid("type", &said["type"], &problem));
                }
            };
            let states: &[&str] = if hard {
                &["active", "stopped", "error", "paused"]
            } else {
                &["active"]
            };
            ready(world, id, "reboot", states)?;
            begin(
                world,
                id,
                if hard { "rebooting_hard" } else { "rebooting" },
                "active",
            );
        }
        "rebuild" => return rebuild(world, call, id, said),
        "resize" => resize::resize(world, id, said)?,
        "confirmResize" => {
            resize::confirm(world, id)?;
            return Ok(Answer::empty(204));
        }
        "revertResize" => resize::revert(world, id)?,
        "lock" | "unlock" => {
            let server = world
                .compute
                .servers
                .get_mut(id)
                .ok_or_else(nothing_there)?;
            server.locked = name == "lock";
        }
        "addSecurityGroup" | "removeSecurityGroup" => {
            let group = text(&said["name"]).to_owned();
            attach::security_group(world, call, id, &group, name == "addSecurityGroup")?;
        }
        "os-getConsoleOutput" => {
            ready(world, id, "get_console_output", &["active", "stopped"])?;
            return told("output", "FAKE CONSOLE OUTPUT\nANOTHER\nLAST LINE");
        }
        "os-getVNCConsole" | "os-getSPICEConsole" if call.version < 6 => {
            return told(
                "console",
                json!({ "type": said["type"], "url": console(world) }),
            );
        }
        "os-resetState" if call.who.admin => {
            let state = if said["state"] == "active" {
                "active"
            } else {
                "error"
            };
            let server = world
                .compute
                .servers
                .get_mut(id)
                .ok_or_else(nothing_there)?;
            server.turn(state, None);
        }
        "forceDelete" => return super::servers::end(world, id).map(|_| Answer::empty(202)),
        "createImage" => {
            ready(
                world,
                id,
                "createImage",
                &["active", "stopped", "paused", "suspended"],
            )?;
            let image = world
                .images
                .add(text(&said["name"]), &call.who.project, 512);
            let place = format!("{}/image/v2/images/{}", world.url, text(&image["id"]));
            let body = if call.version >= 45 {
                json!({ "image_id": image["id"] })
            } else {
                Value::Null
            };
            return Ok(Answer::new(202, body).with("location", place));
        }
        _ => return Err(bad(format!("There is no such action: {name}"))),
    }
    Ok(Answer::empty(202))
}

fn console(world: &World) -> String {
    format!("{}/console?token={}", world.url, new_short_id())
}

pub(super) fn remote_console(world: &mut World, call: &Call, id: &str) -> Outcome {
    if call.version < 6 {
        return Err(nothing_there());
    }
    ready(world, id, "get_vnc_console", &["active"])?;
    let said = &call.body["remote_console"];
    let protocols = ["vnc", "spice", "serial", "rdp", "mks"];
    if !protocols.contains(&text(&said["protocol"])) {
        let all = python(&json!(protocols));
        let problem = format!("{} is not one of {all}", python(&said["protocol"]));
        return Err(invalid("protocol", &said["protocol"], &problem));
    }
    let url = console(world);
    told(
        "remote_console",
        json!({ "protocol": said["protocol"], "type": said["type"], "url": url }),
    )
}

fn rebuild(world: &mut World, call: &Call, id: &str, said: &Value) -> Outcome {
    let image = text(&said["imageRef"]).to_owned();
    if world.images.0.get(&image).is_none() {
        return Err(bad("Cannot find image for rebuild"));
    }
    let server = ready(world, id, "rebuild", &["active", "stopped", "error"])?;
    for (name, value) in said.as_object().into_iter().flatten() {
        match name.as_str() {
            "imageRef" => server.image = Some(image.clone()),
            "name" => server.name = value.clone(),
            "metadata" => server.metadata = value.clone(),
            "description" if call.version >= 19 => server.description = value.clone(),
            _ => merge(&mut server.said, &json!({ name.as_str(): value })),
        }
    }
    server.fault = Value::Null;
    let fails = text(&server.name).to_owned();
    let fails = world.failing.iter().any(|pattern| pattern.is_match(&fails));
    let after = if fails { "error" } else { "active" };
    begin(world, id, "rebuilding", after);
    if fails {
        let id = id.to_owned();
        world.later(1, move |world| {
            boot::fail(world, &id, "No valid host was found.")
        });
    }
    let server = world.compute.servers.get(id).cloned().unwrap_or_default();
    let mut shown = server.show(world, call);
    if call.version >= 57 {
        shown["user_data"] = server.said["user_data"].clone();
    }
    shown["adminPass"] = match &said["adminPass"] {
        Value::Null => new_short_id()[..12].into(),
        password => password.clone(),
    };
    Ok(Answer::new(202, json!({ "server": shown })))
}
