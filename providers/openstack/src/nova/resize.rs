//! Changes of a server that take a while: another flavor, another image.

use std::collections::BTreeSet;

use anneal_provider::{Failure, FailureClass, Values};
use serde_json::{Value, json};

use super::agent::Agent;
use super::server::metadata;
use super::user_data;
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::object::row::{id, ids};
use crate::object::status::until;
use crate::object::{Call, ResourceType};

/// A rebuild takes new user data since this version.
const NEW_USER_DATA: &str = "2.57";

fn policy<'a>(properties: &'a Values, name: &str) -> &'a str {
    properties
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// What is to be changed, without a flavor or an image that the server has already.
pub(super) async fn differing(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Failure> {
    let mut changed = changed.clone();
    for (name, named) in [("flavor", Named::Flavor), ("image", Named::Image)] {
        if changed.contains(name)
            && let Some(called) = properties.get(name)
            && ids(call, named, called).await? == server[name]["id"]
        {
            changed.remove(name);
        }
    }
    Ok(changed)
}

/// Which of the changed properties can only be had by a new server, by the template's own policies.
pub(super) fn replaces(properties: &Values, changed: &BTreeSet<String>) -> Vec<String> {
    let by = |name: &str, policy_name: &str| {
        (changed.contains(name) && policy(properties, policy_name) == "REPLACE")
            .then(|| name.to_owned())
    };
    let because = [
        by("flavor", "flavor_update_policy"),
        by("image", "image_update_policy"),
        by("user_data", "user_data_update_policy"),
    ];
    because.into_iter().flatten().collect()
}

/// Whether the server is built anew, keeping its id and addresses.
pub(super) fn rebuilds(properties: &Values, changed: &BTreeSet<String>) -> bool {
    changed.contains("image")
        || (changed.contains("user_data")
            && policy(properties, "user_data_update_policy") == "REBUILD")
}

/// Carries out one of Nova's actions.
pub(super) async fn act(
    call: &Call<'_>,
    server: &str,
    body: &Value,
    version: Option<&'static str>,
) -> Result<(), Failure> {
    let ask = Ask::post(Service::Compute, format!("servers/{server}/action"), body);
    call.done(Ask { version, ..ask }).await.map(drop)
}

/// Whether it has the flavor that is declared.
pub(super) async fn has_flavor(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
) -> Result<bool, Failure> {
    let declared = properties.get("flavor").cloned().unwrap_or_default();
    Ok(ids(call, Named::Flavor, &declared).await? == server["flavor"]["id"])
}

/// Keeps the flavor that a server has got.
pub(super) async fn confirm(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &str,
) -> Result<(), Failure> {
    act(call, server, &json!({ "confirmResize": null }), None).await?;
    let confirmed = |server: &Value| server["status"] != "VERIFY_RESIZE";
    until(call, kind, server, confirmed).await.map(drop)
}

/// Gives it another flavor, and confirms that once it runs.
pub(super) async fn resize(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &Value,
    flavor: &Value,
) -> Result<(), Failure> {
    let server_id = id(server)?;
    let is_new = |server: &Value| server["flavor"]["id"] == *flavor;
    if server["status"] != "VERIFY_RESIZE" && !is_new(server) {
        act(
            call,
            server_id,
            &json!({ "resize": { "flavorRef": flavor } }),
            None,
        )
        .await?;
    }
    let resized = until(call, kind, server_id, |server| {
        let is_over = matches!(
            server["status"].as_str(),
            Some("VERIFY_RESIZE" | "ACTIVE" | "SHUTOFF" | "ERROR")
        );
        is_over && server["OS-EXT-STS:task_state"].is_null()
    })
    .await?;
    if !is_new(&resized) {
        let message = format!(
            "it has not got the flavor {flavor}: {}",
            kind.fault(&resized)
        );
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    if resized["status"] == "VERIFY_RESIZE" {
        confirm(call, kind, server_id).await?;
    }
    Ok(())
}

/// Builds it anew from its image.
pub(super) async fn rebuild(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &Value,
    properties: &Values,
) -> Result<(), Failure> {
    let server_id = id(server)?;
    let image = match properties.get("image") {
        Some(image) => ids(call, Named::Image, image).await?,
        None => server["image"]["id"].clone(),
    };
    let mut rebuild = json!({ "imageRef": image });
    if policy(properties, "image_update_policy") == "REBUILD_PRESERVE_EPHEMERAL" {
        rebuild["preserve_ephemeral"] = true.into();
    }
    if let Some(password) = properties.get("admin_pass") {
        rebuild["adminPass"] = password.clone();
    }
    let mut version = None;
    if policy(properties, "user_data_update_policy") == "REBUILD" {
        let agent = Agent::of(call.ctx, properties);
        if let Some(agent) = &agent {
            rebuild["metadata"] = metadata(call, properties, Some(&agent.digest));
        }
        rebuild["user_data"] = user_data::encoded(properties, agent.map(|it| it.part))?.into();
        version = Some(NEW_USER_DATA);
    }
    act(call, server_id, &json!({ "rebuild": rebuild }), version).await?;
    until(call, kind, server_id, |server| {
        server["status"] != "REBUILD" && server["OS-EXT-STS:task_state"].is_null()
    })
    .await
    .map(drop)
}
