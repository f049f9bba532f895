//! Checks that Anneal stores and upgrades the Terraform resource identity of a `rehearsal_thing`.
//!
//! If `REHEARSAL_IDENTITY_VERSION` is set, a create returns an identity. Later plans, updates and
//! deletes fail unless Anneal sends that identity back. The expected identity differs for each
//! schema version, so these calls also fail if Anneal skips the upgrade.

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
