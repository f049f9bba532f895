//! Types that describe which object a physical id refers to, and which other instance may own that
//! object.

use crate::request::{Prior, Values};

/// The scope within which a physical id is unique. Two resources refer to the same object only if
/// both their ids and their scopes match.
///
/// The `location` and `account` fields may contain secrets, because the cluster stores only their
/// digests. A provider must compute both fields in the same way in every release.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdScope {
    /// An id is unique among all objects of the type (per host, for host-bound types).
    Type,
    /// The id is meaningful only to this instance. An equal id in another instance never refers to
    /// the same object.
    Instance,
    /// Within a location, each id identifies a single object, which only one instance may own. If a
    /// create returns an id that another instance in that location already has, the two instances
    /// conflict.
    Exclusive {
        /// Identifies the place within which the ids are unique, such as the URL of a REST
        /// collection.
        location: String,
        /// The account that owns the object, for services where different accounts can use the same
        /// id. An empty string matches every account.
        account: String,
    },
    /// Ids are arbitrary text, so equal ids are never reported as a conflict.
    ///
    /// Instances with the same id, `location` and `account` share an object, as with a reference
    /// count. The provider's delete is called only when the last of them is removed.
    Shared {
        /// The inputs that, together with the id, determine which object a delete call removes. An
        /// example is the text of a `delete` command.
        location: String,
        /// Context that might also affect which object is deleted, such as a command's working
        /// directory. An empty string is a wildcard when scopes are compared.
        account: String,
    },
}

/// A request for the [`IdScope`] of an instance.
#[derive(Clone, Copy, Debug)]
pub struct IdScopeRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The instance's stored state. Until the create has succeeded, only `properties` is filled in,
    /// so the provider must not rely on a physical id or private data.
    pub instance: Prior<'a>,
    /// The stack's name.
    pub stack: &'a str,
    /// The resource's name.
    pub resource: &'a str,
}

/// A request to identify the existing object that a create would overwrite or adopt.
#[derive(Clone, Copy, Debug)]
pub struct OccupantRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The desired properties.
    pub properties: &'a Values,
    /// Whether the operator explicitly asked to import or adopt the object. The request applies
    /// even without a property such as `adopt: true`.
    pub importing: bool,
}

/// The existing object that a create would overwrite or adopt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occupant {
    /// The object's physical id.
    pub physical_id: String,
    /// The [instance id](crate::CallContext::instance_id) in the object's ownership tag, if any.
    pub tagged_by: Option<String>,
}

impl Occupant {
    /// Describes an existing object that has no ownership tag.
    pub fn untagged(physical_id: String) -> Self {
        Self {
            physical_id,
            tagged_by: None,
        }
    }
}

/// A second object with an instance's ownership tag, left by a create request that completed after
/// the engine had repeated the request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Duplicate {
    /// The id of the second object.
    pub physical_id: String,
    /// Whether the instance certainly created the object. If not, the engine reports the object but
    /// never deletes it.
    pub is_proven: bool,
}

impl Duplicate {
    /// Describes a second object. Set `is_proven` only if the engine may delete the object.
    pub fn new(physical_id: impl Into<String>, is_proven: bool) -> Self {
        Self {
            physical_id: physical_id.into(),
            is_proven,
        }
    }
}

/// Whether a resource of this cluster manages an object that another resource's delete would
/// destroy as a side effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObjectClaim {
    /// A resource manages or references the object, so the object must survive.
    Kept,
    /// The object's resource is being deleted with the same stack, and does not retain the object.
    Released,
    /// No resource is known to manage the object.
    Unclaimed,
}
