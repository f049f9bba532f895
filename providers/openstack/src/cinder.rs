//! Volumes.

mod attachment;
mod encryption;
mod qos;
mod volume;
mod volume_type;

use anneal_provider::Failure;

use crate::cloud::Service;
use crate::cloud::listing::Collection;
use crate::joined::Joined;
use crate::object::{Call, ResourceType};

/// Volumes, whole in a listing.
pub(crate) const VOLUMES: Collection = Collection {
    service: Service::Volume,
    path: "volumes",
    key: "volume",
    list_key: "volumes",
    details: "volumes/detail",
    takes_ids: false,
    version: None,
};

/// Nova gives a server a volume that others may have too since this version.
const SHARED: &str = "2.60";

/// The version in which Nova takes a volume; none is the first.
pub(crate) async fn version_for(
    call: &Call<'_>,
    volume: &str,
) -> Result<Option<&'static str>, Failure> {
    let volume = call.cloud.recall(&VOLUMES, volume).await?;
    let is_shared = volume.is_some_and(|volume| volume["multiattach"] == true);
    Ok(is_shared.then_some(SHARED))
}

/// All types of Cinder.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(volume::Volume),
        Box::new(attachment::VolumeAttachment),
        Box::new(volume_type::VolumeType),
        Box::new(encryption::EncryptedVolumeType),
        Box::new(qos::QosSpecs),
        Box::new(Joined(qos::QosAssociation)),
    ]
}
