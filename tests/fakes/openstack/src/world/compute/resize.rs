//! Resizes a server to another flavor, and confirms or reverts the resize.

use serde_json::Value;

use super::{
    actions::require_state,
    errors::{bad_request, error_response},
};
use crate::{api::ApiResponse, table::text, world::World};

pub(super) fn resize(world: &mut World, id: &str, args: &Value) -> Result<(), Box<ApiResponse>> {
    let wanted = text(&args["flavorRef"])
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let flavor = world.compute.flavors.get(wanted).cloned();
    let server = require_state(world, id, "resize", &["active", "stopped"])?;
    let Some(flavor) = flavor else {
        return Err(bad_request(format!("Flavor {wanted} could not be found.")));
    };
    if flavor["id"] == server.flavor["id"] {
        return Err(bad_request("When resizing, instances must change flavor!"));
    }
    let state = server.state;
    server.set_state(state, Some("resize_prep"));
    let id = id.to_owned();
    world.schedule(2, move |world| {
        let server = world.compute.servers.get_mut(&id);
        if let Some(server) = server.filter(|server| server.task == Some("resize_prep")) {
            server.old_flavor = std::mem::replace(&mut server.flavor, flavor);
            server.set_state("resized", None);
        }
    });
    Ok(())
}

pub(super) fn confirm(world: &mut World, id: &str) -> Result<(), Box<ApiResponse>> {
    let server = require_pending_resize(world, id, "confirmResize")?;
    server.old_flavor = Value::Null;
    server.set_state("active", None);
    Ok(())
}

pub(super) fn revert(world: &mut World, id: &str) -> Result<(), Box<ApiResponse>> {
    let server = require_pending_resize(world, id, "revertResize")?;
    server.set_state("resized", Some("resize_reverting"));
    let id = id.to_owned();
    world.schedule(1, move |world| {
        if let Some(server) = world.compute.servers.get_mut(&id) {
            server.flavor = server.old_flavor.take();
            server.set_state("active", None);
        }
    });
    Ok(())
}

fn require_pending_resize<'a>(
    world: &'a mut World,
    id: &str,
    action: &str,
) -> Result<&'a mut super::server::Server, Box<ApiResponse>> {
    let server = require_state(world, id, action, &["resized"])?;
    if server.old_flavor.is_null() {
        return Err(error_response(400, "Instance has not been resized."));
    }
    Ok(server)
}
