//! `OS::Cinder::Backup`: a backup of a volume's data. Heat has no such type; stack snapshots use it.

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::Value;

use crate::cloud::Service;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::object::descriptor::{Field, PropertyFilter, TypeDescriptor, fields};
use crate::object::status::Status;
use crate::object::tag::TagLocation;
use crate::object::{Call, ResourceType};

const BACKUP: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Cinder::Backup",
    collection: Collection {
        details: "backups/detail",
        ..Collection::plain(Service::Volume, "backups", "backup", "backups")
    },
    tag: TagLocation::Name,
    status: Some(Status {
        field: "status",
        ready: &["available", "restoring"],
        failed: &["error"],
        deletes_async: true,
    }),
    fields: &[Field::id_of(
        "volume_id",
        "volume_id",
        ReferenceKind::Volume,
    )],
    attributes: &[],
};

pub(super) struct Backup;

#[async_trait]
impl ResourceType for Backup {
    fn descriptor(&self) -> &TypeDescriptor {
        &BACKUP
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, &BACKUP, properties, wanted).await?;
        if wanted.is_none() {
            // Without `force`, Cinder rejects the backup of an attached volume.
            body.insert("force".to_owned(), true.into());
        }
        Ok(body)
    }

    fn fault_message(&self, object: &Value) -> String {
        let reason = object["fail_reason"].as_str();
        reason.unwrap_or_default().to_owned()
    }
}
