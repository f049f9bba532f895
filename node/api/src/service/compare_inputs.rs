//! Proves that plans are needless, for `CompareInputs`.
//!
//! The record of a stack's last apply answers for the stack itself. This module adds the caller's
//! roles, and the outputs that the stack has read from other stacks.

use std::collections::HashMap;

use anneal_changes::configuration::{last_apply, publication};
use anneal_changes::submission::{SubmitError, namespace};
use anneal_definition::source_stack::{RECORD_PREFIX, SourceOutput, SourceOutputs, SourceStack};
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, access::Role, id::StackId};
use tonic::{Request, Status};

use super::{Api, links, reads::begin_read};
use crate::access::permit::{Permit, authorize};
use crate::status::to_status;

/// Maximum number of stacks in a request, which bounds the time that the request takes.
const MAX_STACKS: usize = 1000;

pub(super) async fn compare(
    api: &Api,
    request: Request<v1::CompareInputsRequest>,
) -> Result<v1::CompareInputsReply, Status> {
    let permit = Permit::from_request(&request)?;
    let stacks = authorize(request)?.stacks;
    if stacks.len() > MAX_STACKS {
        return Err(to_status(SubmitError::Argument(format!(
            "cannot compare the inputs of {} stacks at once: send at most {MAX_STACKS} in a request",
            stacks.len()
        ))));
    }
    begin_read(&api.replica, false).await?;
    let api = api.clone();
    let results = tokio::task::spawn_blocking(move || {
        let mut comparison = Comparison {
            api: &api,
            permit: &permit,
            outputs: HashMap::new(),
        };
        let checked = stacks.iter().map(|stack| comparison.check(stack));
        Vec::from_iter(checked.map(|checked| v1::InputComparison {
            is_unchanged: checked.is_ok(),
            reason: checked.err().unwrap_or_default(),
        }))
    });
    let results = results.await;
    let results = results.map_err(|error| Status::internal(error.to_string()))?;
    Ok(v1::CompareInputsReply { results })
}

/// The state of one request. Every error is a reason why a stack needs a plan.
struct Comparison<'a> {
    api: &'a Api,
    permit: &'a Permit,
    /// The outputs of the sources so far, because many stacks read the same few.
    outputs: HashMap<StackId, Option<SourceOutputs>>,
}

