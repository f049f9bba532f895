//! Expands a stack: recompiles its unchanged template into a new revision. This happens when a
//! value that determines the contents of a group or nested template becomes known, or when a
//! scaling signal is accepted.

use crate::submission::{
    Compiler, CurrentStack, PatchSource, PreparedChange, StackActivity, StackReader as _,
    SubmitError, cluster_author, encode_parameters, next_suspension_step, read_environment,
    scaling, stored_parameters,
    values::{SecretScope, StackValues},
};
use anneal_definition::{
    Delegated, Evaluator, Files, Lookup as _, ParameterValues, SourceText,
    nested::{
        RESOLVED_ATTRIBUTE, RESOLVED_PREFIX, mark_sensitive_properties, reject_resolved,
        store_resolved,
    },
};
use anneal_policy::{Authorship, PolicyScope};
use anneal_proto::v1;
use anneal_statemachine::{
    command::{Consent, Difference, StackAction},
    id::{RequestId, StackId, Text},
    outcome::Rejection,
    row::{Origin, StopReason},
    view::{Phase, Replacements},
};
use anneal_store::replica::Replica;
use serde_json::Value;

use super::{ChangeContext, Submitter, propose::ChangeKind};
use crate::preview::check_removals;

impl Submitter {
    /// Recompiles the stack's template and proposes the result, if a value that the template needs
    /// has become known or a scaling signal was accepted. Returns `false` if the caller must try
    /// again later.
    pub async fn propose_expansion(&self, stack: StackId) -> Result<bool, SubmitError> {
        let names = self.replica.read(|state| {
            let row = state.stack(stack)?.row;
            Some((row.namespace.to_string(), row.name.to_string()))
        });
        let current = names
            .as_ref()
            .and_then(|(namespace, name)| self.replica.stack(namespace, name));
        let (Some((namespace, name)), Some(current)) = (names, current) else {
            return Ok(true);
        };
        if current.deleting {
            return Ok(true);
        }
        // Recompile later. A new revision now would resume a paused stack, or supersede a pending
        // rollback.
        if current.has_pending_changes
            || current.paused
            || current.stop == Some(StopReason::RollbackDue)
        {
            return Ok(false);
        }
        let header = v1::SubmitHeader {
            namespace: namespace.clone(),
            name: name.clone(),
            ..Default::default()
        };
        let (revision, is_stopped) = (current.revision, current.stop.is_some());
        let scope = PolicyScope::stored(&namespace, &name);
        let news = self
            .run_job(scope, move |compiler, replica| {
                next_expansion(compiler, replica, &current, &header)
            })
            .await?;
        let Some((difference, cause)) = news else {
            return Ok(!is_stopped);
        };
        let request = ChangeContext {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            base: None,
            by: Some(cluster_author(&cause)),
            credentials: None,
            authorship: Authorship::Inherited,
        };
        let difference = Difference {
            automatic: true,
            action: Some(StackAction::Expand),
            ..difference
        };
        let proposed = self.propose(&request, ChangeKind::Update(stack, revision), difference);
        match proposed.await {
            Err(SubmitError::Rejected(Rejection::BaseMoved { .. })) => Ok(false),
            proposed => proposed.map(|_| true),
        }
    }
}

