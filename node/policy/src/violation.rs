//! The error that is returned when a request violates a namespace's policy.

use std::fmt;

/// A part of a policy that a stack can violate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    Types,
    Providers,
    Provisioners,
    HostAccess,
    MaxStacks,
    MaxResources,
    MaxMemory,
    MaxStorage,
    Pool,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Types => "types",
            Self::Providers => "providers",
            Self::Provisioners => "provisioners",
            Self::HostAccess => "host-access",
            Self::MaxStacks => "max-stacks",
            Self::MaxResources => "max-resources",
            Self::MaxMemory => "max-memory",
            Self::MaxStorage => "max-storage",
            Self::Pool => "pool",
        })
    }
}

/// A request that a policy forbids. The message names the rule and the command that relaxes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the policy of namespace {namespace} forbids {subject} (rule `{rule}`): a cluster \
     administrator can run `anneal namespace set {namespace} {remedy}`"
)]
pub struct Violation {
    pub namespace: String,
    pub rule: Rule,
    /// The forbidden item, such as "the type Anneal::Command".
    pub subject: String,
    /// The `anneal namespace set` flag with which an administrator can allow `subject`.
    pub(crate) remedy: String,
}

impl Violation {
    /// The code of errors and template problems that report a violation.
    pub const CODE: &'static str = "policy_violation";

    /// Extends the error message to name the resource that uses the forbidden item.
    #[must_use]
    pub fn in_resource(self, name: &str) -> Self {
        let subject = format!("{}, which resource {name} uses", self.subject);
        Self { subject, ..self }
    }

    /// Extends the error message to name an existing resource that needs the forbidden item. For
    /// example, an object cannot even be deleted without its provider.
    #[must_use]
    pub fn in_object(self, name: &str) -> Self {
        let subject = format!("{}, which the existing resource {name} needs", self.subject);
        Self { subject, ..self }
    }
}
