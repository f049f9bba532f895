//! Requests that move exclusive attachments, such as a server's ports, between an object and its
//! replacement.

use crate::request::{Prior, Values};

/// Asks a provider to act on an object that is being replaced, for example to detach a server's
/// ports so that the new server can use them.
#[derive(Clone, Copy, Debug)]
pub struct HandoverRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The object that is being replaced. The call context refers to this object's instance, not to
    /// the replacement.
    pub predecessor: Prior<'a>,
    /// The point that the replacement has reached.
    pub step: HandoverStep<'a>,
}

/// A stage in the replacement of an object. Steps may be repeated, so providers must handle them
/// idempotently.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum HandoverStep<'a> {
    /// The new object is about to be created. The old object must release anything that the new
    /// object needs, such as ports. An error fails the create.
    ///
    /// A rollback runs this step in reverse, so that the new object releases them for the old
    /// object. Errors are ignored in that case.
    Release {
        /// The properties of the new object.
        successor: &'a Values,
    },
    /// The replacement object was not created, or has been deleted. The provider must undo
    /// [`Release`](Self::Release), for example by reattaching ports to the old object. An error in
    /// this step is only logged.
    Restore,
    /// The object is about to be deleted, and will then be recreated. The provider must keep the
    /// delete from destroying data that the new object needs, such as a server's volumes. An error
    /// fails the delete.
    Preserve,
}
