//! A server changes its flavor, and somebody says whether that is well.

use serde_json::Value;

use super::{
    actions::ready,
    refusal::{bad, refused},
};
use crate::{call::Answer, table::text, world::World};

pub(super) fn resize(world: &mut World, id: &str, said: &Value) -> Result<(), Box<Answer>> {
    let wanted = text(&said["flavorRef"])
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let flavor = world.compute.flavors.get(wanted).cloned();
    let server = ready(world, id, "resize", &["active", "stopped"])?;
    let Some(flavor) = flavor else {
        return Err(bad(format!("Flavor {wanted} could not be found.")));
    };
    if flavor["id"] == server.flavor["id"] {
        return Err(bad("When resizing, instances must change flavor!"));
    }
    let state = server.state;
    server.turn(state, Some("resize_prep"));
    let id = id.to_owned();
    world.later(2, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some("resize_prep")) {
            server.old_flavor = std::mem::replace(&mut server.flavor, flavor);
            server.turn("resized", None);
        }
    });
    Ok(())
}

pub(super) fn confirm(world: &mut World, id: &str) -> Result<(), Box<Answer>> {
    let server = unconfirmed(world, id, "confirmResize")?;
    server.old_flavor = Value::Null;
    server.turn("active", None);
    Ok(())
}

pub(super) fn revert(world: &mut World, id: &str) -> Result<(), Box<Answer>> {
    let server = unconfirmed(world, id, "revertResize")?;
    server.turn("resized", Some("resize_reverting"));
    let id = id.to_owned();
    world.later(1, move |world| {
        if let Some(server) = world.compute.servers.get_mut(&id) {
            server.flavor = server.old_flavor.take();
            server.turn("active", None);
        }
    });
    Ok(())
}

fn unconfirmed<'a>(
    world: &'a mut World,
    id: &str,
    action: &str,
) -> Result<&'a mut super::server::Server, Box<Answer>> {
    let server = ready(world, id, action, &["resized"])?;
    if server.old_flavor.is_null() {
        return Err(refused(400, "Instance has not been resized."));
    }
    Ok(server)
}
