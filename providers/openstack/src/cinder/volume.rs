//! `OS::Cinder::Volume`.

use std::collections::BTreeSet;

use anneal_provider::value::as_integer;
use anneal_provider::{
    Diagnostic, Failure, FailureClass, OnChange, PropertyPath, TypeSchema, Values,
};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Value, json};

use super::VOLUMES;
use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::object::OWN;
use crate::object::compare::{Compared, by_fields, if_resolved, mismatch};
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, attributes, fields, id, ids, named_and_marked, seen};
use crate::object::status::{Status, until};
use crate::object::{Call, Change, Kept, ResourceType};

/// A volume that is in use grows since this version.
const GROWS_IN_USE: &str = "3.42";

const VOLUME: Object = Object {
    type_name: "OS::Cinder::Volume",
    collection: VOLUMES,
    mark: Mark::Metadata,
    status: Some(Status {
        field: "status",
        ready: &["available", "in-use", "reserved", "attaching", "detaching"],
        failed: &[
            "error",
            "error_restoring",
            "error_extending",
            "error_managing",
        ],
        lingers: true,
    }),
    fields: &[
        Field::id_of("image", "imageRef", Named::Image),
        Field::id_of("snapshot_id", "snapshot_id", Named::Snapshot),
        Field::id_of("source_volid", "source_volid", Named::Volume),
        Field::id_of("volume_type", "volume_type", Named::VolumeType),
        Field::apart("metadata"),
        Field::apart("backup_id"),
        Field::apart("read_only"),
        Field::apart("multiattach"),
        Field::apart("scheduler_hints"),
    ],
    attributes: &[
        ("display_name", "name"),
        ("display_description", "description"),
        ("metadata_values", "metadata"),
        ("attachments_list", "attachments"),
    ],
};

/// A volume.
pub(super) struct Volume;

#[async_trait]
impl ResourceType for Volume {
    fn object(&self) -> &Object {
        &VOLUME
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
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
            message:
                "a volume needs a `size`, unless it is made from a snapshot, a volume or a backup"
                    .to_owned(),
        }]
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &VOLUME, properties, None).await?;
        named_and_marked(call, &VOLUME, properties, &mut body);
        body.insert("metadata".to_owned(), metadata(call, properties));
        if properties.get("multiattach") == Some(&Value::Bool(true)) {
            body.insert("multiattach".to_owned(), true.into());
        }
        if let Some(backup) = properties.get("backup_id")
            && !body.contains_key("size")
        {
            let backup = ids(call, Named::Backup, backup).await?;
            let path = format!("backups/{}", backup.as_str().unwrap_or_default());
            let backup = call.done(Ask::get(Service::Volume, path)).await?;
            body.insert("size".to_owned(), backup["backup"]["size"].clone());
        }
        let mut request = json!({ "volume": body });
        if let Some(hints) = properties.get("scheduler_hints") {
            request["OS-SCH-HNT:scheduler_hints"] = hints.clone();
        }
        Ok(call
            .done(Ask::post(Service::Volume, "volumes", &request))
            .await?["volume"]
            .take())
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        let volume = id(object)?;
        let mut restored = before.map(|kept| kept.own.clone()).unwrap_or_default();
        if changed.contains("backup_id") {
            let previous = before.and_then(|kept| kept.previous.as_ref());
            if let Some(previous) = previous.filter(|_| restored.is_null()) {
                restored = declared_backup(call, previous).await?;
            }
            let backup = declared_backup(call, properties).await?;
            // Declaring the same backup again, as a rollback does, must not overwrite newer data.
            if let Some(wanted) = backup.as_str().filter(|_| backup != restored) {
                restore(call, object, wanted).await?;
                restored = backup;
            }
        }
        if changed.contains("read_only")
            && let Some(read_only) = properties.get("read_only")
        {
            act(
                call,
                volume,
                &json!({ "os-update_readonly_flag": { "readonly": read_only } }),
                None,
            )
            .await?;
        }
        if changed.contains("backup_id") || changed.contains("read_only") {
            let mut updated = self.look(call, volume).await?;
            if let Some(updated) = &mut updated {
                updated[OWN] = restored;
            }
            return Ok(updated);
        }
        Ok(None)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("backup_id") && !properties.contains_key("read_only")
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let volume = id(object)?;
        if changed.contains("name") || changed.contains("description") {
            let mut told = Values::new();
            named_and_marked(call, &VOLUME, properties, &mut told);
            let description = properties.get("description").cloned();
            let body = json!({ "volume": {
                "name": told["name"], "description": description.unwrap_or_else(|| "".into()),
            } });
            call.done(Ask::put(Service::Volume, VOLUMES.of(volume), &body))
                .await?;
        }
        if changed.contains("metadata") {
            let body = json!({ "metadata": metadata(call, properties) });
            call.done(Ask::put(
                Service::Volume,
                format!("volumes/{volume}/metadata"),
                &body,
            ))
            .await?;
        }
        if changed.contains("size") {
            grow(call, self, object, properties).await?;
        }
        if changed.contains("volume_type")
            && let Some(volume_type) = properties.get("volume_type")
            && !has_type(call, object, volume_type).await?
        {
            let retype =
                json!({ "os-retype": { "new_type": volume_type, "migration_policy": "never" } });
            act(call, volume, &retype, None).await?;
            let retyped =
                until(call, self, volume, |volume| volume["status"] != "retyping").await?;
            // Whether several servers may have it is remembered.
            call.cloud.remember(&VOLUMES, &retyped);
            if retyped["volume_type"] == object["volume_type"] {
                let message = format!(
                    "Cinder has not given it the type {volume_type}: that may need a migration"
                );
                return Err(Failure::refused(message));
            }
        }
        Ok(Change::Made)
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let answer = call
            .cloud
            .ask(call.ctx, Ask::delete(Service::Volume, VOLUMES.of(id)))
            .await?;
        if answer.status == StatusCode::BAD_REQUEST {
            // It is still at a server, or has snapshots: others are about to end that.
            let failure = answer.failure();
            return Err(Failure::nothing_done(
                FailureClass::Transient,
                failure.message,
            ));
        }
        answer.found().map(drop)
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            // One that was grown by hand can't shrink again.
            "size" => None,
            "name" | "description" | "multiattach" => Some(object[property].clone()),
            "volume_type" => Some(object["volume_type"].clone()),
            "metadata" => {
                let mut metadata = VOLUME.mark.without("metadata", &object["metadata"]);
                // What an action of its own sets shows among the metadata.
                if let Value::Object(metadata) = &mut metadata {
                    metadata.remove("readonly");
                    metadata.remove("attached_mode");
                }
                Some(metadata)
            }
            "read_only" => Some((object["metadata"]["readonly"] == "True").into()),
            "availability_zone" => seen(&VOLUME, object, property),
            _ => None,
        }
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        _kept: &Kept,
    ) -> Result<Values, Failure> {
        let mut told = attributes(&VOLUME, object);
        // These are texts in Heat.
        for name in ["size", "attachments", "bootable", "encrypted"] {
            let text = match told.get(name) {
                None | Some(Value::Null | Value::String(_)) => continue,
                Some(Value::Bool(flag)) => (if *flag { "True" } else { "False" }).to_owned(),
                Some(other) => other.to_string(),
            };
            told.insert(name.to_owned(), text.into());
        }
        let metadata = told.get("metadata").cloned().unwrap_or_default();
        told.insert("metadata".to_owned(), metadata.to_string().into());
        Ok(told)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        match (name, properties.get(name).filter(|value| **value != "")) {
            ("volume_type", Some(declared)) => match has_type(call, object, declared).await? {
                true => Ok(None),
                false => Ok(mismatch(name, declared, &object[name])),
            },
            // The volume type decides this.
            ("multiattach", _) => Ok(None),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        object[OWN] = declared_backup(call, properties).await?;
        Ok(())
    }
}

