//! Analyzes a partly evaluated expression (`Term`) to determine where its value comes from:
//! constants, attributes of other objects, or a combination.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::budget;
use anneal_tf_value::{Marks, Step, Type, Value, convert, json};

use super::Tracer;
use crate::encode::encode_nodes;
use crate::evaluator::evaluate_nodes;
use crate::operation::{AttributeRef, Hop, Obstacle, Operation};
use crate::term::{Kind, Term, as_key};

const MISSING_INPUT: &str = "the value depends on an unset variable or on a resource attribute \
     that is not in the state";

/// A value and its origin.
#[derive(Clone, Debug)]
pub struct Traced {
    pub value: Value,
    pub origin: Origin,
}

/// Where a value comes from: a constant, an attribute of an object in the Terraform state, or a
/// combination of those.
#[derive(Clone, Debug)]
pub enum Origin {
    Constant,
    /// A direct reference to a value in another object. Holds the object's name, and the path to
    /// the value, starting with an attribute name.
    Reference(Arc<str>, Vec<Step>),
    /// A string that is the concatenation of constants and references. Each piece has its own marks.
    Text(Vec<Traced>),
    /// A tuple or an object, with its parts in iteration order.
    Parts(Vec<Traced>),
    /// Any other computed value. Holds the names of the objects that the computation reads.
    Computed(BTreeSet<Arc<str>>),
}

impl Traced {
    fn constant(value: Value) -> Self {
        let origin = Origin::Constant;
        Self { value, origin }
    }

    fn tuple(parts: Vec<Self>) -> Self {
        Self {
            value: Value::tuple(parts.iter().map(|part| part.value.clone())),
            origin: Origin::Parts(parts),
        }
    }

    /// Concatenates `parts` into a string that records the origin of each piece. Returns `None`
    /// unless every part is a primitive constant, a reference or another concatenation.
    fn text(parts: Vec<Self>) -> Option<Self> {
        let (mut text, mut pieces) = (String::new(), Vec::new());
        for part in parts {
            text.push_str(&as_key(&part.value)?);
            match part.origin {
                Origin::Constant | Origin::Reference(..) => pieces.push(part),
                Origin::Text(inner) => pieces.extend(inner),
                Origin::Parts(_) | Origin::Computed(_) => return None,
            }
        }
        Some(Self {
            value: Value::string(text),
            origin: Origin::Text(pieces),
        })
    }

    fn marked(mut self, marks: Marks) -> Self {
        self.value = self.value.with_marks(marks);
        if let Origin::Text(pieces) = &mut self.origin {
            *pieces = pieces.drain(..).map(|it| it.marked(marks)).collect();
        }
        self
    }

    /// Splits a collection, tuple or object into its elements, each with its index or key. Returns
    /// `None` for a primitive value. Also returns `None` for a reference, because the referenced
    /// value may later have different elements.
    pub fn parts(&self) -> Option<Vec<(Step, Self)>> {
        let has_parts = self.value.as_slice().is_some() || self.value.as_entries().is_some();
        let steps = self.value.steps().enumerate().map(|(at, (step, value))| {
            let part = match &self.origin {
                Origin::Parts(parts) => parts.get(at)?.clone(),
                origin => Self {
                    value: value.clone(),
                    origin: origin.clone(),
                },
            };
            Some((step, part.marked(self.value.marks())))
        });
        (has_parts && !matches!(self.origin, Origin::Reference(..))).then(|| steps.collect())?
    }

    fn elements(&self) -> Option<Vec<Self>> {
        Some(self.parts()?.into_iter().map(|(_, part)| part).collect())
    }

    fn child(self, key: &Value) -> Option<Self> {
        let step = match self.value.ty() {
            Type::Set(_) => return None,
            ty if ty.is_mapping() => Step::Key(as_key(key)?),
            _ => Step::Index(convert(key, &Type::Number).ok()?.as_number()?.to_usize()?),
        };
        let value = self.value.child(&step)?;
        if let Origin::Reference(object, mut path) = self.origin {
            let value = value.clone().with_marks(self.value.marks());
            path.push(step);
            let origin = Origin::Reference(object, path);
            return Some(Self { value, origin });
        }
        let at = (self.value.children()).position(|it| std::ptr::eq(it, value))?;
        self.elements()?.into_iter().nth(at)
    }

    fn is_blank(&self) -> bool {
        self.value.is_null() || self.value.as_str() == Some("")
    }
}

