//! Types that describe which object a physical id refers to, and which other instance may own that
//! object.

use crate::request::{Prior, Values};

/// The scope in which the physical ids of a resource are unique. Equal ids in different scopes are
/// unrelated.
///
/// The cluster stores only digests of `location` and `account`, so both may contain secrets. A
/// provider must derive them in the same way in every release.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdScope {
    /// An id is unique among all objects of the type (per host, for host-bound types).
    Type,
    /// The id is private to the instance, and cannot refer to another instance's object.
    Instance,
    /// Each id identifies a single object within a location. A create that returns an id held by
    /// another instance in the same location has returned that instance's object, which is a
    /// conflict.
    Exclusive {
        /// The location that issues the ids, such as a REST collection.
        location: String,
        /// The account within the location; empty matches every account.
        account: String,
    },
    /// Ids are free text, so equal ids never conflict. Instances with the same id and scope would
    /// send identical delete calls, so only the last of them to be deleted sends the call.
    Shared {
        /// The inputs that are known to determine which object a delete call removes.
        location: String,
        /// Further inputs that may affect which object is removed. An empty string matches every
        /// account.
        account: String,
    },
}

/// A request for the [`IdScope`] of an instance.
#[derive(Clone, Copy, Debug)]
pub struct IdScopeRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The instance. Before a create has succeeded, only the properties are known.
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
    /// Creates an occupant without an ownership tag.
    pub fn untagged(physical_id: String) -> Self {
        Self {
            physical_id,
            tagged_by: None,
        }
    }
}
