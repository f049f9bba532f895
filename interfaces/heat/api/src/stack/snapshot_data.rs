//! Saves and restores the data of a stack's volumes and servers, for stack snapshots.
//!
//! The snapshot record only names a revision of the stack. The data is saved as volume backups and
//! server images. These are declared as the resources of a hidden *data stack*, so that Anneal
//! creates and deletes them as reliably as any other resource.
//!
//! As in Heat, resources of nested stacks are not saved.

use anneal_client::RequestId;
use anneal_proto::v1;
use serde_json::{Value, json};

use super::{
    HIDDEN_TAG, into_object,
    reason::status_reason,
    source::fetch_export,
    submission::{Submission, SubmitMode},
};
use crate::{
    call::Call,
    failure::ApiError,
    formatting::{HeatState, stack_reason},
    nested::HeatStack,
};

const DATA_TAG: &str = "snapshot";
/// Time limit for creating a backup or an image, which copies a whole disk.
const COPY_TIMEOUT: &str = "24h";
const LOST_REASON: &str = "The snapshot's backups and images are no longer available to Anneal, \
    because the stack that held them was deleted or abandoned";

/// Describes how the data of a resource type is saved and restored.
struct SavedType {
    source: &'static str,
    /// The resource type that stores the copied data: a volume backup or a server image.
    copy: &'static str,
    /// Name of the property, such as `volume_id`, that tells the `copy` resource which object to
    /// back up.
    source_property: &'static str,
    /// The key in an exported resource's `resource_data` under which Heat stores the id of the
    /// volume backup or server image.
    data_key: &'static str,
}

const VOLUME: SavedType = SavedType {
    source: "OS::Cinder::Volume",
    copy: "OS::Cinder::Backup",
    source_property: "volume_id",
    data_key: "backup_id",
};
const SERVER: SavedType = SavedType {
    source: "OS::Nova::Server",
    copy: "OS::Nova::ServerImage",
    source_property: "server_id",
    data_key: "snapshot_image_id",
};
const SAVED_TYPES: [&SavedType; 2] = [&VOLUME, &SERVER];

/// The volume backups and server images of a snapshot, which are stored as the resources of a
/// hidden stack.
pub(super) enum SnapshotData {
    /// The snapshot saved only the stack's definition, without volume backups or server images.
    None,
    /// The hidden stack that held the snapshot's backups and images has been deleted or abandoned.
    Lost,
    Stack(Box<HeatStack>),
}

impl SnapshotData {
    pub(super) async fn load(call: &Call, snapshot: &v1::Snapshot) -> Result<Self, ApiError> {
        if !snapshot.has_data {
            return Ok(Self::None);
        }
        let data = find(call, &snapshot.id).await?;
        let data = data.filter(|data| data.state.action != "DELETE");
        Ok(data.map_or(Self::Lost, |data| Self::Stack(Box::new(data))))
    }

    /// Returns the state and the status reason of the snapshot.
    pub(super) async fn progress(&self, call: &Call) -> Result<(HeatState, String), ApiError> {
        let status = match self {
            Self::None => "COMPLETE",
            Self::Lost => "FAILED",
            Self::Stack(data) => &data.state.status,
        };
        let state = HeatState::new("SNAPSHOT", status);
        let reason = match self {
            Self::Lost => LOST_REASON.to_owned(),
            Self::Stack(data) if state.has_failed() => status_reason(call, data).await?,
            _ => stack_reason(&state, ""),
        };
        Ok((state, reason))
    }
}

/// Returns the data stack of `snapshot`, if any. A data stack is a hidden stack whose resources are
/// the snapshot's volume backups and server images.
async fn find(call: &Call, snapshot: &str) -> Result<Option<HeatStack>, ApiError> {
    let reference = v1::StackRef {
        namespace: call.project.clone(),
        name: anneal_proto::snapshot_stack(snapshot),
        hide_values_only: true,
        ..Default::default()
    };
    match call.member.stacks().show(reference).await {
        Ok(stack) => {
            let stack = HeatStack::new(call.uids, stack.into_inner());
            Ok(Some(stack).filter(|stack| stack.tags.iter().any(|tag| tag == DATA_TAG)))
        }
        Err(status) if status.code() == tonic::Code::NotFound => Ok(None),
        Err(status) => Err(status.into()),
    }
}