impl Tracer<'_> {
    /// Evaluates a term with the attributes of the existing objects.
    pub(super) fn value(&self, term: &Term) -> Result<Value, String> {
        Ok(self.computed(term)?.value)
    }

    fn computed(&self, term: &Term) -> Result<Traced, String> {
        let mut objects = BTreeSet::new();
        let mut read = |reference: &AttributeRef| {
            objects.insert(reference.resource.clone());
            let object = self.objects.get(&reference.resource);
            let value = object.and_then(|it| it.get(&reference.attribute));
            Ok(value.cloned().unwrap_or_else(Value::dynamic))
        };
        let value = match term.known() {
            Some(value) => value.clone(),
            None => {
                let nodes = encode_nodes(term, &mut BTreeSet::new()).map_err(reason)?;
                evaluate_nodes(&nodes, &mut read).map_err(|_| MISSING_INPUT)?
            }
        };
        let origin = if objects.is_empty() {
            Origin::Constant
        } else {
            Origin::Computed(objects)
        };
        if value.is_wholly_known() {
            Ok(Traced { value, origin })
        } else {
            Err(MISSING_INPUT.to_owned())
        }
    }

    /// Evaluates `term`, and determines where its value comes from. As a cross-check, the value is
    /// rebuilt from the derived origin. If the two values differ, falls back to the generic
    /// [`Origin::Computed`].
    pub(super) fn traced(&self, term: &Term) -> Result<Traced, String> {
        budget::spend(1).map_err(|exhausted| exhausted.to_string())?;
        let computed = self.computed(term)?;
        let (value, marks) = computed.value.unmark_deep();
        let agrees = |precise: &Traced| {
            convert(&precise.value.unmark_deep().0, value.ty()).is_ok_and(|it| it == value)
        };
        Ok(match self.explain(term).filter(agrees) {
            Some(precise) if matches!(precise.origin, Origin::Parts(_)) => {
                // `marks` can be too coarse: the evaluator marks a whole set as sensitive if a
                // single element is sensitive. If `precise` already has marks, keep only those.
                // Otherwise, apply `marks` to the whole value.
                let is_explained = precise.value.contains_marks();
                precise.marked(if is_explained { Marks::NONE } else { marks })
            }
            Some(Traced {
                origin: origin @ (Origin::Reference(..) | Origin::Text(_)),
                ..
            }) => Traced { origin, ..computed },
            Some(Traced {
                origin: Origin::Constant,
                ..
            }) => Traced::constant(computed.value),
            _ => computed,
        })
    }

    fn all(&self, terms: &[Term]) -> Option<Vec<Traced>> {
        terms.iter().map(|term| self.traced(term).ok()).collect()
    }

    fn explain(&self, term: &Term) -> Option<Traced> {
        let estimate = term.estimate();
        match term.kind() {
            Kind::Pending(operation, operands) => self.operation(operation, operands, term),
            Kind::Sequence(parts) => Some(Traced::tuple(self.all(parts)?).marked(estimate.marks())),
            Kind::Mapping(entries) => {
                let parts = self.all(&term.parts()?)?;
                let values = parts.iter().map(|part| part.value.clone());
                let value = Value::object(entries.keys().cloned().zip(values));
                let origin = Origin::Parts(parts);
                Some(Traced { value, origin }.marked(estimate.marks()))
            }
            _ => None,
        }
    }

    fn operation(&self, operation: &Operation, operands: &[Term], term: &Term) -> Option<Traced> {
        match (operation, operands) {
            (Operation::Attribute(reference), _) => {
                let path = vec![Step::Attribute(reference.attribute.clone())];
                Some(Traced {
                    value: self.value(term).ok()?,
                    origin: Origin::Reference(reference.resource.clone(), path),
                })
            }
            (Operation::Access(hops), [base, keys @ ..]) => {
                let mut keys = keys.iter();
                let select = |base: Traced, hop: &Hop| match hop {
                    Hop::Attribute(name) => base.child(&Value::string(&**name)),
                    Hop::Index => base.child(keys.next()?.known()?),
                    Hop::Splat(_) => None,
                };
                hops.iter().try_fold(self.traced(base).ok()?, select)
            }
            (Operation::Template, pieces) => Traced::text(self.all(pieces)?),
            (Operation::Convert(_) | Operation::Default, [first, ..]) => self.traced(first).ok(),
            (Operation::Conditional, [condition, then, otherwise]) => {
                let condition = convert(condition.known()?, &Type::Bool).ok()?.as_bool()?;
                self.traced(if condition { then } else { otherwise }).ok()
            }
            (Operation::Call { name, .. }, _) if &**name == "try" => {
                operands.iter().find_map(|it| self.traced(it).ok())
            }
            (Operation::Call { name, expand_last }, _) if !expand_last => {
                call(name, &self.all(operands)?)
            }
            _ => None,
        }
    }
}

