//! `OS::Cinder::Volume`.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_integer;
use anneal_provider_core::{
    Diagnostic, Failure, FailureClass, OnChange, PropertyPath, TypeSchema, Values,
};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Value, json};

use super::VOLUMES;
use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::object::TYPE_DATA;
use crate::object::compare::{Comparison, by_fields, if_resolved, mismatch};
use crate::object::descriptor::{
    Field, TypeDescriptor, attributes, field_value, fields, id, resolve_ids, set_name_and_tag,
};
use crate::object::status::{Status, poll_until};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome, restore, update_fields};

/// First Cinder microversion that can extend an attached volume.
const EXTEND_IN_USE_VERSION: &str = "3.42";

/// The properties that name the source of a new volume's data. They are ignored if the volume is
/// restored from the backup in a stack snapshot.
const SOURCES: [&str; 4] = ["image", "imageRef", "snapshot_id", "source_volid"];

/// The properties that are applied by separate requests once the volume exists.
const FOLLOW_UPS: [&str; 3] = ["backup_id", restore::PROPERTY, "read_only"];

const VOLUME: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Cinder::Volume",
    collection: VOLUMES,
    tag: TagLocation::Metadata,
    status: Some(Status {
        field: "status",
        ready: &["available", "in-use", "reserved", "attaching", "detaching"],
        failed: &[
            "error",
            "error_restoring",
            "error_extending",
            "error_managing",
        ],
        deletes_async: true,
    }),
    fields: &[
        Field::id_of("image", "imageRef", ReferenceKind::Image),
        Field::id_of("snapshot_id", "snapshot_id", ReferenceKind::Snapshot),
        Field::id_of("source_volid", "source_volid", ReferenceKind::Volume),
        Field::id_of("volume_type", "volume_type", ReferenceKind::VolumeType),
        Field::custom("metadata"),
        Field::custom("backup_id"),
        Field::custom(restore::PROPERTY),
        Field::custom("read_only"),
        Field::custom("multiattach"),
        Field::custom("scheduler_hints"),
    ],
    attributes: &[
        ("display_name", "name"),
        ("display_description", "description"),
        ("metadata_values", "metadata"),
        ("attachments_list", "attachments"),
    ],
};

pub(super) struct Volume;

#[async_trait]
impl ResourceType for Volume {
    fn descriptor(&self) -> &TypeDescriptor {
        &VOLUME
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.properties.push(restore::schema("backup"));
        for property in &mut schema.properties {
            if matches!(property.name.as_str(), "volume_type" | "size") {
                property.update = OnChange::Depends;
            }
        }
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let is_given = |name: &str| {
            properties.contains_key(name) || unknown.iter().any(|path| path.top() == Some(name))
        };
        let sized = ["size", "snapshot_id", "source_volid", "backup_id"];
        if sized.iter().any(|name| is_given(name)) {
            return Vec::new();
        }
        vec![Diagnostic {
            path: PropertyPath::property("size"),
            message: "`size` is required unless the volume is created from a snapshot, a volume \
                 or a backup"
                .to_owned(),
        }]
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let snapshot_backup = restore::source(properties);
        let mut requested = properties.clone();
        // When restoring from a stack snapshot, omit the declared source, such as an image. The
        // source may have been deleted since the snapshot was taken.
        requested.retain(|name, _| snapshot_backup.is_none() || !SOURCES.contains(&name.as_str()));
        let mut body = fields(call, &VOLUME, &requested, None).await?;
        set_name_and_tag(call, &VOLUME, properties, &mut body);
        body.insert("metadata".to_owned(), metadata(call, properties));
        if properties.get("multiattach") == Some(&Value::Bool(true)) {
            body.insert("multiattach".to_owned(), true.into());
        }
        if let Some(backup) = snapshot_backup.or(properties.get("backup_id"))
            && !body.contains_key("size")
        {
            let backup = resolve_ids(call, ReferenceKind::Backup, backup).await?;
            let path = format!("backups/{}", backup.as_str().unwrap_or_default());
            let backup = call
                .send(ServiceRequest::get(Service::Volume, path))
                .await?;
            body.insert("size".to_owned(), backup["backup"]["size"].clone());
        }
        let mut request = json!({ "volume": body });
        if let Some(hints) = properties.get("scheduler_hints") {
            request["OS-SCH-HNT:scheduler_hints"] = hints.clone();
        }
        Ok(call
            .send(ServiceRequest::post(Service::Volume, "volumes", &request))
            .await?["volume"]
            .take())
    }

