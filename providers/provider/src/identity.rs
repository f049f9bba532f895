//! Types that describe which object a physical id refers to, and which other instance may own that
//! object.

use crate::request::{Prior, Values};

/// Tells the cluster when two resources with equal physical ids refer to the same object. Their
/// scopes must match too.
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
        /// The account that owns the object, if each account at the location has its own ids. An
        /// empty string matches every account.
        account: String,
    },
    /// Several instances may have the same id without a conflict, because ids are arbitrary text.
    ///
    /// Instances with the same id, `location` and `account` would all delete the same object. The
    /// provider's delete is therefore called only when the last of them is removed.
    Shared {
        /// The inputs that, together with the id, determine which object a delete call removes. An
        /// example is the text of a `delete` command.
        location: String,
        /// Other inputs that might affect which object a delete call removes, such as a command's
        /// working directory. An empty string matches any other value of this field.
        account: String,
    },
}

/// A request for the [`IdScope`] of an instance.
#[derive(Clone, Copy, Debug)]
pub struct IdScopeRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The stored state of the instance whose scope is requested. Before its create has succeeded,
    /// only `properties` is filled in, so the provider must not rely on a physical id or private
    /// data.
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
    /// Whether the operator asked to import or adopt the object, regardless of the properties.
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