/// Lists the top-level resources of `stack` that have a physical id and whose type is in `types`.
async fn objects(
    call: &Call,
    stack: &HeatStack,
    types: [&str; 2],
) -> Result<Vec<v1::Resource>, ApiError> {
    let request = v1::ListResourcesRequest {
        stack: Some(stack.reference()),
        types: types.map(str::to_owned).into(),
        ..Default::default()
    };
    let mut resources = call.list_resources(stack, request).await?;
    resources.retain(|resource| !resource.name.contains('/') && !resource.physical_id.is_empty());
    Ok(resources)
}

/// Exports a revision including its secrets, which are needed to submit the revision again.
async fn export_source(call: &Call, stack: &HeatStack, revision: u64) -> Result<Value, ApiError> {
    let reference = v1::StackRef {
        revision,
        show_secrets: true,
        ..stack.reference()
    };
    fetch_export(call, stack, reference).await
}

/// Starts creating the volume backups and server images for a new snapshot of `stack`. Returns
/// `false` if the stack has nothing to back up.
pub(super) async fn save(call: &Call, stack: &HeatStack, snapshot: &str) -> Result<bool, ApiError> {
    let sources = objects(call, stack, SAVED_TYPES.map(|saved| saved.source)).await?;
    if sources.is_empty() {
        return Ok(false);
    }
    let export = export_source(call, stack, 0).await?;
    let template = &export["template"];
    let copies = sources.iter().filter_map(|source| {
        let copy = copy_definition(source, &template["resources"][&source.name])?;
        Some((source.name.clone(), copy))
    });
    let copies: serde_json::Map<_, _> = copies.collect();
    if copies.is_empty() {
        return Ok(false);
    }
    let mut body = json!({
        "template": {
            "heat_template_version": "2021-04-16",
            "description": format!("Data of snapshot {snapshot} of stack {}", stack.name),
            "resources": copies,
        },
        "tags": [HIDDEN_TAG, DATA_TAG],
    });
    // Reuse the stack's provider settings, so that the backups and images are created in the same
    // cloud as the volumes and servers.
    if template["providers"].is_object() {
        for section in ["providers", "parameters", "conditions"] {
            if let Some(content) = template.get(section) {
                body["template"][section] = content.clone();
            }
        }
        body["environment"] = json!({
            "parameters": export["environment"]["parameters"],
            "parameter_defaults": export["environment"]["parameter_defaults"],
        });
        body["files"] = export["files"].clone();
    }
    let name = anneal_proto::snapshot_stack(snapshot);
    let submission = Submission::from_body(call, into_object(body), &name, SubmitMode::Create)?;
    call.member.stacks().submit(submission.chunks()).await?;
    Ok(true)
}

