//! Evaluates the expressions that the compiler left in a stored body because they depend on the
//! attributes of other resources.

use std::collections::BTreeSet;

use anneal_definition::body::{self, BodyError};
use anneal_definition::value::Value as Plain;
use anneal_definition::{
    EvaluateError, Evaluated, EvaluatedOutput, Evaluator, Limits, Lookup, PartlyEvaluated,
    Reference, budget, push_pointer,
};
use anneal_tf_syntax::{Expr, MAX_DEPTH};
use anneal_tf_value::json::{decode_type, encode_type};
use anneal_tf_value::{Marks, Type, Value};
use serde_json::Value as Json;

use crate::data::{as_integer, as_list, from_plain, to_plain};
use crate::encode::FUNCTION;
use crate::operation::{AttributeRef, Machine, Operation};

const MALFORMED: BodyError = BodyError::Malformed("a compiled HCL expression cannot be decoded");

/// Evaluates the bodies that [`compile`](crate::compile) produces. Functions have no access to
/// files, the time or randomness.
#[derive(Clone, Copy, Debug, Default)]
pub struct HclEvaluator;

impl Evaluator for HclEvaluator {
    fn evaluate(&self, body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError> {
        let (partial, missing) = evaluate_resource(body, lookup)?;
        match (partial.unknown.into_iter().next(), missing) {
            (None, _) => Ok(Evaluated {
                type_name: partial.type_name,
                properties: partial.properties,
                sensitive: partial.sensitive,
            }),
            (Some(_), Some(reference)) => Err(EvaluateError::NotKnown(reference)),
            (Some(path), None) => Err(EvaluateError::Value {
                path,
                message:
                    "cannot compute the value during the apply, because it depends on the time or \
                     on randomness"
                        .to_owned(),
            }),
        }
    }

    fn evaluate_partial(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<PartlyEvaluated, EvaluateError> {
        Ok(evaluate_resource(body, lookup)?.0)
    }

    fn evaluate_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        Ok(evaluate(&body::decode_output(body, resolve)?, lookup)?.0)
    }

    fn evaluate_typed_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<(EvaluatedOutput, Option<Json>), EvaluateError> {
        let plain = body::decode_output(body, resolve)?;
        let (output, trace) = evaluate(&plain, lookup)?;
        let ty = trace.last_type.filter(|_| matches!(plain, Plain::Call(_)));
        Ok((output, ty.as_ref().map(encode_type)))
    }
}

/// Evaluates the stored output `body` to an HCL value. `lookup` supplies resource attributes, and
/// attributes that are not available yet evaluate to unknown.
///
/// Only the configuration determines which parts are marked sensitive. Whether `lookup` reports an
/// attribute as secret is ignored.
///
/// # Errors
///
/// Returns an error if the expression fails, or if `body` is not the body of an output.
pub fn output_value(body: &[u8], lookup: &dyn Lookup) -> Result<Value, EvaluateError> {
    let nodes = output_nodes(body)?;
    let mut read = |reference: &AttributeRef| {
        let found = read_attribute(lookup, reference)?;
        Ok(found.map_or_else(|| reference.unknown(), |(value, _)| value))
    };
    budget::metered(&Limits::default(), || evaluate_nodes(&nodes, &mut read))
}

/// Reads an attribute of type `ty` as a stored expression would, but without any marks.
pub fn stored_attribute(
    lookup: &dyn Lookup,
    (resource, attribute): (&str, &str),
    ty: &Type,
) -> Option<Value> {
    let reference = AttributeRef {
        resource: resource.into(),
        attribute: attribute.into(),
        ty: ty.clone(),
        sensitive: false,
    };
    Some(read_attribute(lookup, &reference).ok()??.0)
}

/// Returns the attributes that a stored output reads, or `None` if the body is damaged.
pub fn output_references(body: &[u8]) -> Option<BTreeSet<Reference>> {
    let mut references = BTreeSet::new();
    for node in as_list(&output_nodes(body).ok()?)? {
        if let [Plain::Text(name), parameter, ..] = as_list(node)?
            && let Operation::Attribute(attribute) = Operation::decode(name, parameter)?
        {
            references.extend(attribute.references());
        }
    }
    Some(references)
}

fn output_nodes(body: &[u8]) -> Result<Plain, BodyError> {
    match body::decode_output(body, resolve)? {
        Plain::Call(call) => Ok(call.arguments),
        _ => Err(MALFORMED),
    }
}

fn resolve(name: &str) -> Option<anneal_definition::value::Callee> {
    (name == FUNCTION.name).then_some(FUNCTION)
}

fn evaluate_resource(
    body: &[u8],
    lookup: &dyn Lookup,
) -> Result<(PartlyEvaluated, Option<Reference>), EvaluateError> {
    let (type_name, properties) = body::decode_resource(body, resolve)?;
    let (output, trace) = evaluate(&Plain::Map(properties), lookup)?;
    let Json::Object(properties) = output.value else {
        return Err(MALFORMED.into());
    };
    let partial = PartlyEvaluated {
        type_name,
        properties,
        unknown: output.unknown,
        sensitive: output.sensitive,
    };
    Ok((partial, trace.missing))
}

/// Facts about an evaluation that its JSON result cannot hold.
#[derive(Default)]
struct RunTrace {
    /// The first attribute that was needed but is not known yet.
    missing: Option<Reference>,
    /// The type of the last expression that was evaluated.
    last_type: Option<Type>,
}

/// Evaluates the stored value `plain`.
fn evaluate(
    plain: &Plain,
    lookup: &dyn Lookup,
) -> Result<(EvaluatedOutput, RunTrace), EvaluateError> {
    let mut run = Run {
        lookup,
        pointer: String::new(),
        unknown: Vec::new(),
        sensitive: Vec::new(),
        trace: RunTrace::default(),
    };
    let value = budget::metered(&Limits::default(), || {
        let value = run.json(plain)?;
        budget::spend(0)?;
        Ok::<_, EvaluateError>(value)
    })?;
    run.sensitive.dedup();
    let output = EvaluatedOutput {
        value,
        unknown: run.unknown,
        sensitive: run.sensitive,
    };
    Ok((output, run.trace))
}

struct Run<'a> {
    lookup: &'a dyn Lookup,
    /// JSON pointer to the value being evaluated.
    pointer: String,
    unknown: Vec<String>,
    sensitive: Vec<String>,
    trace: RunTrace,
}