/// Returns the next automatic change to the stack and a description of its cause.
///
/// Each revision handles one cause. The next step of suspending the stack comes first. Second come
/// template values that have just become known, such as a group's size. Scaling signals come last.
fn next_expansion(
    compiler: &Compiler,
    replica: &Replica,
    current: &CurrentStack,
    header: &v1::SubmitHeader,
) -> Result<Option<(Difference, String)>, SubmitError> {
    if let Some(step) = next_suspension_step(&compiler.registry, replica, current)? {
        return Ok(Some((step, "the suspension of the stack".to_owned())));
    }
    let affected = replica.read(|state| {
        let name = RESOLVED_PREFIX.into();
        let users = state.users_of_parameter(current.id, &name);
        let users = users.filter_map(|id| state.resource(id));
        users
            .map(|resource| {
                (
                    resource.name.clone(),
                    resource.phase == Some(Phase::Settled),
                )
            })
            .collect::<Vec<_>>()
    });
    let lookup = StackValues {
        replica,
        registry: &compiler.registry,
        stack: current.id,
        secret: SecretScope::Any,
    };
    let evaluator = &*compiler.frontend;
    let before = stored_parameters(replica, current)?;
    let mut with_known = before.clone();
    let mut known = Vec::new();
    let mut policies = Vec::new();
    for (name, is_settled) in affected {
        if let Some(policy) = scaling::policy(evaluator, replica, current, &name, &lookup, &before)?
        {
            policies.push(policy);
        } else if is_settled
            && let Some(found) = resolved_properties(evaluator, &lookup, &name)?
            && store_resolved(&mut with_known, &name, found.clone())
        {
            known.push((name, found));
        }
    }
    // Do not apply the `known` values while the stack is stopped after a failure. Recompiling
    // creates a revision, which would restart the stack. A restart requires an explicit request,
    // such as a signal.
    if !known.is_empty() && current.stop.is_none() {
        let prepared = compile_with_known(compiler, replica, current, with_known, &known, header)?;
        let cause = "a value that says which resources there are".to_owned();
        let difference = Difference {
            consent: expansion_consent(replica, current, &known),
            ..prepared.difference
        };
        return Ok(Some((difference, cause)));
    }
    // As in Heat, ignore scaling signals while the stack is suspended. Suspended servers look idle,
    // so a monitor would otherwise scale the group down.
    if current.options.suspended || replica.read(|state| state.is_suspending(current.id)) {
        return Ok(None);
    }
    let activity = StackActivity {
        replica,
        stack: current.id,
        revision: current.revision,
    };
    let revision = current.revision.0 + 1;
    let Some(accepted) = scaling::accept(&policies, &before, &activity, revision)? else {
        return Ok(None);
    };
    // Scaling restarts a halted stack, which must not destroy data outside the scaled groups.
    let is_outside = |name: &Text| !policies.iter().any(|policy| policy.scales(name));
    if current.stop.is_some()
        && replica.read(|state| {
            let mut endangered = state.endangered_resources(current.id, Replacements::Permitted);
            endangered.any(is_outside)
        })
    {
        return Ok(None);
    }
    let cause = format!("scaling policy {}", accepted.policies.join(", "));
    let prepared = recompile(compiler, replica, current.clone(), accepted.scaled, header);
    match prepared.and_then(|prepared| check_unprotected(replica, current, prepared)) {
        // The resize was rejected. Record the scaling signals as processed anyway, because a retry
        // would be rejected in the same way.
        Err(
            error @ (SubmitError::Invalid(_) | SubmitError::Argument(_) | SubmitError::Policy(_)),
        ) => {
            let difference = Difference {
                parameters: Some(encode_parameters(&accepted.processed)),
                ..Difference::new(Consent::Submission)
            };
            let cause = format!("{cause}, which changes nothing: {}", first_problem(&error));
            Ok(Some((difference, cause)))
        }
        prepared => {
            let difference = Difference {
                consent: Consent::Removals,
                ..prepared?.difference
            };
            Ok(Some((difference, cause)))
        }
    }
}

/// Decides whether an automatic recompilation may destroy stateful objects.
///
/// The recompilation is triggered by the newly `known` values, such as a group's size. The user's
/// consent to a submission carries over only if every value results from that submission and not
/// from drift.
fn expansion_consent(
    replica: &Replica,
    current: &CurrentStack,
    known: &[(Text, Value)],
) -> Consent {
    let is_submitted = replica.read(|state| {
        known.iter().all(|(name, _)| {
            let resolver = state.resource_named(current.id, name);
            let instance = resolver.and_then(|id| state.resource(id)?.current);
            let cause = instance.and_then(|it| it.row.consent.outputs_changed);
            cause.is_some_and(|cause| cause.origin() == Origin::Submission)
        })
    });
    if is_submitted {
        Consent::Submission
    } else {
        Consent::Withheld
    }
}

