//! Cinder (block storage) resource types.

mod attachment;
mod backup;
mod encryption;
mod qos;
mod volume;
mod volume_type;

use anneal_provider_core::Failure;

use crate::cloud::Service;
use crate::cloud::listing::Collection;
use crate::link_set::LinkSetType;
use crate::object::{Call, ResourceType};

/// The volume collection. The detailed listing includes every field of a volume.
pub(crate) const VOLUMES: Collection = Collection {
    service: Service::Volume,
    path: "volumes",
    key: "volume",
    list_key: "volumes",
    details: "volumes/detail",
    takes_ids: false,
    version: None,
};

/// First Nova microversion that can attach a multi-attach volume.
const MULTIATTACH_VERSION: &str = "2.60";

/// Returns the Nova microversion needed to attach `volume`, or `None` if the base version suffices.
pub(crate) async fn attach_version(
    call: &Call<'_>,
    volume: &str,
) -> Result<Option<&'static str>, Failure> {
    let volume = call.cloud.read_cached(&VOLUMES, volume).await?;
    let is_shared = volume.is_some_and(|volume| volume["multiattach"] == true);
    Ok(is_shared.then_some(MULTIATTACH_VERSION))
}

/// Returns the Cinder resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(volume::Volume),
        Box::new(attachment::VolumeAttachment),
        Box::new(backup::Backup),
        Box::new(volume_type::VolumeType),
        Box::new(encryption::EncryptedVolumeType),
        Box::new(qos::QosSpecs),
        Box::new(LinkSetType(qos::QosAssociation)),
    ]
}
