//! Identifier types. Each numeric id is a newtype, so ids of different kinds cannot be mixed up.

use crate::collections::Key;
use std::fmt;
use std::sync::Arc;

/// A shared, immutable string, used for names, types, host ids and physical ids.
pub type Text = Arc<str>;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// Identifies a stack by the index of the log entry that created the stack.
    StackId
);
number!(
    /// Identifies a resource across all stacks. Never reused.
    ResourceId
);
number!(
    /// Identifies an instance of a resource. Never reused. Providers tag the objects they create
    /// with this id.
    InstanceId
);
number!(
    /// A fencing token: the log index of the `Assign` entry. Later assignments always have larger
    /// tokens.
    Token
);
number!(
    /// A version number of a stack's desired state. Revision 0 is the empty state before the first
    /// change.
    Revision
);

impl Key for ResourceId {
    fn number(self) -> u64 {
        self.0
    }

    fn from_number(number: u64) -> Self {
        ResourceId(number)
    }
}

impl Key for InstanceId {
    fn number(self) -> u64 {
        self.0
    }

    fn from_number(number: u64) -> Self {
        InstanceId(number)
    }
}

/// Signals sent to a stack are stored under a pseudo instance id: the stack id with this bit set.
/// Ids of real instances never grow large enough to use the bit.
const INBOX_BIT: u64 = 1 << 63;

impl StackId {
    /// Returns the id of the stack's inbox, which stores signals addressed to the whole stack. The
    /// inbox exists as long as the stack, so a signal can arrive before its recipient is declared.
    pub const fn inbox(self) -> InstanceId {
        InstanceId(self.0 | INBOX_BIT)
    }
}

impl InstanceId {
    /// Signals sent to a whole stack are stored under a special instance id, the stack's
    /// [inbox](StackId::inbox). Returns that stack if this id is an inbox, and `None` otherwise.
    pub const fn inbox_owner(self) -> Option<StackId> {
        match self.0 & INBOX_BIT {
            0 => None,
            _ => Some(StackId(self.0 & !INBOX_BIT)),
        }
    }
}

impl Revision {
    /// Returns the revision that the next accepted change creates.
    pub fn next(self) -> Revision {
        Revision(self.0 + 1)
    }
}

/// Identifies one registration (incarnation) of a member's engine. Each new registration
/// invalidates the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EngineRef {
    /// Id of the member that runs the engine.
    pub member: u64,
    /// Log index of the engine's registration.
    pub incarnation: u64,
}

impl fmt::Display for EngineRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.member, self.incarnation)
    }
}

/// Identifies a client request. The id is a version 7 UUID, whose first 48 bits are a timestamp in
/// milliseconds, so requests sort by age.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub [u8; 16]);

impl RequestId {
    /// Returns the request's creation time according to the client's clock, in milliseconds since
    /// the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.0[..6]
            .iter()
            .fold(0, |ms, byte| (ms << 8) | u64::from(*byte))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, byte) in self.0.iter().enumerate() {
            if matches!(position, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// The resource or instance whose failed attempts are being counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RetrySubject {
    /// Failures to create or update a resource.
    Resource(ResourceId),
    /// Failures to probe or delete an instance.
    Instance(InstanceId),
}
