//! Determines where a physical ID is unique. Unlike a generated UUID, a name or small integer can
//! identify different objects in different clouds or regions.

use anneal_provider_core::{IdScope, IdScopeRequest};

use crate::cloud::find::is_uuid;
use crate::location::Location;
use crate::nova::KeyPair;

/// Resource types whose physical ID can be a name or a small integer instead of a globally unique
/// UUID.
const NAMED_TYPES: [&str; 3] = [
    "OS::Keystone::Region",
    "OS::Nova::Flavor",
    "OS::Nova::HostAggregate",
];

/// Returns the scope within which an object's ID is unique.
///
/// Some IDs, such as names, are unique only within a region. The region is identified by the
/// service endpoint that was stored with the object. Without a stored endpoint, the ID is assumed
/// to be globally unique.
pub(crate) fn id_scope(request: IdScopeRequest<'_>) -> IdScope {
    let (type_name, instance) = (request.type_name, request.instance);
    let id = instance.physical_id.unwrap_or_default();
    // Some IDs can repeat across regions: names, small integers and quota IDs. A quota uses the ID
    // of its project, which is the same in every region.
    let is_container = type_name == "OS::Swift::Container";
    let is_local = is_container
        || type_name == KeyPair::TYPE_NAME
        || type_name.ends_with("::Quota")
        || (NAMED_TYPES.contains(&type_name) && !is_uuid(id));
    let Some(stored) = Location::stored(instance.private).filter(|_| is_local) else {
        return IdScope::Type;
    };
    let Some(endpoint) = stored.endpoint() else {
        return IdScope::Type;
    };
    let account = if is_container {
        stored.project.clone()
    } else {
        // Different users can have key pairs with the same name, so the user is part of the scope.
        // An ID of the form `USER/NAME` already includes the user.
        stored.user.clone().filter(|_| !id.contains('/'))
    };
    IdScope::Exclusive {
        location: endpoint.to_owned(),
        account: account.unwrap_or_default(),
    }
}
