//! Evaluates conditions. A condition depends only on parameters, never on resources.
//!
//! Heat evaluates a condition only when its result is needed. An evaluation error in an unused
//! condition, or in an operand that `and` or `or` skips, is therefore only a warning.

use std::collections::{BTreeMap, BTreeSet};

use crate::eval::python_eq;
use anneal_definition::problem::{Reported, WithdrawnError};
use anneal_definition::value::Value;

use crate::compile::fold::{Folder, Uses};
use crate::field_path::{FieldPath, Step};
use crate::tree::{Entry, NodeKind, NodeRef};

/// Maximum length of a chain of references between named conditions. Bounds the recursion depth.
const MAX_REFERENCE_DEPTH: usize = 64;
pub(crate) const FUNCTIONS: &[&str] = &[
    "equals",
    "not",
    "and",
    "or",
    "get_param",
    "contains",
    "yaql",
];
/// The subset of [`FUNCTIONS`] that are treated as functions only inside a condition.
const OPERATORS: &[&str] = &["equals", "not", "and", "or"];

/// The evaluated conditions of a template, by name.
#[derive(Debug, Default)]
pub(crate) struct Conditions(BTreeMap<String, ConditionResult>);

#[derive(Debug)]
struct ConditionResult {
    /// The result, or `None` if an error was reported for the condition.
    holds: Option<bool>,
    /// The evaluation error to report wherever the condition is used.
    error: Option<WithdrawnError>,
    /// All parameters that the condition depends on.
    parameters: BTreeSet<String>,
}

/// Resolves references to named conditions.
pub(crate) trait ConditionResolver<'t> {
    fn resolve_condition(
        &mut self,
        name: &str,
        at: NodeRef<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<bool, Reported>;

    fn is_defined(&self, name: &str) -> bool;
}

/// Resolves condition names in an operand that is skipped by short-circuit evaluation. Checks that
/// the conditions exist, but does not evaluate them, because they may refer back to the condition
/// being evaluated.
struct SkippedOperand<'r, 't>(&'r mut dyn ConditionResolver<'t>);

impl<'t> ConditionResolver<'t> for SkippedOperand<'_, 't> {
    fn resolve_condition(
        &mut self,
        name: &str,
        at: NodeRef<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<bool, Reported> {
        if self.is_defined(name) {
            Ok(false)
        } else {
            self.0.resolve_condition(name, at, folder)
        }
    }

    fn is_defined(&self, name: &str) -> bool {
        self.0.is_defined(name)
    }
}

/// Resolves names against conditions that are already evaluated.
pub(crate) struct EvaluatedConditions<'d>(pub(crate) &'d Conditions);

impl<'t> ConditionResolver<'t> for EvaluatedConditions<'_> {
    fn resolve_condition(
        &mut self,
        name: &str,
        at: NodeRef<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<bool, Reported> {
        match self.0.0.get(name) {
            Some(decision) => {
                folder
                    .uses
                    .parameters
                    .extend(decision.parameters.iter().cloned());
                if let Some(error) = &decision.error {
                    let reported = folder.reporter.collector.restore(error);
                    return Err(folder.mark_lazy(reported));
                }
                decision.holds.ok_or(Reported)
            }
            None => Err(unknown(
                name,
                at,
                self.0.0.keys().map(String::as_str),
                folder,
            )),
        }
    }

    fn is_defined(&self, name: &str) -> bool {
        self.0.0.contains_key(name)
    }
}

fn unknown<'w>(
    name: &str,
    at: NodeRef<'_>,
    known: impl Iterator<Item = &'w str>,
    folder: &mut Folder<'_, '_, '_>,
) -> Reported {
    let path = folder.place.text();
    let reported = folder.reporter.unknown(at, path, "condition", name, known);
    folder.mark_lazy(reported)
}