/// The id of the declared backup, or its name if the backup no longer exists. Null if none is declared.
/// [`Kept::own`] holds this value for the backup that was restored last.
async fn declared_backup(call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
    let Some(backup) = properties.get("backup_id").filter(|backup| **backup != "") else {
        return Ok(Value::Null);
    };
    let resolved = if_resolved(ids(call, Named::Backup, backup).await)?;
    Ok(resolved.unwrap_or_else(|| backup.clone()))
}

/// Overwrites the volume with a backup.
async fn restore(call: &Call<'_>, volume: &Value, backup: &str) -> Result<(), Failure> {
    let volume_id = id(volume)?;
    if volume["status"] == "in-use" {
        return Err(Failure::refused(format!(
            "cannot restore backup {backup} into volume {volume_id}, because the volume is attached. \
             Detach it first, or restore the previous `backup_id`"
        )));
    }
    let path = format!(
        "backups/{}/restore",
        call.cloud.id_of(Named::Backup, backup).await?
    );
    let body = json!({ "restore": { "volume_id": volume_id } });
    call.done(Ask::post(Service::Volume, path, &body)).await?;
    let is_restored = |volume: &Value| volume["status"] != "restoring-backup";
    until(call, &Volume, volume_id, is_restored).await.map(drop)
}

/// Whether a volume has the type that is called so. Cinder tells the type's name, and refuses to give it once more.
async fn has_type(call: &Call<'_>, volume: &Value, called: &Value) -> Result<bool, Failure> {
    let there = &volume["volume_type"];
    Ok(there == called
        || ids(call, Named::VolumeType, there).await?
            == ids(call, Named::VolumeType, called).await?)
}

fn metadata(call: &Call<'_>, properties: &Values) -> Value {
    let declared = properties
        .get("metadata")
        .cloned()
        .unwrap_or_else(|| json!({}));
    let mut body = Values::new();
    body.insert("metadata".to_owned(), declared);
    VOLUME.mark.put(call.ctx, &mut body);
    body.remove("metadata").unwrap_or_default()
}

async fn act(
    call: &Call<'_>,
    volume: &str,
    body: &Value,
    version: Option<&'static str>,
) -> Result<(), Failure> {
    let ask = Ask::post(Service::Volume, format!("volumes/{volume}/action"), body);
    call.done(Ask { version, ..ask }).await.map(drop)
}

async fn grow(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    volume: &Value,
    properties: &Values,
) -> Result<(), Failure> {
    let (is, wanted) = (
        as_integer(&volume["size"]),
        properties.get("size").and_then(as_integer),
    );
    let Some(wanted) = wanted.filter(|wanted| Some(*wanted) != is) else {
        return Ok(());
    };
    if Some(wanted) < is {
        let is = is.unwrap_or_default();
        return Err(Failure::refused(format!(
            "a volume can't shrink: it has {is} GB, and is declared with {wanted}"
        )));
    }
    let version = (volume["status"] == "in-use").then_some(GROWS_IN_USE);
    let id = id(volume)?;
    act(
        call,
        id,
        &json!({ "os-extend": { "new_size": wanted } }),
        version,
    )
    .await?;
    let grown = until(call, kind, id, |volume| volume["status"] != "extending").await?;
    if as_integer(&grown["size"]) != Some(wanted) {
        let message = format!(
            "it has not grown to {wanted} GB: its status is {}",
            grown["status"]
        );
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    Ok(())
}