/// Builds the resource definition for a backup of the volume `source`, or for an image of the
/// server `source`. Returns `None` if `source` has no data to save.
fn copy_definition(source: &v1::Resource, declared: &Value) -> Option<Value> {
    let mut saved_types = SAVED_TYPES.into_iter();
    let saved = saved_types.find(|saved| saved.source == source.r#type)?;
    // Skip external resources, because a restore must not overwrite an object that the stack does
    // not own. Also skip servers that have no image, because their data is on volumes.
    let boots_from_volume =
        saved.source == SERVER.source && declared["properties"]["image"].is_null();
    if !declared.is_object() || !declared["external_id"].is_null() || boots_from_volume {
        return None;
    }
    let mut copy = json!({
        "type": saved.copy,
        "properties": { saved.source_property: source.physical_id },
        // Never repair drift. Recreating a lost backup or image would save the current data, not
        // the data from the time of the snapshot.
        "drift": "report",
        "timeout": COPY_TIMEOUT,
    });
    if let Some(provider) = declared.get("provider") {
        copy["provider"] = provider.clone();
    }
    Some(copy)
}

/// Returns a snapshot's finished volume backups and server images. `data` is the hidden stack that
/// manages these objects.
async fn copies(
    call: &Call,
    data: &HeatStack,
) -> Result<Vec<(&'static SavedType, v1::Resource)>, ApiError> {
    let resources = objects(call, data, SAVED_TYPES.map(|saved| saved.copy)).await?;
    let with_type = resources.into_iter().filter_map(|copy| {
        let mut saved_types = SAVED_TYPES.into_iter();
        Some((saved_types.find(|saved| saved.copy == copy.r#type)?, copy))
    });
    Ok(with_type.collect())
}

/// Adds the ids of a snapshot's volume backups and server images to the `resource_data` of the
/// matching resources in `export`. `data` is the hidden stack that holds the backups and images.
pub(super) async fn annotate(
    call: &Call,
    data: &HeatStack,
    export: &mut Value,
) -> Result<(), ApiError> {
    for (saved, copy) in copies(call, data).await? {
        if let Some(resource) = export["resources"].get_mut(&copy.name) {
            resource["resource_data"][saved.data_key] = copy.physical_id.into();
        }
    }
    Ok(())
}

/// Restores a snapshot: updates `stack` to the saved revision, and restores the data of its volumes
/// and servers. `data` is the hidden stack that holds the snapshot's volume backups and server
/// images.
pub(super) async fn restore(
    call: &Call,
    stack: &HeatStack,
    snapshot: &v1::Snapshot,
    data: &HeatStack,
) -> Result<(), ApiError> {
    let mut export = export_source(call, stack, snapshot.revision).await?;
    let existing = objects(call, stack, SAVED_TYPES.map(|saved| saved.source)).await?;
    let request = RequestId::fresh();
    let mut replace = Vec::new();
    for (saved, copy) in copies(call, data).await? {
        let Some(declared) = export["template"]["resources"].get_mut(&copy.name) else {
            continue;
        };
        // Request the restore by adding a `restore` property that names the backup or image. Leave
        // the other properties as the user's template declares them.
        let mut properties = into_object(declared["properties"].take());
        let restore = json!({ "from": copy.physical_id, "request": request.as_str() });
        properties.insert("restore".to_owned(), restore);
        declared["properties"] = properties.into();

        let Some(object) = existing.iter().find(|object| object.name == copy.name) else {
            continue;
        };
        // Replace the object if it cannot be restored in place.
        //
        // `is_ignored`: `ignore_changes` covers all properties, so the new `restore` property would
        // have no effect.
        //
        // `may_be_attached`: a volume with dependents may be attached to a server, and Cinder
        // cannot overwrite an attached volume.
        let is_ignored =
            !(declared["ignore_changes"].is_null() || declared["ignore_changes"].is_array());
        let may_be_attached = saved.source == VOLUME.source && !object.required_by.is_empty();
        if is_ignored || may_be_attached {
            // Create the new object first, so that the current data survives until the restore has
            // succeeded.
            declared["replacement_policy"] = "create_first".into();
            replace.push(copy.name);
        }
    }
    let mut body = into_object(export);
    body.retain(|key, _| matches!(key.as_str(), "template" | "environment" | "files"));
    let mut submission = Submission::from_body(call, body, &stack.name, SubmitMode::Replace)?;
    submission.header = v1::SubmitHeader {
        base_revision: Some(stack.revision),
        options: stack.options,
        tags: None,
        replace,
        restores: true,
        ..submission.header
    };
    let restored = call.member.stacks().submit(submission.chunks()).await;
    restored.map_err(ApiError::for_stack(&stack.name))?;
    Ok(())
}

/// Starts to delete the backups and images of a snapshot, if any.
pub(super) async fn delete(call: &Call, snapshot: &str) -> Result<(), ApiError> {
    let Some(data) = find(call, snapshot).await? else {
        return Ok(());
    };
    let request = v1::DeleteRequest {
        request_id: RequestId::fresh().as_str().to_owned(),
        namespace: data.namespace.clone(),
        name: data.name.clone(),
        ..Default::default()
    };
    match call.member.stacks().delete(request).await {
        Err(status) if status.code() != tonic::Code::NotFound => Err(status.into()),
        _ => Ok(()),
    }
}