/// One node of an encoded expression, decoded back into an HCL syntax tree.
struct Node {
    expr: Expr,
    /// A bit set of the enclosing `for` expressions whose loop variables this node uses. Bit N
    /// represents the loop at nesting level N.
    free: u64,
}

impl Run<'_> {
    fn json(&mut self, plain: &Plain) -> Result<Json, EvaluateError> {
        match plain {
            Plain::Call(call) => {
                let value = self.call(&call.arguments)?;
                budget::spend(value.size())?;
                self.trace.last_type = Some(value.ty().clone());
                self.json(&to_plain(&value))
            }
            Plain::Sensitive(inner) => {
                self.sensitive.push(self.pointer.clone());
                self.json(inner)
            }
            Plain::Unknown => {
                self.unknown.push(self.pointer.clone());
                Ok(Json::Null)
            }
            Plain::List(items) => {
                let items = items.iter().enumerate();
                items
                    .map(|(at, item)| self.child(&at.to_string(), item))
                    .collect()
            }
            Plain::Map(entries) => {
                let entries = entries.iter();
                let entries = entries.map(|(key, item)| Ok((key.clone(), self.child(key, item)?)));
                entries.collect::<Result<_, _>>().map(Json::Object)
            }
            scalar => Ok(scalar.to_json()),
        }
    }

    fn child(&mut self, key: &str, plain: &Plain) -> Result<Json, EvaluateError> {
        let length = self.pointer.len();
        push_pointer(&mut self.pointer, key);
        let json = self.json(plain)?;
        self.pointer.truncate(length);
        Ok(json)
    }

    fn call(&mut self, nodes: &Plain) -> Result<Value, EvaluateError> {
        let result = evaluate_nodes(nodes, &mut |reference| self.read(reference));
        result.map_err(|error| match error {
            EvaluateError::Value { message, .. } => EvaluateError::Value {
                path: self.pointer.clone(),
                message,
            },
            other => other,
        })
    }

    fn read(&mut self, reference: &AttributeRef) -> Result<Value, EvaluateError> {
        let Some((value, is_masked)) = read_attribute(self.lookup, reference)? else {
            self.trace.missing.get_or_insert_with(|| Reference {
                resource: reference.resource.to_string(),
                attribute: Some(reference.attribute.to_string()),
            });
            return Ok(reference.unknown());
        };
        Ok(if is_masked {
            value.with_marks(Marks::SENSITIVE)
        } else {
            value
        })
    }
}

