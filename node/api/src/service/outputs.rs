//! Outputs, evaluated when they are asked for, from what the resources report at that moment.

use anneal_definition::{EvaluatedOutput, Evaluator, nested::Inside};
use anneal_planner::submit::{
    evaluate_for_read,
    values::{Secret, StackValues, present},
};
use anneal_proto::{stored::v1 as stored, v1};
use anneal_provider::Registry;
use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;

use super::{
    mask::mask,
    redact::{MarkingLookup, Redactor},
};
use crate::access::disclosure::Disclosure;

/// Whose outputs, and how they are to be shown.
pub(crate) struct Showing<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) registry: &'a Registry,
    pub(crate) evaluator: &'a dyn Evaluator,
    pub(crate) stack: StackId,
    pub(crate) disclosure: Disclosure,
    /// Present if the caller may see no secrets.
    pub(crate) redactor: Option<Redactor>,
    /// The nested template whose outputs they are; none: they are the stack's own.
    pub(crate) inside: Option<&'a Inside>,
}

/// Values of outputs in one answer, in bytes: what any client takes, with room for all else. A few lines can make a thousand
/// outputs of one large value.
const VALUES_BYTES: usize = 48 << 20;
/// What the name of an attribute begins with that asks for one member of a group.
const OF_MEMBER: &str = "resource.";
const NO_ROOM: &str = "there is no room for it beside the others: ask for it by name";
const TOO_LARGE: &str = "its value is larger than an answer can be";

impl Showing<'_> {
    /// Outputs, each with its value or why it has none. What comes after more values than an answer holds has to be asked for by
    /// name.
    pub(crate) fn outputs<'a>(
        &self,
        outputs: impl IntoIterator<Item = &'a stored::Output>,
    ) -> Vec<v1::Output> {
        let outputs: Vec<_> = outputs.into_iter().collect();
        evaluate_for_read(|| self.evaluate_all(&outputs))
    }

    fn evaluate_all(&self, outputs: &[&stored::Output]) -> Vec<v1::Output> {
        let (mut left, mut is_full) = (VALUES_BYTES, false);
        let mut shown = Vec::new();
        for output in outputs {
            let mut error = NO_ROOM;
            if !is_full {
                let evaluated = self.output(output);
                let bytes = evaluated.json.len();
                if bytes <= left {
                    left -= bytes;
                    shown.push(evaluated);
                    continue;
                }
                match bytes > VALUES_BYTES {
                    true => error = TOO_LARGE,
                    false => is_full = true,
                }
            }
            shown.push(v1::Output {
                name: output.name.clone(),
                description: output.description.clone(),
                error: error.to_owned(),
                ..Default::default()
            });
        }
        shown
    }

    /// One output.
    fn output(&self, output: &stored::Output) -> v1::Output {
        let shown = v1::Output {
            name: output.name.clone(),
            description: output.description.clone(),
            ..Default::default()
        };
        let evaluated = match self.evaluate(output, Secret::Any) {
            Ok(evaluated) => evaluated,
            Err(mut error) => {
                if let Some(redactor) = &self.redactor {
                    redactor.text(&mut error);
                }
                return v1::Output { error, ..shown };
            }
        };
        if let Some(error) = self.missing(output, &evaluated) {
            return v1::Output { error, ..shown };
        }
        if let Some(error) = self
            .without_member(output)
            .filter(|_| evaluated.value.is_null())
        {
            return v1::Output { error, ..shown };
        }
        let sensitive = !evaluated.sensitive.is_empty();
        if let Some(redactor) = &self.redactor {
            let mut value = evaluated.value;
            mask(&mut value, &evaluated.sensitive);
            let is_masked = redactor.value(&mut value) || sensitive;
            return v1::Output {
                json: value.to_string(),
                sensitive: is_masked,
                hidden: is_masked,
                ..shown
            };
        }
        let hidden = match sensitive.then(|| self.evaluate(output, Secret::Hidden)) {
            None => Vec::new(),
            Some(Ok(again)) if again.value == evaluated.value => again.sensitive,
            // Something has changed or gone in between, so nobody can tell which of its secrets are hidden.
            Some(_) => vec![String::new()],
        };
        let mut value = evaluated.value;
        if !self.disclosure.shows_derived() {
            mask(&mut value, &hidden);
        }
        v1::Output {
            json: value.to_string(),
            sensitive,
            hidden: !hidden.is_empty(),
            ..shown
        }
    }

    fn evaluate(&self, output: &stored::Output, secret: Secret) -> Result<EvaluatedOutput, String> {
        let values = StackValues {
            replica: self.replica,
            registry: self.registry,
            stack: self.stack,
            secret,
        };
        let values = MarkingLookup {
            redactor: self.redactor.as_ref(),
            values: &values,
        };
        let evaluated = match self.inside {
            None => self.evaluator.evaluate_output(&output.body, &values),
            Some(inside) => self
                .evaluator
                .evaluate_inside(&output.body, inside, &values),
        };
        evaluated.map_err(|error| error.to_string())
    }

    /// Which member of a group it asks for that the group does not have, in Heat's words.
    fn without_member(&self, output: &stored::Output) -> Option<String> {
        output.references.iter().find_map(|reference| {
            let asked = reference.attribute.as_deref()?;
            let member = asked.strip_prefix(OF_MEMBER)?.split('.').next()?;
            let group = &reference.resource;
            let name = format!("{group}/{member}");
            let is_declared = self.replica.read(|state| {
                let declared = state.declared(self.stack, &name);
                declared.is_some()
            });
            (!is_declared)
                .then(|| format!("Member '{member}' not found in group resource '{group}'."))
        })
    }

    /// Why the value is not known yet, if it is not.
    fn missing(&self, output: &stored::Output, evaluated: &EvaluatedOutput) -> Option<String> {
        if evaluated.unknown.is_empty() {
            return None;
        }
        let missing = self.replica.read(|state| {
            output
                .references
                .iter()
                .map(|reference| reference.resource.as_str())
                .find(|name| present(state, self.stack, name).is_none())
                .map(str::to_owned)
        });
        Some(match missing {
            Some(resource) => format!("resource {resource} is not there yet"),
            None => "not all of it is known yet".to_owned(),
        })
    }
}
