//! Predicts how a new policy affects the existing stacks of its namespace.

use std::collections::BTreeSet;

use anneal_changes::submission::{SubmitError, from_compliance_error};
use anneal_changes::submitter::{Authorship, ChangeContext};
use anneal_policy::{POOL_LABEL, Policy, Rule, ineffective_exclusions, is_complete};
use anneal_proto::v1::{self, PolicyWarning};
use anneal_resource::compliance::{Compliance, ComplianceError};
use anneal_statemachine::{
    StateMachine,
    command::{Change, OnFailure},
    id::{RequestId, StackId, Text},
    outcome::Rejection,
    row::LeaseState,
    view,
};
use tonic::Status;

use crate::{service::Api, status::to_status};

/// Maximum number of warnings in a reply. Further warnings are only counted.
const MAX_WARNINGS: usize = 100;
/// The built-in types that act with the permissions of a Unix user.
const HOST_TYPES: [&str; 4] = [
    "Anneal::Command",
    "Anneal::Directory",
    "Anneal::File",
    "Anneal::Process",
];

#[derive(Default)]
pub(super) struct Impact {
    pub(super) warnings: Vec<PolicyWarning>,
    /// The stacks to pause before the policy is stored. Each has a change in progress that would
    /// fail under the new policy and then be rolled back.
    to_pause: Vec<(Text, Text)>,
}

pub(super) async fn assess(
    api: &Api,
    before: &v1::NamespaceInfo,
    rules: &v1::NamespacePolicy,
) -> Result<Impact, Status> {
    let policy = Policy::new(&before.name, rules.clone());
    let mut impact = Impact::default();
    let warnings = &mut impact.warnings;
    warnings.extend(missing_user(&policy, rules));
    let types = Vec::from_iter(api.registry.type_names());
    let ineffective = ineffective_exclusions(rules, &types);
    warnings.extend(
        ineffective
            .into_iter()
            .map(|(rule, message)| warning(rule, "", message)),
    );
    warnings.extend(changed_user(before, policy.user.as_deref()));
    warnings.extend(unenforceable_process_limit(&policy));
    warnings.extend(exceeded_limits(&policy, before));
    warnings.extend(api.replica.read(|state| empty_pool(state, &policy)));
    let (replica, registry, rules) = (api.replica.clone(), api.registry.clone(), rules.clone());
    // Scan on a separate thread instead of in the namespace's job queue, where the namespace's own
    // submissions could block this request.
    let scan = tokio::task::spawn_blocking(move || {
        for namespace in replica.read(|state| affected_namespaces(state, policy.namespace())) {
            let compliance = Compliance {
                policy: &Policy::new(&namespace, rules.clone()),
                replica: &replica,
                registry: &registry,
            };
            for stack in replica.read(|state| Vec::from_iter(state.stacks_after(&namespace, ""))) {
                impact.add_stack(compliance, stack)?;
            }
        }
        let omitted = impact.warnings.len().saturating_sub(MAX_WARNINGS);
        if omitted > 0 {
            impact.warnings.truncate(MAX_WARNINGS);
            let message = format!("{omitted} more stacks are affected");
            impact.warnings.push(warning("", "", message));
        }
        Ok(impact)
    });
    let aborted = |error: tokio::task::JoinError| Err(SubmitError::Internal(error.to_string()));
    scan.await.unwrap_or_else(aborted).map_err(to_status)
}

/// Returns the namespaces to which the policy with the given name applies.
fn affected_namespaces(state: &StateMachine, name: &str) -> Vec<Text> {
    if name != Policy::DEFAULT {
        return vec![name.into()];
    }
    let namespaces = state
        .namespaces()
        .filter(|name| Policy::own(state, name).is_none());
    namespaces.cloned().collect()
}

impl Impact {
    fn add_stack(&mut self, compliance: Compliance<'_>, id: StackId) -> Result<(), SubmitError> {
        let violation = match compliance.check_stack(id) {
            Ok(()) => None,
            Err(ComplianceError::Forbidden(violation)) => Some(violation),
            Err(error) => return Err(from_compliance_error(error)),
        };
        compliance.replica.read(|state| {
            let Some(stack) = state.stack(id) else { return };
            let name = &stack.row.name;
            let (rule, mut message) = if let Some(violation) = violation {
                let subject = violation.subject;
                let message = format!(
                    "stack {name} is frozen and can run no actions, because the \
                    namespace's policy forbids {subject}"
                );
                (violation.rule, message)
            } else if let Some(host) = host_outside_pool(state, compliance.policy, id) {
                let message = format!(
                    "stack {name} has resources on host {host}; actions on them wait until that \
                     host joins the namespace's host pool"
                );
                (Rule::Pool, message)
            } else {
                return;
            };
            let rolls_back = stack.row.options.on_failure == OnFailure::Rollback;
            if rolls_back && stack.status != view::Status::Converged && !stack.row.paused {
                message +=
                    "; the stack is also paused, to prevent a rollback of its unfinished change";
                self.to_pause
                    .push((stack.row.namespace.clone(), name.clone()));
            }
            self.warnings.push(warning(rule, name, message));
        });
        Ok(())
    }

