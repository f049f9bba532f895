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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub namespace: String,
    pub rule: Rule,
    /// The forbidden item, such as "the type Anneal::Command".
    pub subject: String,
    pub(crate) remedy: Remedy,
}

/// How an administrator can allow the subject of a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// With this flag of `anneal namespace set`.
    Flag(String),
    /// By giving the namespace a Unix user. Unlike a preset, a user freezes no existing stack.
    SetUser(Gap),
}

/// Why a namespace restricts the authors whose role is limited to namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gap {
    NoPolicy,
    /// The policy has no Unix user, and lacks an allow-list.
    NoUser,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            namespace,
            rule,
            subject,
            remedy,
        } = self;
        let missing = match remedy {
            Remedy::Flag(flag) => {
                return write!(
                    f,
                    "the policy of namespace {namespace} forbids {subject} (rule `{rule}`): a \
                     cluster administrator can run `anneal namespace set {namespace} {flag}`"
                );
            }
            Remedy::SetUser(Gap::NoPolicy) => "policy",
            Remedy::SetUser(Gap::NoUser) => "Unix user",
        };
        write!(
            f,
            "namespace {namespace} has no {missing}, so a role that is limited to namespaces runs \
             as `restricted`, which forbids {subject} (rule `{rule}`): a cluster administrator can \
             run `anneal namespace set {namespace} --user UID`"
        )
    }
}

impl std::error::Error for Violation {}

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