/// Returns the values computed by the resolver `name`, an internal resource that evaluates
/// properties such as a group's `count`. Secrets are marked as sensitive. Returns `None` if the
/// values are not available yet.
fn resolved_properties(
    evaluator: &dyn Evaluator,
    lookup: &StackValues<'_>,
    name: &str,
) -> Result<Option<Value>, SubmitError> {
    let Some(found) = lookup.attribute(name, RESOLVED_ATTRIBUTE) else {
        return Ok(None);
    };
    let desired = lookup.replica.desired(lookup.stack, name);
    let Some(digest) = desired.and_then(|desired| desired.definition) else {
        return Ok(Some(found.value));
    };
    let definition = lookup.replica.definition(digest)?;
    let sensitive = match evaluator.evaluate_partial(&definition.body, lookup) {
        Ok(evaluated) if evaluated.unknown.is_empty() => evaluated.sensitive,
        // Evaluation would show which properties are secret, but an input has just changed and its
        // value is unavailable. So if any part of the value is sensitive, treat all of it as
        // secret. The empty JSON pointer selects the whole value.
        _ => Vec::from_iter(found.sensitive.then(String::new)),
    };
    Ok(Some(mark_sensitive_properties(found.value, &sensitive)))
}

/// Rejects a group resize that would remove a protected resource.
///
/// Failing here lets the caller mark the scaling signal as processed. If the state machine rejected
/// the resize instead, the signal would be retried forever and block all later signals.
fn check_unprotected(
    replica: &Replica,
    current: &CurrentStack,
    prepared: PreparedChange,
) -> Result<PreparedChange, SubmitError> {
    let is_protected = |name: &&Text| {
        let desired = replica.desired(current.id, name);
        desired.is_some_and(|desired| desired.is_protected())
    };
    if let Some(name) = prepared.difference.remove.iter().find(is_protected) {
        return Err(SubmitError::Argument(format!(
            "resource {name} is protected"
        )));
    }
    Ok(prepared)
}

/// Returns the message of the first problem in `error`.
fn first_problem(error: &SubmitError) -> String {
    let first = match error {
        SubmitError::Invalid(invalid) => invalid.problems.first(),
        _ => None,
    };
    first.map_or_else(|| error.to_string(), |problem| problem.message.clone())
}

/// Recompiles the stack with the newly `known` values, such as a group's `count` that came from
/// another resource.
///
/// An invalid result does not fail the call. Instead, the returned change attaches the error to the
/// resources that use these values.
fn compile_with_known(
    compiler: &Compiler,
    replica: &Replica,
    current: &CurrentStack,
    with_known: ParameterValues,
    known: &[(Text, Value)],
    header: &v1::SubmitHeader,
) -> Result<PreparedChange, SubmitError> {
    let prepared = recompile(compiler, replica, current.clone(), with_known, header);
    let checked = prepared.and_then(|prepared| {
        compiler.require_same_endpoints(replica, current, &prepared.difference, false)?;
        check_removals(replica, current, &prepared.difference).map(|()| prepared)
    });
    let error = match checked {
        Err(
            error @ (SubmitError::Invalid(_)
            | SubmitError::Argument(_)
            | SubmitError::Policy(_)
            | SubmitError::RemovesStateful { .. }),
        ) => error,
        prepared => return prepared,
    };
    let mut before = stored_parameters(replica, current)?;
    for (name, known) in known {
        reject_resolved(&mut before, name, known.clone(), &first_problem(&error));
    }
    recompile(compiler, replica, current.clone(), before, header)
}

/// Compiles the stack's stored template again without modifications, using `before` instead of the
/// stored parameter values.
pub(super) fn recompile(
    compiler: &Compiler,
    replica: &Replica,
    current: CurrentStack,
    before: ParameterValues,
    header: &v1::SubmitHeader,
) -> Result<PreparedChange, SubmitError> {
    let environment = read_environment(replica, &current)?;
    // The limits of a Keystone user also bind the resources that appear only now, such as the first
    // member of an empty group.
    let mut header = header.clone();
    if let Some(delegated) = Delegated::from_parameters(&before) {
        header.delegated = serde_json::to_string(&delegated)
            .map_err(|error| SubmitError::Internal(error.to_string()))?;
    }
    let header = &header;
    let patch = PatchSource {
        header,
        document: SourceText {
            name: "nothing",
            text: "{}",
        },
        files: &Files::new(),
    };
    let scope = PolicyScope::stored(&header.namespace, &header.name);
    let compiler = compiler.clone().under_policy(replica, scope);
    let prepared = compiler.on_separate_budget(|| {
        compiler.recompile_with_patch(replica, current, before, &environment, &patch)
    })?;
    compiler.admit(header, &prepared.difference)?;
    Ok(prepared)
}