    /// Pauses the stacks that would roll back under the new policy. Must run before the policy is
    /// stored, because a rollback can delete objects, and setting a policy must never cause a
    /// deletion.
    pub(super) async fn pause_stacks(&self, api: &Api) -> Result<(), Status> {
        for (namespace, name) in &self.to_pause {
            let context = ChangeContext {
                request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                namespace: namespace.to_string(),
                name: name.to_string(),
                base: None,
                by: None,
                credentials: None,
                authorship: Authorship::Inherited,
            };
            match api.submitter.change(&context, Change::Pause).await {
                Ok(_) | Err(SubmitError::Rejected(Rejection::StackNotFound { .. })) => {}
                Err(error) => return Err(to_status(error)),
            }
        }
        Ok(())
    }
}

fn warning(rule: impl ToString, stack: &str, message: String) -> PolicyWarning {
    PolicyWarning {
        rule: rule.to_string(),
        stack: stack.to_owned(),
        message,
    }
}

fn missing_user(policy: &Policy, rules: &v1::NamespacePolicy) -> Option<PolicyWarning> {
    let allows_plugin =
        |pattern: &String| !pattern.starts_with('!') && pattern.contains(['/', '*']);
    let allows_provisioner = |pattern: &String| !pattern.starts_with('!');
    let runs_programs = HOST_TYPES.iter().any(|it| policy.check_type(it).is_ok())
        || (rules.providers.as_ref()).is_none_or(|it| it.patterns.iter().any(allows_plugin))
        || (rules.provisioners.as_ref())
            .is_none_or(|it| it.patterns.iter().any(allows_provisioner));
    let advice = if policy.namespace() == Policy::DEFAULT {
        "allow them only for single namespaces, together with --user"
    } else {
        "add --user to use a separate OS user"
    };
    let mut message = format!(
        "the policy allows commands, files or plugins, which have the Anneal server's OS \
         privileges and so can bypass the policy: {advice}"
    );
    if !is_complete(rules) {
        message += ". Until then, a role that is limited to namespaces gets no host access, and \
                    only what the policy names or the `restricted` preset allows";
    }
    (runs_programs && policy.user.is_none()).then(|| warning("user", "", message))
}

fn unenforceable_process_limit(policy: &Policy) -> Option<PolicyWarning> {
    let message = "without --user, programs fail on every member that has no delegated cgroup";
    (policy.max_processes.is_some() && policy.user.is_none())
        .then(|| warning("max-processes", "", message.to_owned()))
}

pub(super) fn removed_default(before: &v1::NamespaceInfo) -> Option<PolicyWarning> {
    let message = "in a namespace without a policy, cluster-wide operators can now run commands as \
                   the OS user of the members, which is often root, and the stacks of roles that \
                   are limited to namespaces run as `restricted`";
    (before.name == Policy::DEFAULT && before.policy.is_some())
        .then(|| warning("user", "", message.to_owned()))
}

pub(super) fn changed_user(
    before: &v1::NamespaceInfo,
    user: Option<&str>,
) -> Option<PolicyWarning> {
    let previous = before.policy.as_ref().and_then(|it| it.user.as_deref());
    (before.stacks > 0 && previous != user).then(|| {
        let user = user.map_or("the Anneal server's OS user".to_owned(), |it| {
            format!("user {it}")
        });
        let message = format!(
            "actions of existing stacks now run as {user}, but their files and running processes \
             keep the previous owner"
        );
        warning("user", "", message)
    })
}

fn exceeded_limits(
    policy: &Policy,
    usage: &v1::NamespaceInfo,
) -> impl Iterator<Item = PolicyWarning> {
    let results = [
        policy.check_stacks(usage.stacks),
        policy.check_resources(usage.resources),
    ];
    results.into_iter().filter_map(Result::err).map(|it| {
        let message = format!(
            "the namespace already exceeds its quota and cannot grow: the quota does not allow {}",
            it.subject
        );
        warning(it.rule, "", message)
    })
}

fn empty_pool(state: &StateMachine, policy: &Policy) -> Option<PolicyWarning> {
    let pool = policy.pool.as_ref()?;
    let mut live = state
        .engines()
        .filter(|it| it.row.lease == LeaseState::Live);
    let is_empty = !live.any(|it| policy.allows_engine(&it.row.labels));
    let message = format!(
        "pool {pool} has no live engine, so all actions wait: start a member with --label \
         {POOL_LABEL}={pool}"
    );
    is_empty.then(|| warning(Rule::Pool, "", message))
}

/// Finds a resource of the stack whose host has no engine in the policy's pool, and returns that
/// host.
fn host_outside_pool(state: &StateMachine, policy: &Policy, stack: StackId) -> Option<Text> {
    policy.pool.as_ref()?;
    let engines = (state.engines()).filter(|it| policy.allows_engine(&it.row.labels));
    let pool: BTreeSet<&Text> = engines.map(|it| &it.row.host).collect();
    state.resources_after(stack, None).find_map(|id| {
        let resource = state.resource(id)?;
        let host = match resource.current.filter(|it| it.row.traits.host_bound) {
            Some(current) => current.row.host.as_ref()?,
            None => state.placement_host(id)?,
        };
        (!pool.contains(host)).then(|| host.clone())
    })
}
