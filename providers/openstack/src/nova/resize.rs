//! Long-running server updates: resize and rebuild.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, FailureClass, FailureEffect, Values};
use serde_json::{Value, json};

use super::agent::AgentConfig;
use super::server::metadata;
use super::user_data;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::object::descriptor::{id, resolve_ids};
use crate::object::status::poll_until;
use crate::object::{Call, ResourceType, restore};

/// First Nova microversion in which a rebuild accepts new user data.
const REBUILD_USER_DATA_VERSION: &str = "2.57";

/// The field of a server that Nova renews at the end of a rebuild or resize.
const LAUNCHED_AT: &str = "OS-SRV-USG:launched_at";

fn policy<'a>(properties: &'a Values, name: &str) -> &'a str {
    properties
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Returns the properties in `changed` that need an update. Omits `flavor` or `image` if the server
/// already has the value from the template.
pub(super) async fn effective_changes(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Failure> {
    let mut changed = changed.clone();
    for (name, named) in [
        ("flavor", ReferenceKind::Flavor),
        ("image", ReferenceKind::Image),
    ] {
        if changed.contains(name)
            && let Some(reference) = properties.get(name)
            && resolve_ids(call, named, reference).await? == server[name]["id"]
        {
            changed.remove(name);
        }
    }
    Ok(changed)
}

/// Returns the changed properties whose update policy is `REPLACE`.
pub(super) fn replaced_by_policy(properties: &Values, changed: &BTreeSet<String>) -> Vec<String> {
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

/// Returns whether the change requires a rebuild, which keeps the server's ID and addresses.
pub(super) fn needs_rebuild(properties: &Values, changed: &BTreeSet<String>) -> bool {
    changed.contains("image")
        || (changed.contains("user_data")
            && policy(properties, "user_data_update_policy") == "REBUILD")
}

/// Returns a copy of `properties`. If the `restore` property is set, the copy's `image` is the
/// snapshot image to restore from.
pub(super) fn with_restored_image(properties: &Values) -> Values {
    let mut restored = properties.clone();
    restored.extend(restore::source(properties).map(|image| ("image".to_owned(), image.clone())));
    restored
}

/// Sends a server action request to Nova.
pub(super) async fn send_action(
    call: &Call<'_>,
    server: &str,
    body: &Value,
    version: Option<&'static str>,
) -> Result<(), Failure> {
    let request = ServiceRequest::post(Service::Compute, format!("servers/{server}/action"), body);
    call.send(ServiceRequest { version, ..request })
        .await
        .map(drop)
}

/// Returns whether the server has the declared flavor.
pub(super) async fn has_flavor(
    call: &Call<'_>,
    server: &Value,
    properties: &Values,
) -> Result<bool, Failure> {
    let declared = properties.get("flavor").cloned().unwrap_or_default();
    Ok(resolve_ids(call, ReferenceKind::Flavor, &declared).await? == server["flavor"]["id"])
}

/// Confirms a resize and waits until the server leaves `VERIFY_RESIZE`.
pub(super) async fn confirm(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &str,
) -> Result<(), Failure> {
    send_action(call, server, &json!({ "confirmResize": null }), None).await?;
    let confirmed = |server: &Value| server["status"] != "VERIFY_RESIZE";
    poll_until(call, kind, server, confirmed).await.map(drop)
}

/// Resizes the server to `flavor`, and confirms the resize once it has finished.
pub(super) async fn resize(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &Value,
    flavor: &Value,
) -> Result<(), Failure> {
    let server_id = id(server)?;
    let is_new = |server: &Value| server["flavor"]["id"] == *flavor;
    if server["status"] != "VERIFY_RESIZE" && !is_new(server) {
        send_action(
            call,
            server_id,
            &json!({ "resize": { "flavorRef": flavor } }),
            None,
        )
        .await?;
    }
    let resized = poll_until(call, kind, server_id, |server| {
        let is_over = matches!(
            server["status"].as_str(),
            Some("VERIFY_RESIZE" | "ACTIVE" | "SHUTOFF" | "ERROR")
        );
        is_over && server["OS-EXT-STS:task_state"].is_null()
    })
    .await?;
    if !is_new(&resized) {
        let message = format!(
            "the server was not resized to flavor {flavor}: {}",
            kind.fault_message(&resized)
        );
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    if resized["status"] == "VERIFY_RESIZE" {
        confirm(call, kind, server_id).await?;
    }
    Ok(())
}

/// Rebuilds the server from its image and waits until the rebuild finishes.
pub(super) async fn rebuild(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    server: &Value,
    properties: &Values,
) -> Result<(), Failure> {
    let server_id = id(server)?;
    let image = match properties.get("image") {
        Some(image) => resolve_ids(call, ReferenceKind::Image, image).await?,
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
        let agent = AgentConfig::for_server(call.ctx, properties);
        if let Some(agent) = &agent {
            rebuild["metadata"] = metadata(call, properties, Some(&agent.digest));
        }
        rebuild["user_data"] = user_data::encoded(properties, agent.map(|it| it.part))?.into();
        version = Some(REBUILD_USER_DATA_VERSION);
    }
    let before = poll_until(call, kind, server_id, |_| true).await?;
    match send_action(call, server_id, &json!({ "rebuild": rebuild }), version).await {
        // Nova hides the user data from most users, so a retry would erase the disk a second time.
        Err(failure)
            if failure.verdict == FailureEffect::Unknown
                && failure.class != FailureClass::Aborted =>
        {
            let after = poll_until(call, kind, server_id, |_| true).await;
            let has_begun = after.is_ok_and(|after| {
                after["status"] == "REBUILD" || after[LAUNCHED_AT] != before[LAUNCHED_AT]
            });
            if !has_begun {
                return Err(failure);
            }
        }
        sent => sent?,
    }
    poll_until(call, kind, server_id, |server| {
        server["status"] != "REBUILD" && server["OS-EXT-STS:task_state"].is_null()
    })
    .await
    .map(drop)
}
