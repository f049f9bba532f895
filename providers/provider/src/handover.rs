//! Requests that move exclusive attachments, such as a server's ports, between an object and its
//! replacement.

use crate::request::{Prior, Values};

/// A request about an object that is being replaced.
#[derive(Clone, Copy, Debug)]
pub struct HandoverRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The object that is being replaced. The call's context names the instance of this object.
    pub predecessor: Prior<'a>,
    /// The point that the replacement has reached.
    pub step: HandoverStep<'a>,
}

/// A point in a replacement. Every step may be repeated.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum HandoverStep<'a> {
    /// The successor is about to be created, so release the attachments that the successor needs.
    /// An error fails the create. A rollback also sends this step with the roles swapped, and
    /// ignores an error.
    Release {
        /// The properties of the successor.
        successor: &'a Values,
    },
    /// The successor was not created, or has been deleted: undo [`Release`](Self::Release). An error
    /// is only logged.
    Restore,
    /// The object is about to be deleted, but its resource is still declared: keep the data that
    /// outlives a replacement. An error fails the delete.
    Preserve,
}
