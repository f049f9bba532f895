//! Checks that Anneal stores and upgrades resource identities. In Terraform's plugin protocol, an
//! identity is versioned data that identifies an object and is stored next to its state.
//!
//! If `REHEARSAL_IDENTITY_VERSION` is set, creating a `rehearsal_thing` returns an identity. Later
//! plans, updates and deletes fail unless Anneal sends that identity back. Each schema version
//! expects a different identity, so these calls also fail if Anneal skips an upgrade.

use anneal_terraform::value::{Type, Value, ValueExt as _};
use anneal_terraform::wire::{
    ResourceIdentityData, UpgradeResourceIdentityRequest, UpgradeResourceIdentityResponse,
};

use crate::objects::{null, text};

pub(crate) fn identity_type() -> Type {
    Type::object(["name", "stack"].map(|name| (name, Type::String)))
}

/// Returns the identity schema version, or `None` if objects have no stored identity.
pub(crate) fn version() -> Option<i64> {
    std::env::var("REHEARSAL_IDENTITY_VERSION")
        .ok()?
        .parse()
        .ok()
}

/// Returns the resource identity for the configured identity schema version. All objects share the
/// same identity.
pub(crate) fn current() -> Option<ResourceIdentityData> {
    let name = Value::string(format!("identity {}", version()?));
    let identity = Value::object([("name", name), ("stack", null())]);
    let identity_data = identity.to_wire(&identity_type()).ok();
    Some(ResourceIdentityData { identity_data })
}

pub(crate) fn upgrade(request: &UpgradeResourceIdentityRequest) -> UpgradeResourceIdentityResponse {
    let stored = request.raw_identity.clone().unwrap_or_default().json;
    let stored = Value::from_state(&stored, &identity_type()).unwrap_or_else(|_| null());
    let is_valid = text(&stored, "name") == Some(&format!("identity {}", request.version));
    UpgradeResourceIdentityResponse {
        upgraded_identity: current().filter(|_| is_valid),
        diagnostics: Vec::new(),
    }
}
