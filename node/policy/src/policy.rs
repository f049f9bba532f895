//! The policy of a namespace, and its checks.

use anneal_proto::v1::namespace_policy::AllowList;
pub use anneal_proto::v1::namespace_policy::Approval;
use anneal_proto::v1::{NamespacePolicy, SubmitHeader};
use anneal_statemachine::StateMachine;
use anneal_statemachine::access::Role;
use anneal_statemachine::id::{StackId, Text};
use anneal_statemachine::record::RecordKind;
use prost::Message;

use crate::allow_list::{
    allows, lists, matches_address, matches_glob, matches_type, short_address,
};
use crate::authorship::PolicyScope;
use crate::rules::{RESTRICTED_TYPES, is_complete};
use crate::violation::{Gap, Remedy, Rule, Violation};

/// The engine label whose value names the engine's pool.
pub const POOL_LABEL: &str = "pool";

/// Types that compilers add for nested stacks and conditions. Their resources have no effects.
const INTERNAL_TYPES: [&str; 2] = ["Anneal::Nested", "terraform_condition"];
/// The provider of `terraform_data`, which has no plugin.
const BUILTIN_PROVIDER: &str = "terraform.io/builtin/terraform";

/// The rules of a namespace. The default value allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The Unix user that runs the namespace's commands and plugins, and accesses its files.
    pub user: Option<String>,
    /// The Unix user of the plans that are not part of an apply.
    pub plan_user: Option<String>,
    pub approval: Approval,
    /// If set, only engines whose [`POOL_LABEL`] label has this value run the namespace's actions.
    pub pool: Option<String>,
    pub max_stacks: Option<u64>,
    pub max_resources: Option<u64>,
    pub max_concurrent_actions: Option<u64>,
    pub max_memory_bytes: Option<u64>,
    pub max_cpus: Option<u32>,
    pub max_processes: Option<u64>,
    pub max_storage_bytes: Option<u64>,
    /// The namespace's name, or an empty string if no policy is set for the namespace.
    namespace: String,
    types: Option<AllowList>,
    providers: Option<AllowList>,
    provisioners: Option<AllowList>,
    deny_host_access: bool,
    /// Set for a limited author if the stored policy is missing or incomplete. The `restricted`
    /// preset then decides whatever the allow-lists do not name.
    gap: Option<Gap>,
}

impl Policy {
    /// The name under which a namespace's policy is stored. A namespace has at most one
    /// [`RecordKind::Policy`] record.
    pub const RECORD_NAME: &'static str = "policy";
    /// The name under which the default policy is stored. No namespace can have this name.
    pub const DEFAULT: &'static str = "*";

    /// Returns the rules that bind the work of `scope`, and a number that changes with them. Unless
    /// the stored policy [is complete](is_complete), an author who is limited to namespaces gets
    /// only the `restricted` preset and what the policy names.
    pub fn in_force(state: &StateMachine, scope: PolicyScope<'_>) -> Option<(Self, u64)> {
        let stored = Self::stored(state, scope.namespace);
        let has_gap = !stored.as_ref().is_some_and(|(rules, _)| is_complete(rules));
        if has_gap && scope.has_limited_author(state) {
            let (rules, version) = stored.unzip();
            // Cached checks must not mistake these rules for the stored ones. A version is a log
            // index, so no stored policy has its complement.
            let version = !version.unwrap_or(0);
            return Some((Self::for_limited_author(scope.namespace, rules), version));
        }
        stored.map(|(rules, version)| (Self::new(scope.namespace, rules), version))
    }

    /// Like [`Self::in_force`], but returns a policy that allows everything if no rules apply.
    pub fn of_scope(state: &StateMachine, scope: PolicyScope<'_>) -> Self {
        Self::in_force(state, scope).map_or_else(Self::default, |(policy, _)| policy)
    }

    /// Returns the rules of a limited author, if the `stored` policy is missing or incomplete.
    pub(crate) fn for_limited_author(namespace: &str, stored: Option<NamespacePolicy>) -> Self {
        let gap = match stored {
            None => Gap::NoPolicy,
            Some(_) => Gap::NoUser,
        };
        Self {
            gap: Some(gap),
            ..Self::new(namespace, stored.unwrap_or_default())
        }
    }

    /// Returns the stored policy of `namespace`. Does not allocate if the namespace has no policy.
    ///
    /// The result has the right limits, pool, users and approval. To decide what a stack may run or
    /// read, use [`Self::of_scope`].
    pub fn of(state: &StateMachine, namespace: &str) -> Self {
        let stored = Self::stored(state, namespace);
        stored.map_or_else(Self::default, |(rules, _)| Self::new(namespace, rules))
    }

    /// Returns [`Self::of`] the namespace that contains `stack`.
    pub fn of_stack(state: &StateMachine, stack: StackId) -> Self {
        let view = Self::exists_in(state).then(|| state.stack(stack)).flatten();
        view.map_or_else(Self::default, |view| Self::of(state, &view.row.namespace))
    }