impl Comparison<'_> {
    fn check(&mut self, stack: &v1::StackInputs) -> Result<(), String> {
        let namespace = namespace(&stack.namespace).map_err(|error| error.to_string())?;
        // This check comes first, so that the answer does not tell whether the stack exists.
        if !self.permit.caller.has_role(Role::Planner, Some(namespace)) {
            return Err(format!(
                "comparing needs the planner role in namespace {namespace}"
            ));
        }
        let replica = &self.api.replica;
        let check_own = |state: &StateMachine| -> Result<_, String> {
            let id = state.stack_named(namespace, &stack.name);
            let id = id.ok_or("the stack does not exist")?;
            last_apply::check_unchanged(state, id, &stack.digest)?;
            Ok((id, state.stack(id).map(|view| view.row.revision)))
        };
        let before = replica.read(check_own)?;
        self.check_sources(before.0, namespace)?;
        // The sources were read without the lock, and may belong to a newer revision.
        if replica.read(check_own)? != before {
            return Err("the stack has just changed".to_owned());
        }
        Ok(())
    }

    fn check_sources(&mut self, reader: StackId, namespace: &str) -> Result<(), String> {
        // The index of links is not enough, because it leaves out a stack that it cannot read.
        let parameters = links::parameters(&self.api.replica, reader);
        let parameters = parameters.map_err(|_| "the stack cannot be read")?;
        let values = parameters.map(|(_, values)| values).unwrap_or_default();
        let references = values.keys();
        for reference in references.filter_map(|name| name.strip_prefix(RECORD_PREFIX)) {
            let source = SourceStack::load(reference, &values).ok_or("the stack cannot be read")?;
            if !self.may_view(&source.namespace) {
                return Err("the stack reads a stack that you may not view".to_owned());
            }
            let problem = match self.check_source(&source) {
                Err(problem) => problem,
                Ok(()) if self.still_selects(reference, &source, namespace) => continue,
                Ok(()) => "is no longer the only stack with its backend",
            };
            let SourceStack {
                namespace, name, ..
            } = source;
            return Err(format!("its source {namespace}/{name} {problem}"));
        }
        Ok(())
    }

    fn may_view(&self, namespace: &str) -> bool {
        self.permit.caller.has_role(Role::Viewer, Some(namespace))
    }

    /// Compares `source`, as the last apply has read it, with that stack's current outputs.
    fn check_source(&mut self, source: &SourceStack) -> Result<(), &'static str> {
        let api = self.api;
        let id = api.replica.read(|state| {
            let id = state.stack_named(&source.namespace, &source.name);
            match id.and_then(|id| state.stack(id)) {
                None => Err("was deleted"),
                Some(stack) if stack.id.0 != source.id => Err("was recreated"),
                Some(stack) if stack.row.deleting => Err("is being deleted"),
                Some(stack) if publication::has_conflict(state, stack.id) => {
                    Err("has a conflict with its Terraform backend")
                }
                Some(stack) => Ok(stack.id),
            }
        })?;
        let current = self.outputs.entry(id);
        let current = current.or_insert_with(|| api.settled_outputs(id));
        compare_outputs(source, current.as_ref().ok_or("is changing")?)
    }

    /// Returns whether a plan in `namespace` would still resolve `reference` to `source`.
    fn still_selects(&self, reference: &str, source: &SourceStack, namespace: &str) -> bool {
        // The name of a stack has no colon, and the identity of a backend always has one.
        if !reference.contains(':') {
            return true;
        }
        let mut candidates = self.api.links.with_backend(reference);
        self.api.replica.read(|state| {
            candidates.retain(|id| {
                let stack = state.stack(*id);
                // A stack in the reader's own namespace wins over those in other namespaces.
                stack.is_some_and(|stack| {
                    self.may_view(&stack.row.namespace)
                        && (source.namespace != namespace || *stack.row.namespace == *namespace)
                })
            });
        });
        candidates == [StackId(source.id)]
    }
}

/// Unlike [`SourceStack::changes`] alone, fails if a value cannot be compared.
fn compare_outputs(source: &SourceStack, current: &SourceOutputs) -> Result<(), &'static str> {
    let lacks_value = |outputs: &SourceOutputs| {
        let mut used = outputs.iter().filter(|(name, _)| source.is_used(name));
        used.any(|(_, output)| !matches!(output, SourceOutput::Known(_)))
    };
    if source.changes(current).is_some() {
        Err("has other outputs now")
    } else if lacks_value(current) {
        Err("has outputs that are changing or have failed")
    } else if lacks_value(source.outputs()) {
        Err("has outputs that the last apply could not read")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anneal_definition::source_stack::OutputValue;

    use super::*;

    fn outputs(zone: &str, other: &str) -> SourceOutputs {
        let output = |text: &str| match text {
            "withheld" => SourceOutput::Withheld,
            "unavailable" => SourceOutput::Unavailable(String::new()),
            text => SourceOutput::Known(OutputValue {
                value: text.into(),
                ty: "string".into(),
                is_sensitive: true,
                unknown: Vec::new(),
            }),
        };
        [("zone", zone), ("other", other)]
            .map(|(name, text)| (name.to_owned(), output(text)))
            .into()
    }

    #[test]
    fn only_known_and_equal_outputs_prove_anything() {
        let source = |outputs| SourceStack::new("default".into(), "net".into(), 1, outputs);
        let named = source(outputs("a", "x"));
        named.use_output("zone").unwrap();
        assert_eq!(compare_outputs(&named, &outputs("a", "y")), Ok(()));
        assert_eq!(
            compare_outputs(&named, &outputs("a", "unavailable")),
            Ok(())
        );
        assert!(compare_outputs(&named, &outputs("b", "x")).is_err());
        assert!(compare_outputs(&named, &outputs("unavailable", "x")).is_err());

        let whole = source(outputs("a", "withheld"));
        whole.use_all().unwrap();
        assert!(compare_outputs(&whole, &outputs("a", "x")).is_err());
    }
}