fn value_error(message: String) -> EvaluateError {
    EvaluateError::Value {
        path: String::new(),
        message,
    }
}

/// Looks up the resource attribute that `reference` names. Returns the value and whether the value
/// is masked as a secret, or `None` if the attribute is not known yet.
fn read_attribute(
    lookup: &dyn Lookup,
    reference: &AttributeRef,
) -> Result<Option<(Value, bool)>, EvaluateError> {
    let (resource, attribute) = (&*reference.resource, &*reference.attribute);
    let Some(known) = lookup.attribute(resource, attribute) else {
        return Ok(None);
    };
    let mut actual_type = None;
    if reference.ty.has_dynamic() {
        let Some(types) = lookup.attribute(resource, body::TYPES_ATTRIBUTE) else {
            return Ok(None);
        };
        actual_type = decode_type(&types.value[attribute]).ok();
    }
    let plain = Plain::from_owned_json(known.value).marked(reference.sensitive);
    let mut candidates = actual_type.iter().chain([&reference.ty]);
    let value = candidates
        .find_map(|ty| from_plain(&plain, ty))
        .ok_or_else(|| {
            value_error(format!(
                "`{attribute}` of {resource} is not of type {}",
                reference.ty
            ))
        })?;
    Ok(Some((value, known.sensitive)))
}

/// Evaluates each node once, in order, and returns the value of the last node.
///
/// A node that uses a `for` variable is evaluated later, as part of its `For` node. An error in a
/// node is ignored if a later node, such as a call of `try`, suppresses the error.
pub(crate) fn evaluate_nodes(
    nodes: &Plain,
    read: &mut dyn FnMut(&AttributeRef) -> Result<Value, EvaluateError>,
) -> Result<Value, EvaluateError> {
    let mut machine = Machine::default();
    let mut built: Vec<Node> = Vec::new();
    for node in as_list(nodes).ok_or(MALFORMED)? {
        let Some([Plain::Text(name), parameter, operands @ ..]) = as_list(node) else {
            return Err(MALFORMED.into());
        };
        let operands = operands
            .iter()
            .map(|operand| built.get(as_integer(operand)?));
        let operands: Vec<&Node> = operands.collect::<Option<_>>().ok_or(MALFORMED)?;
        let mut free = operands.iter().fold(0, |all, operand| all | operand.free);
        let operation = match Operation::decode(name, parameter).ok_or(MALFORMED)? {
            Operation::Attribute(attribute) => Operation::Constant(read(&attribute)?),
            operation => operation,
        };
        match operation {
            Operation::Variable { level, .. } => free |= 1 << level,
            Operation::For { level, .. } => free &= !(1 << level),
            _ => {}
        }
        let operands = operands.iter().map(|operand| operand.expr.clone());
        let mut expr = machine
            .build(&operation, operands.collect())
            .ok_or(MALFORMED)?;
        if expr.height() > MAX_DEPTH {
            return Err(value_error(format!(
                "nested more than {MAX_DEPTH} levels deep"
            )));
        }
        if free == 0 && !matches!(operation, Operation::Constant(_)) {
            expr = machine.operand(machine.run(&expr));
        }
        built.push(Node { expr, free });
    }
    let result = machine.run(&built.last().ok_or(MALFORMED)?.expr);
    result.map_err(value_error)
}