    /// Returns whether any namespace has a policy. Callers can use this cheap check to avoid
    /// looking up a stack's namespace and policy.
    pub fn exists_in(state: &StateMachine) -> bool {
        state.records(RecordKind::Policy, None).next().is_some()
    }

    /// Returns the rules that apply to `namespace`, and their version: its own rules, or else the
    /// default policy.
    pub fn stored(state: &StateMachine, namespace: &str) -> Option<(NamespacePolicy, u64)> {
        Self::own(state, namespace).or_else(|| Self::own(state, Self::DEFAULT))
    }

    /// Returns the namespace's own rules and their version. If the record is corrupt, returns rules
    /// that forbid everything.
    pub fn own(state: &StateMachine, namespace: &str) -> Option<(NamespacePolicy, u64)> {
        let record = state.record(RecordKind::Policy, namespace, Self::RECORD_NAME)?;
        let rules = NamespacePolicy::decode(&*record.value).unwrap_or_else(|_| NamespacePolicy {
            types: Some(AllowList::default()),
            providers: Some(AllowList::default()),
            provisioners: Some(AllowList::default()),
            deny_host_access: true,
            approval: Approval::Always.into(),
            ..NamespacePolicy::default()
        });
        Some((rules, record.version))
    }

    pub fn new(namespace: &str, rules: NamespacePolicy) -> Self {
        Self {
            user: rules.user,
            plan_user: rules.plan_user,
            approval: Approval::try_from(rules.approval).unwrap_or(Approval::Always),
            pool: rules.pool,
            max_stacks: rules.max_stacks,
            max_resources: rules.max_resources,
            max_concurrent_actions: rules.max_concurrent_actions,
            max_memory_bytes: rules.max_memory_bytes,
            max_cpus: rules.max_cpus,
            max_processes: rules.max_processes,
            max_storage_bytes: rules.max_storage_bytes,
            namespace: namespace.to_owned(),
            types: rules.types,
            providers: rules.providers,
            provisioners: rules.provisioners,
            deny_host_access: rules.deny_host_access,
            gap: None,
        }
    }

    /// Returns whether the caller of `header` can have any change applied without an approval.
    pub fn lets_apply_alone(&self, header: &SubmitHeader) -> bool {
        self.approval == Approval::None
            && header.grants.iter().any(|grant| {
                Role::from_name(&grant.role) >= Some(Role::Operator)
                    && (grant.namespace.as_ref()).is_none_or(|it| *it == header.namespace)
            })
    }

    /// Returns whether any rules apply, even those that replace a missing policy.
    pub fn is_set(&self) -> bool {
        !self.namespace.is_empty()
    }

    /// Returns the namespace's name if a policy [is set](Self::is_set), or else an empty string.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns whether any type, provider or provisioner may be forbidden.
    pub fn has_allow_lists(&self) -> bool {
        self.gap.is_some()
            || self.types.is_some()
            || self.providers.is_some()
            || self.provisioners.is_some()
    }

    /// Returns whether stacks may use the members' own files and cloud credentials.
    pub fn allows_host_access(&self) -> bool {
        !self.deny_host_access && self.gap.is_none()
    }

    /// Returns whether an engine with these labels may work for the namespace.
    pub fn allows_engine(&self, labels: &[(Text, Text)]) -> bool {
        self.pool.as_deref().is_none_or(|pool| {
            let mut labels = labels.iter();
            labels.any(|(name, value)| &**name == POOL_LABEL && &**value == pool)
        })
    }

    /// Checks a resource type, a data source (`data.TYPE`) or an ephemeral resource
    /// (`ephemeral.TYPE`). The caller also checks the type's provider.
    pub fn check_type(&self, type_name: &str) -> Result<(), Violation> {
        if INTERNAL_TYPES.contains(&type_name) {
            return Ok(());
        }
        let matches = |pattern: &str| matches_type(pattern, type_name);
        if !allows(self.types.as_ref(), matches) {
            return Err(self.unlisted(Rule::Types, "type", type_name));
        }
        if lists(self.types.as_ref(), matches) || RESTRICTED_TYPES.into_iter().any(matches) {
            return Ok(());
        }
        self.check_no_gap(Rule::Types, || format!("the type {type_name}"))
    }

    /// Checks the source address of a plugin, or the name of a built-in provider.
    pub fn check_provider(&self, source: &str) -> Result<(), Violation> {
        let address = short_address(source);
        if address == BUILTIN_PROVIDER {
            return Ok(());
        }
        let matches = |pattern: &str| matches_address(pattern, &address);
        if !allows(self.providers.as_ref(), matches) {
            return Err(self.unlisted(Rule::Providers, "provider", &address));
        }
        if lists(self.providers.as_ref(), matches) {
            return Ok(());
        }
        self.check_no_gap(Rule::Providers, || format!("the provider {address}"))
    }