/// Evaluates all conditions in `section`. `folder.conditions` must be `None`.
pub(crate) fn decide<'t>(section: NodeRef<'t>, folder: &mut Folder<'_, 't, '_>) -> Conditions {
    let Some(entries) = folder.reporter.section(section, "conditions") else {
        return Conditions::default();
    };
    let entries: Vec<Entry<'t>> = entries.collect();
    let by_name = entries.iter().map(|entry| (entry.name(), *entry)).collect();
    let mut evaluator = ConditionEvaluator {
        entries: by_name,
        decided: Conditions::default(),
        in_progress: Vec::new(),
    };
    for entry in entries {
        if !evaluator.decided.0.contains_key(entry.name()) {
            evaluator.decide(entry, folder);
        }
    }
    evaluator.decided
}

struct ConditionEvaluator<'t> {
    entries: BTreeMap<&'t str, Entry<'t>>,
    decided: Conditions,
    /// Stack of the conditions being evaluated, used to detect cycles.
    in_progress: Vec<&'t str>,
}

impl<'t> ConditionEvaluator<'t> {
    fn decide(&mut self, entry: Entry<'t>, folder: &mut Folder<'_, 't, '_>) {
        let outer_uses = std::mem::take(&mut folder.uses);
        let outer_place = std::mem::replace(
            &mut folder.place,
            FieldPath::at(&["conditions", entry.name()]),
        );
        self.in_progress.push(entry.name());
        let (holds, errors) = folder.catch_lazy(|folder| holds(entry.value, folder, self).ok());
        for error in &errors {
            let consequence =
                "the template will be rejected if a resource or output uses this condition";
            folder.reporter.collector.downgrade(error, consequence);
        }
        self.in_progress.pop();
        folder.place = outer_place;
        let Uses { parameters, .. } = std::mem::replace(&mut folder.uses, outer_uses);
        folder.uses.parameters.extend(parameters.iter().cloned());
        self.decided.0.insert(
            entry.name().to_owned(),
            ConditionResult {
                holds,
                error: errors.into_iter().next(),
                parameters,
            },
        );
    }
}

impl<'t> ConditionResolver<'t> for ConditionEvaluator<'t> {
    fn resolve_condition(
        &mut self,
        name: &str,
        at: NodeRef<'t>,
        folder: &mut Folder<'_, 't, '_>,
    ) -> Result<bool, Reported> {
        if self.decided.0.contains_key(name) {
            return EvaluatedConditions(&self.decided).resolve_condition(name, at, folder);
        }
        let Some(entry) = self.entries.get(name).copied() else {
            return Err(unknown(name, at, self.entries.keys().copied(), folder));
        };
        if let Some(start) = self.in_progress.iter().position(|open| *open == name) {
            let cycle = self.in_progress[start..].join(" → ");
            return Err(folder.lazy_error(at, format!("conditions form a cycle: {cycle} → {name}")));
        }
        if self.in_progress.len() >= MAX_REFERENCE_DEPTH {
            return Err(folder.error(
                at,
                format!(
                    "conditions reference each other more than {MAX_REFERENCE_DEPTH} levels deep"
                ),
            ));
        }
        self.decide(entry, folder);
        EvaluatedConditions(&self.decided).resolve_condition(name, at, folder)
    }

    fn is_defined(&self, name: &str) -> bool {
        self.entries.contains_key(name)
    }
}

/// Evaluates a condition, which is a boolean, a condition name or a condition function.
pub(crate) fn holds<'t>(
    node: NodeRef<'t>,
    folder: &mut Folder<'_, 't, '_>,
    names: &mut dyn ConditionResolver<'t>,
) -> Result<bool, Reported> {
    match node.kind() {
        NodeKind::Bool(flag) => return Ok(flag),
        NodeKind::Text => return names.resolve_condition(node.raw_text(), node, folder),
        NodeKind::Map if node.len() == 1 => {}
        _ => {
            let message = format!(
                "a condition must be a boolean, a condition name or a function, not {}",
                node.describe_type()
            );
            return Err(folder.error(node, message));
        }
    }
    let entry = node
        .entries()
        .into_iter()
        .flatten()
        .next()
        .expect("the map has exactly one entry");
    let _level = anneal_definition::budget::enter_condition()
        .map_err(|reason| folder.error(node, reason))?;
    folder.place.enter(Step::Key(entry.name()));
    let outer = folder.constant.replace("a condition");
    let result = function_holds(node, entry, folder, names);
    folder.constant = outer;
    folder.place.leave();
    result
}

