//! Checks that an object still belongs to its instance before the object is updated or deleted.
//!
//! A stored ID does not prove ownership. Another cluster may have imported the object, and
//! user-chosen IDs (key pair names, flavor IDs, region IDs) can be reused for an unrelated object.

use anneal_provider_core::{Failure, Prior, Values};
use serde_json::Value;

use crate::cloud::Service;
use crate::cloud::find::is_uuid;
use crate::object::descriptor::TypeDescriptor;
use crate::object::tag;
use crate::object::tag::KEY;
use crate::object::{Call, ResourceType};

/// Pairs of resource type and immutable field. For these types, a deleted object's ID can be
/// reused. A different value in the field reveals that the ID now names another object.
const DISTINGUISHING_FIELDS: [(&str, &str); 2] = [
    ("OS::Nova::KeyPair", "public_key"),
    ("OS::Cinder::EncryptedVolumeType", "encryption_id"),
];

/// Returns the object's JSON from the instance's last create, import or update.
pub(crate) fn last_reported(prior: Prior<'_>) -> Option<&Value> {
    prior.attributes?.get("show").filter(|it| it.is_object())
}

/// Returns the reason why the object of `prior` must not be deleted, or `None` if deletion is safe.
pub(crate) async fn objection(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    prior: Prior<'_>,
) -> Result<Option<String>, Failure> {
    let descriptor = kind.descriptor();
    let mut fields = DISTINGUISHING_FIELDS.into_iter();
    let field = fields.find_map(|(name, field)| (name == descriptor.type_name).then_some(field));
    let has_tag =
        descriptor.tag.field().is_some() || descriptor.collection.service == Service::Image;
    let Some(id) = prior.physical_id.filter(|_| has_tag || field.is_some()) else {
        return Ok(None);
    };
    let object = match call.cloud.server_metadata(&descriptor.collection, id).await {
        Some(metadata) => Some(metadata),
        None => kind.read(call, id).await?,
    };
    let Some(object) = object else {
        return Ok(None);
    };
    let reported = last_reported(prior).unwrap_or(&Value::Null);
    if let Some(field) = field
        && let (Some(was), Some(is)) = (reported[field].as_str(), object[field].as_str())
    {
        let reason = || format!("the id now belongs to another object (`{field}` differs)");
        return Ok((was.trim() != is.trim()).then(reason));
    }
    // Allow the deletion if the ownership tag names this instance, or matches the tag in the stored
    // attributes. The second case covers imported objects that are immutable, and so keep their
    // previous owner's tag.
    let reported_owner = owner(descriptor, reported);
    Ok(match owner(descriptor, &object) {
        Some(owner) if owner == call.ctx.instance_id || Some(owner) == reported_owner => None,
        Some(owner) => Some(format!(
            "the object is tagged as belonging to instance {owner}"
        )),
        // An untagged object may be deleted in two cases. Either the stored attributes have no tag
        // to expect, or the cloud generated the object's ID. Generated IDs are never reused, so
        // this is the same object, and a user has merely removed the tag.
        None if reported_owner.is_none() || is_generated(descriptor, id) => None,
        None => Some(
            "the object has no ownership tag and may have been recreated outside this stack".into(),
        ),
    })
}

/// Fails if another instance has imported `object`, as shown by a changed ownership tag.
///
/// An update would revert the new owner's changes. It would also save the new tag in this
/// instance's attributes. The ownership check before a delete ([`objection`]) trusts the saved tag,
/// so this instance could then delete the object.
pub(crate) fn require_not_imported(
    call: &Call<'_>,
    descriptor: &TypeDescriptor,
    (prior, properties): (Prior<'_>, &Values),
    object: &Value,
) -> Result<(), Failure> {
    let reported = last_reported(prior).and_then(|it| owner(descriptor, it));
    let is_other = |owner: &&str| *owner != call.ctx.instance_id && Some(*owner) != reported;
    // Restoring a backup makes Cinder copy the original volume's metadata, including its ownership
    // tag. Anneal corrects the tag afterwards, but that call may have been interrupted. So accept
    // another instance's tag on a volume that may have been restored.
    let is_set = |name| properties.get(name).is_some_and(|it| *it != "");
    let may_be_restored = descriptor.collection.service == Service::Volume
        && (is_set("backup_id") || is_set("restore"));
    match owner(descriptor, object).filter(is_other) {
        Some(owner) if !may_be_restored => Err(Failure::refused(format!(
            "{} {} is tagged as belonging to instance {owner}, so it was left untouched. Remove \
             the resource from this stack, which does not delete the object",
            call.schema.name,
            prior.physical_id.unwrap_or_default()
        ))),
        _ => Ok(()),
    }
}

fn is_generated(descriptor: &TypeDescriptor, id: &str) -> bool {
    match descriptor.collection.service {
        // A Barbican ID is a URL that ends with a generated UUID.
        Service::KeyManager => true,
        // A Swift container's ID is its name. Users choose that name, so never treat the ID as
        // generated, even if it looks like a UUID.
        Service::ObjectStore => false,
        _ => id.split(':').all(is_uuid),
    }
}

/// Returns the instance ID in an object's ownership tag.
fn owner<'a>(descriptor: &TypeDescriptor, object: &'a Value) -> Option<&'a str> {
    match (descriptor.collection.service, object["public_key"].as_str()) {
        (Service::Image, _) => object[KEY].as_str(),
        (Service::Compute, Some(public_key)) => tag::instance_in(public_key.trim_end()),
        _ => descriptor.tag.instance_on(object),
    }
}