    /// Checks that the policy allows a kind of provisioner, such as `local-exec`.
    pub fn check_provisioner(&self, kind: &str) -> Result<(), Violation> {
        let matches = |pattern: &str| matches_glob(pattern, kind);
        if !allows(self.provisioners.as_ref(), matches) {
            return Err(self.unlisted(Rule::Provisioners, "provisioner", kind));
        }
        if lists(self.provisioners.as_ref(), matches) {
            return Ok(());
        }
        self.check_no_gap(Rule::Provisioners, || format!("the provisioner {kind}"))
    }

    /// Checks that the policy lets stacks use a cluster member's own files and cloud credentials.
    /// This check is needed wherever the type, provider and provisioner allow-lists do not apply.
    ///
    /// `subject` describes the access, and appears in the error message after "forbids".
    pub fn check_host_access(&self, subject: &str) -> Result<(), Violation> {
        self.check_no_gap(Rule::HostAccess, || subject.to_owned())?;
        if self.allows_host_access() {
            return Ok(());
        }
        let remedy = "--host-access allow".to_owned();
        Err(self.violation(Rule::HostAccess, subject.to_owned(), remedy))
    }

    /// Checks that an engine with these labels belongs to the namespace's pool.
    pub fn check_engine(&self, labels: &[(Text, Text)]) -> Result<(), Violation> {
        let Some(pool) = self.pool.as_ref().filter(|_| !self.allows_engine(labels)) else {
            return Ok(());
        };
        let subject = format!("engines without the label {POOL_LABEL}={pool}");
        Err(self.violation(Rule::Pool, subject, "--clear pool".to_owned()))
    }

    /// Checks the number of stacks that the namespace would have.
    pub fn check_stacks(&self, count: u64) -> Result<(), Violation> {
        self.check_limit(Rule::MaxStacks, self.max_stacks, count, "stack")
    }

    /// Checks the number of resources that the namespace would have.
    pub fn check_resources(&self, count: u64) -> Result<(), Violation> {
        self.check_limit(Rule::MaxResources, self.max_resources, count, "resource")
    }

    /// Checks the memory, in bytes, that evaluating a template or a configuration needs.
    pub fn check_memory(&self, bytes: u64) -> Result<(), Violation> {
        self.check_bytes(
            Rule::MaxMemory,
            self.max_memory_bytes,
            bytes,
            "of memory for one plan",
        )
    }

    /// Checks the number of bytes that the namespace would store.
    pub fn check_storage(&self, bytes: u64) -> Result<(), Violation> {
        self.check_bytes(
            Rule::MaxStorage,
            self.max_storage_bytes,
            bytes,
            "of storage",
        )
    }

    /// Checks the size that the namespace's working directories would have on a single host.
    pub fn check_working_directories(&self, bytes: u64) -> Result<(), Violation> {
        self.check_bytes(
            Rule::MaxStorage,
            self.max_storage_bytes,
            bytes,
            "of working directories on a host, where each stack has a copy of its upload",
        )
    }

    fn check_bytes(
        &self,
        rule: Rule,
        limit: Option<u64>,
        bytes: u64,
        purpose: &str,
    ) -> Result<(), Violation> {
        let Some(limit) = limit.filter(|limit| bytes > *limit) else {
            return Ok(());
        };
        let (needed, limit) = (bytes.div_ceil(1 << 20), limit >> 20);
        let subject = format!("{needed} MiB or more {purpose}, because the limit is {limit} MiB");
        Err(self.violation(rule, subject, format!("--{rule} {}MiB", 2 * needed)))
    }

    fn check_limit(
        &self,
        rule: Rule,
        limit: Option<u64>,
        count: u64,
        noun: &str,
    ) -> Result<(), Violation> {
        let Some(limit) = limit.filter(|limit| count > *limit) else {
            return Ok(());
        };
        let plural = if count == 1 { "" } else { "s" };
        let subject = format!("a total of {count} {noun}{plural}, because the limit is {limit}");
        Err(self.violation(rule, subject, format!("--{rule} {count}")))
    }

    fn unlisted(&self, rule: Rule, noun: &str, name: &str) -> Violation {
        // Check the name for special characters before putting it in the suggested command. The
        // name comes from a template, and an administrator may paste the command into a shell.
        let is_plain = |c: char| c.is_alphanumeric() || "_-.:/".contains(c);
        let argument = if name.chars().all(is_plain) {
            name
        } else {
            "PATTERN"
        };
        let remedy = format!("--allow-{noun} {argument}");
        self.violation(rule, format!("the {noun} {name}"), remedy)
    }

    fn violation(&self, rule: Rule, subject: String, remedy: String) -> Violation {
        Violation {
            namespace: self.namespace.clone(),
            rule,
            subject,
            remedy: Remedy::Flag(remedy),
        }
    }

    /// Forbids `subject` to a limited author, because the policy does not decide on it.
    fn check_no_gap(&self, rule: Rule, subject: impl FnOnce() -> String) -> Result<(), Violation> {
        let Some(gap) = self.gap else {
            return Ok(());
        };
        Err(Violation {
            namespace: self.namespace.clone(),
            rule,
            subject: subject(),
            remedy: Remedy::SetUser(gap),
        })
    }
}
