//! How a provider says which object a physical id refers to, and who else may own that object.

use crate::request::{Prior, Values};

/// Where the physical ids of a resource are unique. Equal ids in different scopes are unrelated.
///
/// The cluster stores digests of `location` and `account`, so both may contain secrets, and a
/// provider must derive them in the same way in every release.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdScope {
    /// An id names one object among all objects of the type (on one host, if host-bound).
    Type,
    /// The id is never used to reach an object that another instance could own.
    Instance,
    /// An id names one object at a location. A create that reports an id which another instance
    /// holds there has returned that instance's object, and is a conflict.
    Exclusive {
        /// The place that issues the ids, such as a REST collection.
        location: String,
        /// The account within the location; empty matches every account.
        account: String,
    },
    /// Ids are free text, and equal ids are never a conflict. Instances with equal ids in one scope
    /// would make the same delete call, so only the last of them makes it.
    Shared {
        /// The inputs that certainly decide which object a delete call removes.
        location: String,
        /// The inputs that may also decide it; empty matches every account.
        account: String,
    },
}

/// Asks for the [`IdScope`] of an instance.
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

/// Asks which existing object a create would overwrite or take over.
#[derive(Clone, Copy, Debug)]
pub struct OccupantRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The desired properties.
    pub properties: &'a Values,
    /// The operator asked to import or adopt the object, whatever the properties say.
    pub importing: bool,
}

/// The object that a create would overwrite or take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occupant {
    /// The object's physical id.
    pub physical_id: String,
    /// The [instance id](crate::CallContext::instance_id) in the object's ownership tag, if any.
    pub tagged_by: Option<String>,
}

impl Occupant {
    /// An object without an ownership tag.
    pub fn untagged(physical_id: String) -> Self {
        Self {
            physical_id,
            tagged_by: None,
        }
    }
}