    fn data_loss_risk(
        &self,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Option<&'static str> {
        (changed.contains("backup_id") && properties.contains_key("backup_id"))
            .then_some("a different backup overwrites the volume's data")
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let volume = id(object)?;
        let mut restored = before.map(|record| record.own.clone()).unwrap_or_default();
        let snapshot_backup = restore::source(properties).and_then(Value::as_str);
        let snapshot_backup = snapshot_backup.filter(|_| changed.contains(restore::PROPERTY));
        if let Some(backup) = snapshot_backup {
            overwrite(call, object, backup, properties).await?;
            // The volume was just restored from a stack snapshot. Mark the template's `backup_id`
            // as restored too, so that a later update does not overwrite the volume with that older
            // data.
            if let declared @ Value::String(_) = declared_backup(call, properties).await? {
                restored = declared;
            }
        } else if changed.contains("backup_id") {
            let previous = before.and_then(|record| record.previous.as_ref());
            if let Some(previous) = previous.filter(|_| restored.is_null()) {
                restored = declared_backup(call, previous).await?;
            }
            let backup = declared_backup(call, properties).await?;
            // Do not restore the same backup twice. A stack rollback can set `backup_id` back to
            // the backup that was last restored, and another restore would overwrite the data
            // written since.
            if let Some(wanted) = backup.as_str().filter(|_| backup != restored) {
                overwrite(call, object, wanted, properties).await?;
                restored = backup;
            }
        }
        if changed.contains("read_only")
            && let Some(read_only) = properties.get("read_only")
        {
            send_action(
                call,
                volume,
                &json!({ "os-update_readonly_flag": { "readonly": read_only } }),
                None,
            )
            .await?;
        }
        if FOLLOW_UPS.iter().any(|name| changed.contains(*name)) {
            let mut updated = self.read(call, volume).await?;
            if let Some(updated) = &mut updated {
                updated[TYPE_DATA] = restored;
            }
            return Ok(updated);
        }
        Ok(None)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !FOLLOW_UPS.iter().any(|name| properties.contains_key(*name))
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let volume = id(object)?;
        let is_label = |name: &&String| matches!(name.as_str(), "name" | "description");
        let labels: BTreeSet<String> = changed.iter().filter(is_label).cloned().collect();
        update_fields(self, call, object, properties, &labels).await?;
        if changed.contains("metadata") {
            put_metadata(call, volume, properties).await?;
        }
        if changed.contains("size") {
            extend_volume(call, self, object, properties).await?;
        }
        if changed.contains("volume_type")
            && let Some(volume_type) = properties.get("volume_type")
            && !has_type(call, object, volume_type).await?
        {
            let retype =
                json!({ "os-retype": { "new_type": volume_type, "migration_policy": "never" } });
            send_action(call, volume, &retype, None).await?;
            let retyped =
                poll_until(call, self, volume, |volume| volume["status"] != "retyping").await?;
            // Update the cached copy of the volume, because changing the volume's type can change
            // its `multiattach` flag.
            call.cloud.cache_object(&VOLUMES, &retyped);
            if retyped["volume_type"] == object["volume_type"] {
                let message = format!(
                    "Cinder did not retype the volume to {volume_type}; the change may \
                     require a migration"
                );
                return Err(Failure::refused(message));
            }
        }
        Ok(UpdateOutcome::Applied)
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let response = call
            .cloud
            .execute(
                call.ctx,
                ServiceRequest::delete(Service::Volume, VOLUMES.object_path(id)),
            )
            .await?;
        if response.status == StatusCode::BAD_REQUEST {
            // Cinder returns 400 if the volume is still attached or has snapshots. Report a
            // transient failure, because other actions may be about to remove the attachments or
            // snapshots.
            let failure = response.failure();
            return Err(Failure::nothing_done(
                FailureClass::Transient,
                failure.message,
            ));
        }
        response.into_optional_body().map(drop)
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            // Do not check the size for drift. Volumes cannot shrink, so a manual extension could
            // never be reverted.
            "size" => None,
            "name" | "description" | "multiattach" => Some(object[property].clone()),
            "volume_type" => Some(object["volume_type"].clone()),
            "metadata" => {
                let mut metadata = VOLUME.tag.strip("metadata", &object["metadata"]);
                // Exclude the two keys that Cinder itself adds to the metadata, so that only user
                // metadata is compared.
                if let Value::Object(metadata) = &mut metadata {
                    metadata.remove("readonly");
                    metadata.remove("attached_mode");
                }
                Some(metadata)
            }
            "read_only" => Some((object["metadata"]["readonly"] == "True").into()),
            "availability_zone" => field_value(&VOLUME, object, property),
            _ => None,
        }
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = attributes(&VOLUME, object);
        // Heat reports these attributes as strings.
        for name in ["size", "attachments", "bootable", "encrypted"] {
            let text = match values.get(name) {
                None | Some(Value::Null | Value::String(_)) => continue,
                Some(Value::Bool(flag)) => (if *flag { "True" } else { "False" }).to_owned(),
                Some(other) => other.to_string(),
            };
            values.insert(name.to_owned(), text.into());
        }
        let metadata = values.get("metadata").cloned().unwrap_or_default();
        values.insert("metadata".to_owned(), metadata.to_string().into());
        Ok(values)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match (name, properties.get(name).filter(|value| **value != "")) {
            ("volume_type", Some(declared)) => {
                if has_type(call, object, declared).await? {
                    Ok(None)
                } else {
                    Ok(mismatch(name, declared, &object[name]))
                }
            }
            // `multiattach` is determined by the volume type, so it is not compared.
            ("multiattach", _) => Ok(None),
            // Restoring a stack snapshot creates the volume without the source that the template
            // declares, such as an image. Cinder then reports no source, so skip the comparison.
            _ if SOURCES.contains(&name) && restore::source(properties).is_some() => Ok(None),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        object[TYPE_DATA] = declared_backup(call, properties).await?;
        Ok(())
    }
}

