//! Audit records. The convergence rules never read them.

use crate::id::Text;

/// An audit record of an accepted request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditRow {
    /// Time of the request, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The caller's identity and address.
    pub caller: Text,
    /// The operation's name, such as `update`.
    pub action: Text,
    /// The stack's namespace. Empty for cluster operations.
    pub namespace: Text,
    /// The stack's name. Empty for cluster operations.
    pub stack: Text,
    /// The resource or other object that the request affected. Empty if not applicable.
    pub target: Text,
}
