//! A revision of the same declaration, once values are known that say which resources there are, or a group is to be scaled.

use anneal_definition::{
    Evaluator, Files, Lookup as _, ParameterValues, SourceText,
    nested::{KNOWN, KNOWN_ATTRIBUTE, mark_known, put_known, refuse_known},
};
use anneal_proto::v1;
use anneal_statemachine::{
    command::{Difference, StackAction},
    id::{RequestId, StackId, Text},
    outcome::Rejection,
    row::Stop,
    view::Phase,
};
use anneal_store::replica::Replica;
use serde_json::Value;

use super::{Asked, Submitter, propose::Changing};
use crate::submit::{
    members::StackActivity,
    prepare::{Compiler, Patch, Prepared, values},
    reading::{StackNow, Stored as _},
    receive::by_cluster,
    refusal::Refused,
    scaling, stored,
    values::{Secret, StackValues},
};

impl Submitter {
    /// Proposes it, if there is anything new. Whether that is decided.
    pub async fn expand_known(&self, stack: StackId) -> Result<bool, Refused> {
        let names = self.replica.read(|state| {
            let row = state.stack(stack)?.row;
            Some((row.namespace.to_string(), row.name.to_string()))
        });
        let now = names
            .as_ref()
            .and_then(|(namespace, name)| self.replica.stack(namespace, name));
        let (Some((namespace, name)), Some(now)) = (names, now) else {
            return Ok(true);
        };
        if now.deleting {
            return Ok(true);
        }
        // Another revision would end the pause, or come before the rollback that is due.
        if now.in_motion || now.paused || now.stop == Some(Stop::RollbackDue) {
            return Ok(false);
        }
        let header = v1::SubmitHeader {
            namespace: namespace.clone(),
            name: name.clone(),
            ..Default::default()
        };
        let (revision, is_stopped) = (now.revision, now.stop.is_some());
        let news = self
            .work(move |compiler, replica| news(compiler, replica, &now, &header))
            .await?;
        let Some((difference, why)) = news else {
            return Ok(!is_stopped);
        };
        let asked = Asked {
            request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
            namespace,
            name,
            base: None,
            by: Some(by_cluster(&why)),
        };
        let difference = Difference {
            goes_on: true,
            action: Some(StackAction::Expand),
            ..difference
        };
        let proposed = self.propose(&asked, Changing::Update(revision), difference);
        match proposed.await {
            Err(Refused::Rejected(Rejection::BaseMoved { .. })) => Ok(false),
            proposed => proposed.map(|_| true),
        }
    }
}