/// Resolves `backup_id` to a backup ID. Returns the declared value unchanged if the backup no
/// longer exists, and null if no backup is declared. After a restore, the result is persisted in
/// [`ObjectRecord::own`].
async fn declared_backup(call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
    let Some(backup) = properties.get("backup_id").filter(|backup| **backup != "") else {
        return Ok(Value::Null);
    };
    let resolved = if_resolved(resolve_ids(call, ReferenceKind::Backup, backup).await)?;
    Ok(resolved.unwrap_or_else(|| backup.clone()))
}

/// Overwrites the volume with a backup.
async fn overwrite(
    call: &Call<'_>,
    volume: &Value,
    backup: &str,
    properties: &Values,
) -> Result<(), Failure> {
    let volume_id = id(volume)?;
    if volume["status"] == "in-use" {
        return Err(Failure::refused(format!(
            "cannot restore backup {backup} into volume {volume_id}, because the volume is attached. \
             Detach it first, or undo the change to `backup_id` or `restore`"
        )));
    }
    let path = format!(
        "backups/{}/restore",
        call.cloud
            .resolve_name(ReferenceKind::Backup, backup)
            .await?
    );
    let body = json!({ "restore": { "volume_id": volume_id } });
    call.send(ServiceRequest::post(Service::Volume, path, &body))
        .await?;
    let is_restored = |volume: &Value| volume["status"] != "restoring-backup";
    poll_until(call, &Volume, volume_id, is_restored).await?;
    // Write this volume's metadata again. The restore copied the metadata of the volume that was
    // backed up, including that volume's ownership tag.
    put_metadata(call, volume_id, properties).await
}

/// Returns whether `volume` already has the type with this name or ID. Cinder reports the type by
/// name, and rejects a retype to the current type.
async fn has_type(call: &Call<'_>, volume: &Value, reference: &Value) -> Result<bool, Failure> {
    let existing = &volume["volume_type"];
    Ok(existing == reference
        || resolve_ids(call, ReferenceKind::VolumeType, existing).await?
            == resolve_ids(call, ReferenceKind::VolumeType, reference).await?)
}

fn metadata(call: &Call<'_>, properties: &Values) -> Value {
    let declared = properties
        .get("metadata")
        .cloned()
        .unwrap_or_else(|| json!({}));
    let mut body = Values::new();
    body.insert("metadata".to_owned(), declared);
    VOLUME.tag.add_to(call.ctx, &mut body);
    body.remove("metadata").unwrap_or_default()
}

/// Replaces the volume's metadata with the declared metadata and the ownership tag.
async fn put_metadata(call: &Call<'_>, volume: &str, properties: &Values) -> Result<(), Failure> {
    let body = json!({ "metadata": metadata(call, properties) });
    let path = format!("volumes/{volume}/metadata");
    let request = ServiceRequest::put(Service::Volume, path, &body);
    call.send(request).await.map(drop)
}

async fn send_action(
    call: &Call<'_>,
    volume: &str,
    body: &Value,
    version: Option<&'static str>,
) -> Result<(), Failure> {
    let request = ServiceRequest::post(Service::Volume, format!("volumes/{volume}/action"), body);
    call.send(ServiceRequest { version, ..request })
        .await
        .map(drop)
}

async fn extend_volume(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    volume: &Value,
    properties: &Values,
) -> Result<(), Failure> {
    let (current, wanted) = (
        as_integer(&volume["size"]),
        properties.get("size").and_then(as_integer),
    );
    let Some(wanted) = wanted.filter(|wanted| Some(*wanted) != current) else {
        return Ok(());
    };
    if Some(wanted) < current {
        let current = current.unwrap_or_default();
        return Err(Failure::refused(format!(
            "cannot shrink the volume from {current} GB to {wanted} GB"
        )));
    }
    let version = (volume["status"] == "in-use").then_some(EXTEND_IN_USE_VERSION);
    let id = id(volume)?;
    send_action(
        call,
        id,
        &json!({ "os-extend": { "new_size": wanted } }),
        version,
    )
    .await?;
    let grown = poll_until(call, kind, id, |volume| volume["status"] != "extending").await?;
    if as_integer(&grown["size"]) != Some(wanted) {
        let message = format!(
            "the volume was not extended to {wanted} GB (status: {})",
            grown["status"]
        );
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    Ok(())
}