fn reason(obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Invalid(error) => error.summary.into_owned(),
        _ => MISSING_INPUT.to_owned(),
    }
}

/// Derives the origin of a function's result from the origins of its arguments. Supports functions
/// that select, filter or concatenate their arguments, and returns `None` for others.
fn call(name: &str, arguments: &[Traced]) -> Option<Traced> {
    let literal = |text: &str| Traced::constant(Value::string(text));
    match (name, arguments) {
        ("sensitive", [only]) => Some(only.clone().marked(Marks::SENSITIVE)),
        ("nonsensitive" | "tostring" | "tonumber" | "tolist" | "toset" | "tomap", [only]) => {
            Some(only.clone())
        }
        ("distinct" | "flatten", [list]) if matches!(list.origin, Origin::Parts(_)) => {
            let elements = list.elements()?.into_iter();
            let flat = elements.flat_map(|it| it.elements().unwrap_or_else(|| vec![it]));
            Some(Traced::tuple(flat.collect()))
        }
        ("coalesce", all) => all.iter().find(|it| !it.is_blank()).cloned(),
        ("element" | "lookup", [base, key, ..]) if matches!(key.origin, Origin::Constant) => {
            base.clone().child(&key.value)
        }
        ("compact", [list]) => {
            let elements = list.elements()?.into_iter();
            Some(Traced::tuple(
                elements.filter(|it| !it.is_blank()).collect(),
            ))
        }
        ("concat", lists) => {
            let lists: Option<Vec<_>> = lists.iter().map(Traced::elements).collect();
            Some(Traced::tuple(lists?.concat()))
        }
        ("join", [separator, list]) => {
            let elements = list.elements()?.into_iter();
            let pieces = elements.flat_map(|element| [separator.clone(), element]);
            Traced::text(pieces.skip(1).collect())
        }
        ("format", [format, values @ ..]) if matches!(format.origin, Origin::Constant) => {
            let texts = format.value.as_str()?.split("%s");
            let texts = texts.map(|text| literal(text).marked(format.value.marks()));
            let values = values.iter().cloned().chain([literal("")]);
            Traced::text(texts.zip(values).flat_map(<[_; 2]>::from).collect())
        }
        // Express the result as literal JSON text with references in between, so that the
        // references remain traceable. Referenced values are then inserted without JSON escaping.
        // That is safe for identifiers but not for passwords, so give up if a reference is secret.
        ("jsonencode", [only]) => {
            let mut pieces = Vec::new();
            json_pieces(only, &mut pieces)?;
            let is_secret = |it: &Traced| {
                it.value.contains_marks() && matches!(it.origin, Origin::Reference(..))
            };
            (!pieces.iter().any(is_secret)).then(|| Traced::text(pieces))?
        }
        _ => None,
    }
}

fn json_pieces(traced: &Traced, pieces: &mut Vec<Traced>) -> Option<()> {
    let marks = traced.value.marks();
    let literal = |text: &str| Traced::constant(Value::string(text).with_marks(marks));
    let encoded = |value: &Value| {
        let (value, marks) = value.unmark_deep();
        Some(literal(&json::encode(&value).ok()?).marked(marks))
    };
    let is_object = traced.value.ty().is_mapping();
    match &traced.origin {
        Origin::Constant => pieces.push(encoded(&traced.value)?),
        Origin::Parts(_) => {
            pieces.push(literal(if is_object { "{" } else { "[" }));
            for (at, (step, part)) in traced.parts()?.into_iter().enumerate() {
                pieces.extend((at > 0).then(|| literal(",")));
                if let Step::Attribute(key) | Step::Key(key) = step {
                    pieces.extend([encoded(&Value::string(&*key))?, literal(":")]);
                }
                json_pieces(&part, pieces)?;
            }
            pieces.push(literal(if is_object { "}" } else { "]" }));
        }
        Origin::Text(inner) => {
            pieces.push(literal("\""));
            for piece in inner {
                pieces.push(match piece.origin {
                    Origin::Constant => {
                        let quoted = encoded(&convert(&piece.value, &Type::String).ok()?)?;
                        let text = quoted.value.as_str()?;
                        literal(text.get(1..text.len() - 1)?).marked(piece.value.marks())
                    }
                    _ => piece.clone(),
                });
            }
            pieces.push(literal("\""));
        }
        Origin::Reference(..) => {
            let quote = traced.value.as_str().map(|_| literal("\""));
            pieces.extend(
                [quote.clone(), Some(traced.clone()), quote]
                    .into_iter()
                    .flatten(),
            );
        }
        Origin::Computed(_) => return None,
    }
    Some(())
}