/// What is known by now, and was not when the stack was last worked out: what that makes of it, and why. What else there is comes with the
/// next revision.
fn news(
    compiler: &Compiler,
    replica: &Replica,
    now: &StackNow,
    header: &v1::SubmitHeader,
) -> Result<Option<(Difference, String)>, Refused> {
    let concerned = replica.read(|state| {
        let name = KNOWN.into();
        let users = state.users_of_parameter(now.id, &name);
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
        stack: now.id,
        secret: Secret::Any,
    };
    let evaluator = &*compiler.frontend;
    let before = values(replica, now)?;
    let mut with_known = before.clone();
    let mut known = Vec::new();
    let mut policies = Vec::new();
    for (name, is_settled) in concerned {
        if let Some(policy) = scaling::policy(evaluator, replica, now, &name, &lookup, &before)? {
            policies.push(policy);
        } else if is_settled
            && let Some(found) = resolved(evaluator, &lookup, &name)?
            && put_known(&mut with_known, &name, found.clone())
        {
            known.push((name, found));
        }
    }
    // A stack that has stopped after a failure is set going by whoever asks for something, as a signal does, and by nothing else.
    if !known.is_empty() && now.stop.is_none() {
        let prepared = with_values(compiler, replica, now, with_known, &known, header)?;
        let why = "a value that says which resources there are".to_owned();
        return Ok(Some((prepared.difference, why)));
    }
    // Suspended servers are idle, so a monitor would scale them away. Heat refuses these signals.
    if now.options.suspended {
        return Ok(None);
    }
    let activity = StackActivity {
        replica,
        stack: now.id,
        revision: now.revision,
    };
    let revision = now.revision.0 + 1;
    let Some(accepted) = scaling::accept(&policies, &before, &activity, revision)? else {
        return Ok(None);
    };
    let why = format!("scaling policy {}", accepted.policies.join(", "));
    let prepared = compile_again(compiler, replica, now.clone(), accepted.scaled, header);
    match prepared.and_then(|prepared| check_unprotected(replica, now, prepared)) {
        // The signals are heard all the same: the same again would be refused again.
        Err(refused @ (Refused::Invalid(_) | Refused::Argument(_))) => {
            let difference = Difference {
                parameters: Some(stored::parameters(&accepted.processed)),
                ..Difference::default()
            };
            let why = format!("{why}, which changes nothing: {}", reason(&refused));
            Ok(Some((difference, why)))
        }
        prepared => Ok(Some((prepared?.difference, why))),
    }
}

/// Returns the properties that the resource `name` has resolved, with the sensitive ones marked.
fn resolved(
    evaluator: &dyn Evaluator,
    lookup: &StackValues<'_>,
    name: &str,
) -> Result<Option<Value>, Refused> {
    let Some(found) = lookup.attribute(name, KNOWN_ATTRIBUTE) else {
        return Ok(None);
    };
    let desired = lookup.replica.desired(lookup.stack, name);
    let Some(digest) = desired.and_then(|desired| desired.definition) else {
        return Ok(Some(found.value));
    };
    let definition = lookup.replica.definition(digest)?;
    let sensitive = match evaluator.evaluate_partial(&definition.body, lookup) {
        Ok(evaluated) if evaluated.unknown.is_empty() => evaluated.sensitive,
        // An input has just changed, so only the mark on the whole attribute is available.
        _ => Vec::from_iter(found.sensitive.then(String::new)),
    };
    Ok(Some(mark_known(found.value, &sensitive)))
}

/// Refuses a resize that removes a protected resource. The state machine would reject the proposal,
/// and the signal would then be retried forever and block all later ones.
fn check_unprotected(
    replica: &Replica,
    now: &StackNow,
    prepared: Prepared,
) -> Result<Prepared, Refused> {
    let is_protected = |name: &&Text| {
        let desired = replica.desired(now.id, name);
        desired.is_some_and(|desired| desired.protects())
    };
    if let Some(name) = prepared.difference.remove.iter().find(is_protected) {
        return Err(Refused::Argument(format!("resource {name} is protected")));
    }
    Ok(prepared)
}

/// The first thing that is wrong.
fn reason(refused: &Refused) -> String {
    let first = match refused {
        Refused::Invalid(invalid) => invalid.problems.first(),
        _ => None,
    };
    first.map_or_else(|| refused.to_string(), |problem| problem.message.clone())
}

/// Works the declaration out with what is known. If that can't be used, the resources that hang on it say why.
fn with_values(
    compiler: &Compiler,
    replica: &Replica,
    now: &StackNow,
    with_known: ParameterValues,
    known: &[(Text, Value)],
    header: &v1::SubmitHeader,
) -> Result<Prepared, Refused> {
    let refused = match compile_again(compiler, replica, now.clone(), with_known, header) {
        Err(refused @ (Refused::Invalid(_) | Refused::Argument(_))) => refused,
        prepared => return prepared,
    };
    let mut before = values(replica, now)?;
    for (name, known) in known {
        refuse_known(&mut before, name, known.clone(), &reason(&refused));
    }
    compile_again(compiler, replica, now.clone(), before, header)
}

/// The declaration as it is, with these values in place of those of the revision before.
pub(super) fn compile_again(
    compiler: &Compiler,
    replica: &Replica,
    now: StackNow,
    before: ParameterValues,
    header: &v1::SubmitHeader,
) -> Result<Prepared, Refused> {
    let environment = stored::environment(replica, &now)?;
    let patch = Patch {
        header,
        document: SourceText {
            name: "nothing",
            text: "{}",
        },
        files: &Files::new(),
    };
    compiler
        .on_separate_budget(|| compiler.prepare_again(replica, now, before, &environment, &patch))
}
