//! Builds the block device mappings of a server.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Failure, Values};
use serde_json::{Value, json};

use crate::cinder::attach_version;
use crate::cloud::find::ReferenceKind;
use crate::object::Call;
use crate::object::descriptor::resolve_ids;

/// First Nova microversion that accepts `volume_type` in a block device mapping.
const VOLUME_TYPE_VERSION: &str = "2.67";

/// Keys that are copied into the request unchanged.
const PASSTHROUGH_KEYS: [&str; 6] = [
    "device_name",
    "device_type",
    "disk_bus",
    "boot_index",
    "volume_size",
    "delete_on_termination",
];

/// Adds the block device mappings to a server's create request, and returns the required
/// microversion.
pub(super) async fn add_mappings(
    call: &Call<'_>,
    properties: &Values,
    body: &mut Values,
) -> Result<Option<&'static str>, Failure> {
    let mut version: Option<&'static str> = None;
    if let Some(Value::Array(disks)) = properties.get("block_device_mapping")
        && !disks.is_empty()
    {
        for disk in disks {
            if let Some(volume) = disk["volume_id"].as_str() {
                version = version.max(attach_version(call, volume).await?);
            }
        }
        body.insert("block_device_mapping".to_owned(), disks.clone().into());
    }
    let Some(Value::Array(declared)) = properties.get("block_device_mapping_v2") else {
        return Ok(version);
    };
    if declared.is_empty() {
        return Ok(version);
    }
    let image = body
        .get("imageRef")
        .and_then(Value::as_str)
        .filter(|image| !image.is_empty());
    let mut disks = Vec::new();
    if let Some(image) = image {
        disks.push(json!({
            "uuid": image, "source_type": "image", "destination_type": "local",
            "boot_index": 0, "delete_on_termination": true,
        }));
    }
    // Only a single disk may have boot index 0.
    let boot_index = if image.is_some() { -1 } else { 0 };
    for disk in declared {
        let mut disk = disk.as_object().cloned().unwrap_or_default();
        disk.retain(|_, value| *value != "");
        let mut mapping = source(call, &disk, boot_index).await?;
        if mapping["source_type"] == "volume" {
            let volume = mapping["uuid"].as_str().unwrap_or_default();
            version = version.max(attach_version(call, volume).await?);
        }
        for name in PASSTHROUGH_KEYS {
            if let Some(value) = disk.get(name) {
                mapping[name] = value.clone();
            }
        }
        if let Some(volume_type) = disk.get("volume_type") {
            mapping["volume_type"] =
                resolve_ids(call, ReferenceKind::VolumeType, volume_type).await?;
            version = version.max(Some(VOLUME_TYPE_VERSION));
        }
        disks.push(mapping);
    }
    body.insert("block_device_mapping_v2".to_owned(), disks.into());
    Ok(version)
}

async fn source(call: &Call<'_>, disk: &Values, boot_index: i64) -> Result<Value, Failure> {
    let sources = [
        ("volume_id", "volume", ReferenceKind::Volume),
        ("snapshot_id", "snapshot", ReferenceKind::Snapshot),
        ("image", "image", ReferenceKind::Image),
    ];
    for (name, source, named) in sources {
        if let Some(reference) = disk.get(name) {
            return Ok(json!({
                "uuid": resolve_ids(call, named, reference).await?, "source_type": source, "destination_type": "volume",
                "boot_index": boot_index, "delete_on_termination": false,
            }));
        }
    }
    let blank = |format: Value, size: Option<&Value>| {
        let mut blank = json!({
            "source_type": "blank", "destination_type": "local", "boot_index": -1, "delete_on_termination": true,
        });
        if !format.is_null() {
            blank["guest_format"] = format;
        }
        if let Some(size) = size {
            blank["volume_size"] = size.clone();
        }
        blank
    };
    if let Some(size) = disk.get("swap_size") {
        return Ok(blank("swap".into(), Some(size)));
    }
    if disk.contains_key("ephemeral_size") || disk.contains_key("ephemeral_format") {
        let format = disk.get("ephemeral_format").cloned().unwrap_or_default();
        return Ok(blank(format, disk.get("ephemeral_size")));
    }
    Err(Failure::refused(
        "each entry of `block_device_mapping_v2` requires one of `volume_id`, `snapshot_id`, \
         `image`, `swap_size` or `ephemeral_size`",
    ))
}

/// Iterates over the entries of `block_device_mapping` and `block_device_mapping_v2`.
pub(super) fn disks(properties: &Values) -> impl Iterator<Item = &Value> {
    let mappings = ["block_device_mapping", "block_device_mapping_v2"].into_iter();
    mappings
        .filter_map(|name| properties.get(name)?.as_array())
        .flatten()
}

/// Returns the IDs of the existing volumes that the block device mappings refer to.
pub(super) async fn declared_volumes(
    call: &Call<'_>,
    properties: &Values,
) -> Result<BTreeSet<String>, Failure> {
    let mut volumes = BTreeSet::new();
    for disk in disks(properties).collect::<Vec<_>>() {
        let volume = resolve_ids(call, ReferenceKind::Volume, &disk["volume_id"]).await?;
        volumes.extend(as_text(&volume).filter(|volume| !volume.is_empty()));
    }
    Ok(volumes)
}

/// Returns the IDs of the volumes attached to `server`, or `None` if Nova does not report them.
pub(super) fn attached_volumes(server: &Value) -> Option<BTreeSet<String>> {
    let volumes = server["os-extended-volumes:volumes_attached"].as_array()?;
    Some(volumes.iter().filter_map(|it| as_text(&it["id"])).collect())
}
