//! Determines the scope in which a physical ID is unique, for types whose IDs are not generated
//! UUIDs.

use anneal_provider::{IdScope, IdScopeRequest};

use crate::cloud::find::is_uuid;
use crate::location::Location;
use crate::nova::KeyPair;

/// Types whose ids are names or small integers, unless the service generated a UUID.
const NAMED_TYPES: [&str; 3] = [
    "OS::Keystone::Region",
    "OS::Nova::Flavor",
    "OS::Nova::HostAggregate",
];

/// The scope of an instance's id. Without a stored endpoint, equal ids count as the same object.
pub(crate) fn id_scope(request: IdScopeRequest<'_>) -> IdScope {
    let (type_name, instance) = (request.type_name, request.instance);
    let id = instance.physical_id.unwrap_or_default();
    // A quota has the id of its project, which is the same in every region.
    let is_local = type_name == KeyPair::TYPE_NAME
        || type_name.ends_with("::Quota")
        || (NAMED_TYPES.contains(&type_name) && !is_uuid(id));
    let Some(stored) = Location::stored(instance.private).filter(|_| is_local) else {
        return IdScope::Type;
    };
    let Some(endpoint) = stored.endpoint() else {
        return IdScope::Type;
    };
    IdScope::Exclusive {
        location: endpoint.to_owned(),
        // The id of a key pair with a `user` property already names the owner.
        account: stored
            .user
            .filter(|_| !id.contains('/'))
            .unwrap_or_default(),
    }
}
