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
    /// The `anneal namespace set` flag with which an administrator can allow `subject`.
    pub(crate) remedy: String,
    /// Whether the namespace has no policy, and the author's role is limited to namespaces.
    pub(crate) is_implicit: bool,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            namespace,
            rule,
            subject,
            remedy,
            is_implicit,
        } = self;
        if !is_implicit {
            return write!(
                f,
                "the policy of namespace {namespace} forbids {subject} (rule `{rule}`): a cluster \
                 administrator can run `anneal namespace set {namespace} {remedy}`"
            );
        }
        // A first policy with only `remedy` would allow everything else, as the member's own user.
        // The preset cannot be combined with `--host-access`.
        let preset = match rule {
            Rule::HostAccess => "",
            _ => "--preset restricted ",
        };
        write!(
            f,
            "namespace {namespace} has no policy, so a role that is limited to namespaces runs as \
             `restricted`, which forbids {subject} (rule `{rule}`): a cluster administrator can \
             run `anneal namespace set {namespace} {preset}--user UID {remedy}`"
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
