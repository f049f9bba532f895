//! Identifiers for stacks, resources and requests. Only the cluster checks whether the named
//! objects exist.

use std::fmt;

use anneal_proto::v1;

/// The namespace used when none is specified.
const DEFAULT_NAMESPACE: &str = "default";

/// Identifies a stack by namespace and name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StackName {
    /// The namespace, which is `default` unless specified.
    pub namespace: String,
    /// The stack's name, unique within its namespace.
    pub name: String,
}

impl StackName {
    /// Creates a stack name in the `default` namespace.
    pub fn new(name: impl Into<String>) -> Self {
        Self::within(DEFAULT_NAMESPACE, name)
    }

    /// Creates a stack name in the given namespace.
    pub fn within(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    pub(crate) fn reference(&self, read: Read) -> v1::StackRef {
        v1::StackRef {
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            local: read.local,
            show_secrets: read.show_secrets,
            ..Default::default()
        }
    }
}

impl fmt::Display for StackName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace != DEFAULT_NAMESPACE {
            write!(f, "{}/", self.namespace)?;
        }
        f.write_str(&self.name)
    }
}

/// Identifies a resource within a stack.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ResourceName {
    /// The stack that contains the resource.
    pub stack: StackName,
    /// The resource's path within the stack.
    pub name: String,
}

impl ResourceName {
    /// Creates a name for a resource of `stack`.
    pub fn new(stack: StackName, name: impl Into<String>) -> Self {
        Self {
            stack,
            name: name.into(),
        }
    }
}

/// Options for read requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Read {
    /// Read from the responding member's local replica, which may be stale.
    pub local: bool,
    /// Return hidden parameters, and values derived from them, without redaction.
    pub show_secrets: bool,
}

/// Idempotency key of a request. Repeating a request with the same id returns the original
/// response.
///
/// Ids are time-ordered (UUIDv7), which lets the cluster recognize an id that is too old to be
/// deduplicated.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RequestId(String);

impl RequestId {
    /// Generates a new request id.
    pub fn fresh() -> Self {
        Self(uuid::Uuid::now_v7().to_string())
    }

    /// Wraps an existing request id, to retry a request whose outcome is unknown.
    pub fn known(id: impl Into<String>) -> Self {
        Self(id.into())
    }

    /// Returns the id as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for RequestId {
    fn default() -> Self {
        Self::fresh()
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