fn function_holds<'t>(
    node: NodeRef<'t>,
    entry: Entry<'t>,
    folder: &mut Folder<'_, 't, '_>,
    names: &mut dyn ConditionResolver<'t>,
) -> Result<bool, Reported> {
    match entry.name() {
        "not" => holds(entry.value, folder, names).map(|holds| !holds),
        "and" => short_circuit(entry, false, folder, names),
        "or" => short_circuit(entry, true, folder, names),
        "equals" => {
            let pair: Vec<NodeRef<'t>> = entry.value.items().into_iter().flatten().collect();
            let [a, b] = pair.as_slice() else {
                return Err(folder.error(entry.value, "equals takes [value, value]"));
            };
            let a = equals_operand(*a, folder, names);
            let b = equals_operand(*b, folder, names);
            Ok(python_eq(&a?, &b?))
        }
        "get_param" | "contains" | "yaql" | "Fn::FindInMap" => {
            match condition_value(node, entry, folder)? {
                Value::Bool(flag) => Ok(flag),
                Value::Text(name) => names.resolve_condition(&name, entry.value, folder),
                other => Err(folder.lazy_error(
                    entry.value,
                    format!(
                        "a condition must evaluate to true or false, not {}",
                        other.describe_type()
                    ),
                )),
            }
        }
        other => {
            let path = folder.place.text();
            Err(folder.reporter.unknown(
                entry.key,
                path,
                "condition function",
                other,
                FUNCTIONS.iter().copied(),
            ))
        }
    }
}

/// Evaluates a function call, such as `get_param`, that is used as a condition.
///
/// If the result comes from a hidden (secret) parameter, only a boolean is accepted. A string would
/// be looked up as a condition name, and a failed lookup would print the secret.
fn condition_value<'t>(
    node: NodeRef<'t>,
    entry: Entry<'t>,
    folder: &mut Folder<'_, 't, '_>,
) -> Result<Value, Reported> {
    let mut value = folder.fold_present(node)?;
    if value.strip() && !matches!(value, Value::Bool(_)) {
        return Err(folder.error(
            entry.value,
            "a condition that comes from a hidden parameter must evaluate to true or false",
        ));
    }
    Ok(value)
}

/// Evaluates an operand of `equals`, which is a value or a condition function.
fn equals_operand<'t>(
    node: NodeRef<'t>,
    folder: &mut Folder<'_, 't, '_>,
    names: &mut dyn ConditionResolver<'t>,
) -> Result<Value, Reported> {
    let first = node.entries().into_iter().flatten().next();
    if node.len() == 1 && first.is_some_and(|entry| OPERATORS.contains(&entry.name())) {
        return holds(node, folder, names).map(Value::Bool);
    }
    let mut value = folder.fold_present(node)?;
    value.strip();
    Ok(value)
}

/// Evaluates `and` or `or`, whose result is known as soon as an operand equals `decisive`.
fn short_circuit<'t>(
    entry: Entry<'t>,
    decisive: bool,
    folder: &mut Folder<'_, 't, '_>,
    names: &mut dyn ConditionResolver<'t>,
) -> Result<bool, Reported> {
    let conditions: Vec<NodeRef<'t>> = entry.value.items().into_iter().flatten().collect();
    if conditions.len() < 2 {
        return Err(folder.error(
            entry.value,
            format!("{} takes a list of two or more conditions", entry.name()),
        ));
    }
    let mut result = Ok(!decisive);
    for node in conditions {
        if result != Ok(decisive) {
            result = result.and(holds(node, folder, names));
            continue;
        }
        let (_, errors) =
            folder.catch_lazy(|folder| holds(node, folder, &mut SkippedOperand(&mut *names)));
        for error in &errors {
            let consequence = "an earlier operand decides the result, so this operand is skipped";
            folder.reporter.collector.downgrade(error, consequence);
        }
    }
    result
}
