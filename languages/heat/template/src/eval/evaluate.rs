//! Evaluates definition bodies against the attributes of the resources that they reference. This
//! module does not depend on template syntax.

use std::{fmt::Write, mem};

use anneal_definition::value::{Callee, Entries, Value, json_weight};
use anneal_definition::{
    EvaluateError, Evaluated, EvaluatedOutput, KnownValue, Limits, Lookup, PartlyEvaluated,
    Reference, body, budget, push_pointer,
};
use serde_json::{Map, Value as Json};

use crate::eval::function::{self, Function, stack_id};

/// The type that ignores its properties and has no attributes.
pub(crate) const PLACEHOLDER: &str = "OS::Heat::None";

/// Runs an evaluation and charges its work to the budget.
fn metered<T>(job: impl FnOnce() -> Result<T, EvaluateError>) -> Result<T, EvaluateError> {
    budget::metered(&Limits::default(), || {
        // A preview evaluates all resources of a stack under a single work budget. Raise the budget
        // for each resource, so that the limit grows with the stack. Nested evaluations (depth
        // above 1) are started by a `Lookup`, and use the outer resource's allowance.
        if budget::depth() == 1 {
            budget::credit_resource();
        }
        budget::spend(0)?;
        let result = job()?;
        budget::spend(0)?;
        Ok(result)
    })
}

/// Evaluates a definition's properties. Fails if any referenced value is unknown.
pub fn evaluate(body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError> {
    let (type_name, properties) = body::decode_resource(body, function::resolve)?;
    let properties = metered(|| Evaluation::new(lookup, false).properties(&type_name, properties))?;
    let found = PointerCollector::in_entries(&properties);
    Ok(Evaluated {
        type_name,
        properties: json_entries(properties),
        sensitive: found.sensitive,
    })
}

/// Evaluates a definition's properties, and lists the unknown values instead of failing.
pub fn evaluate_partial(
    body: &[u8],
    lookup: &dyn Lookup,
) -> Result<PartlyEvaluated, EvaluateError> {
    let (type_name, properties) = body::decode_resource(body, function::resolve)?;
    let properties = metered(|| Evaluation::new(lookup, true).properties(&type_name, properties))?;
    let found = PointerCollector::in_entries(&properties);
    let properties = json_entries(properties);
    Ok(PartlyEvaluated {
        type_name,
        properties,
        unknown: found.unknown,
        sensitive: found.sensitive,
    })
}

/// Evaluates a compiled output. An attribute that is not known yet is not an error: the result
/// lists the parts that are unknown.
pub fn evaluate_output(body: &[u8], lookup: &dyn Lookup) -> Result<EvaluatedOutput, EvaluateError> {
    evaluate_value(body::decode_output(body, function::resolve)?, lookup)
}

/// Evaluates a decoded value, and lists the unknown values instead of failing.
pub(crate) fn evaluate_value(
    value: Value,
    lookup: &dyn Lookup,
) -> Result<EvaluatedOutput, EvaluateError> {
    let value = metered(|| Evaluation::new(lookup, true).value(value))?;
    let mut found = PointerCollector::default();
    found.visit(&value, &mut String::new(), false);
    Ok(EvaluatedOutput {
        value: value.into_json(),
        unknown: found.unknown,
        sensitive: found.sensitive,
    })
}

fn json_entries(entries: Entries) -> Map<String, Json> {
    entries
        .into_iter()
        .map(|(key, value)| (key, value.into_json()))
        .collect()
}

/// Appends a list index to a JSON pointer.
fn push_index(pointer: &mut String, index: usize) {
    write!(pointer, "/{index}").expect("writing to a String cannot fail");
}

struct Evaluation<'a> {
    lookup: &'a dyn Lookup,
    /// If true, an unresolved reference becomes `Value::Unknown` instead of an error.
    partial: bool,
    /// JSON pointer to the value being evaluated.
    path: String,
    limits: Limits,
    /// Total size of the function results so far, in bytes.
    gathered_bytes: usize,
}

impl<'a> Evaluation<'a> {
    fn new(lookup: &'a dyn Lookup, partial: bool) -> Self {
        Self {
            lookup,
            partial,
            path: String::new(),
            limits: Limits::default(),
            gathered_bytes: 0,
        }
    }

    /// Evaluates the properties of a resource. Heat never evaluates those of a placeholder, which
    /// often stands for a disabled resource and reads the null attributes of another placeholder. A
    /// placeholder therefore loses a property that cannot be computed, instead of failing.
    fn properties(&mut self, type_name: &str, entries: Entries) -> Result<Entries, EvaluateError> {
        if type_name != PLACEHOLDER {
            return self.entries(entries);
        }
        let mut evaluated = Entries::with_capacity(entries.len());
        for (key, value) in entries {
            self.path.clear();
            push_pointer(&mut self.path, &key);
            match self.value(value) {
                Ok(value) => drop(evaluated.insert(key, value)),
                // The size limit protects the member, so it holds for every type.
                Err(error) if self.gathered_bytes > self.limits.gathered_bytes => {
                    return Err(error);
                }
                Err(EvaluateError::Function { .. } | EvaluateError::Value { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(evaluated)
    }

    fn entries(&mut self, entries: Entries) -> Result<Entries, EvaluateError> {
        let mut evaluated = Entries::with_capacity(entries.len());
        for (key, value) in entries {
            let length = self.path.len();
            push_pointer(&mut self.path, &key);
            let value = self.value(value)?;
            self.path.truncate(length);
            evaluated.insert(key, value);
        }
        Ok(evaluated)
    }

    fn value(&mut self, value: Value) -> Result<Value, EvaluateError> {
        if let Some(message) = function::failure_message(&value) {
            return Err(EvaluateError::Value {
                path: self.path.clone(),
                message: message.to_owned(),
            });
        }
        match value {
            Value::List(mut items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    if item.is_plain_scalar() {
                        continue;
                    }
                    let length = self.path.len();
                    push_index(&mut self.path, index);
                    *item = self.value(mem::take(item))?;
                    self.path.truncate(length);
                }
                Ok(Value::List(items))
            }
            Value::Map(entries) => self.entries(entries).map(Value::Map),
            Value::Sensitive(inner) => Ok(self.value(*inner)?.marked(true)),
            Value::Call(call) => {
                // `self.path` is the location that errors report. Restore it after evaluating the
                // arguments, so that errors point to the call itself. A location inside the
                // compiled arguments would not match the user's source.
                let length = self.path.len();
                let arguments = self.value(call.arguments)?;
                self.path.truncate(length);
                let value = self.call(call.function, arguments)?;
                self.charge_result(&value)?;
                Ok(value)
            }
            known => Ok(known),
        }
    }

    /// Adds the size of a function's result to the running total, and fails if a limit is exceeded.
    /// Without the limit, a short template could exhaust memory by referencing a large attribute
    /// thousands of times.
    fn charge_result(&mut self, value: &Value) -> Result<(), EvaluateError> {
        function::check_depth(value, &self.limits).map_err(|message| EvaluateError::Value {
            path: self.path.clone(),
            message,
        })?;
        let weight = value.weight();
        self.gathered_bytes += weight;
        function::charge_result(weight, self.gathered_bytes)?;
        let limit = self.limits.gathered_bytes;
        if self.gathered_bytes <= limit {
            return Ok(());
        }
        Err(EvaluateError::Value {
            path: self.path.clone(),
            message: format!("function results exceed the total size limit of {limit} bytes"),
        })
    }

    fn call(&self, callee: Callee, arguments: Value) -> Result<Value, EvaluateError> {
        let function = Function::from_body_name(callee.name)
            .ok_or_else(|| EvaluateError::Body(format!("{} is not a HOT function", callee.name)))?;
        if arguments.has_unknown() {
            return Ok(Value::Unknown);
        }
        if let Some(output) = function::awaited_output(function, &arguments) {
            return self.unknown(EvaluateError::NotKnown(output));
        }
        match function {
            Function::StackId => match self.lookup.stack_id() {
                Some(id) => Ok(Value::Text(stack_id::evaluate(&arguments, id))),
                None => self.unknown(EvaluateError::StackIdNotKnown),
            },
            Function::GetResource => match &arguments {
                Value::Text(resource) => {
                    self.known(self.lookup.reference_id(resource), resource, None)
                }
                _ => Err(EvaluateError::Body(
                    "internal error: a get_resource call is missing its resource name argument"
                        .to_owned(),
                )),
            },
            Function::GetAttr => match &arguments {
                Value::List(parts) => self.attribute(parts),
                _ => Err(EvaluateError::Body(
                    "internal error: a get_attr call is missing its attribute name argument"
                        .to_owned(),
                )),
            },
            _ => function::apply(function, arguments, &self.limits).map_err(|message| {
                EvaluateError::Function {
                    path: self.path.clone(),
                    function: function.name(),
                    message,
                }
            }),
        }
    }

    fn attribute(&self, parts: &[Value]) -> Result<Value, EvaluateError> {
        let [Value::Text(resource), Value::Text(attribute), path @ ..] = parts else {
            return Err(EvaluateError::Body(
                "internal error: a get_attr call is missing its attribute name argument".to_owned(),
            ));
        };
        let whole = self.known(
            self.lookup.attribute(resource, attribute),
            resource,
            Some(attribute),
        )?;
        Ok(if path.is_empty() || whole == Value::Unknown {
            whole
        } else {
            function::select(&whole, path)
        })
    }

    fn known(
        &self,
        known: Option<KnownValue>,
        resource: &str,
        attribute: Option<&str>,
    ) -> Result<Value, EvaluateError> {
        match known {
            Some(known) => {
                budget::spend_bytes(json_weight(&known.value))?;
                Ok(Value::from_owned_json(known.value).marked(known.sensitive))
            }
            None => {
                let attribute = attribute.map(str::to_owned);
                self.unknown(EvaluateError::NotKnown(Reference {
                    resource: resource.to_owned(),
                    attribute,
                }))
            }
        }
    }

    fn unknown(&self, error: EvaluateError) -> Result<Value, EvaluateError> {
        if self.partial {
            Ok(Value::Unknown)
        } else {
            Err(error)
        }
    }
}

#[derive(Default)]
struct PointerCollector {
    unknown: Vec<String>,
    sensitive: Vec<String>,
}

impl PointerCollector {
    fn in_entries(entries: &Entries) -> Self {
        let mut found = Self::default();
        found.visit_entries(entries, &mut String::new(), false);
        found
    }

    fn visit_entries(&mut self, entries: &Entries, path: &mut String, masked: bool) {
        for (key, value) in entries {
            let length = path.len();
            push_pointer(path, key);
            self.visit(value, path, masked);
            path.truncate(length);
        }
    }

    /// Records the unknown and sensitive parts of `value`. `masked` is true if an enclosing value
    /// is already recorded as sensitive.
    fn visit(&mut self, value: &Value, path: &mut String, masked: bool) {
        match value {
            Value::Unknown | Value::Call(_) => self.unknown.push(path.clone()),
            Value::Sensitive(inner) => {
                if !masked {
                    self.sensitive.push(path.clone());
                }
                self.visit(inner, path, true);
            }
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    if item.is_plain_scalar() {
                        continue;
                    }
                    let length = path.len();
                    push_index(path, index);
                    self.visit(item, path, masked);
                    path.truncate(length);
                }
            }
            Value::Map(entries) => self.visit_entries(entries, path, masked),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    struct Attributes(Vec<(&'static str, &'static str, Json, bool)>);

    impl Lookup for Attributes {
        fn stack_id(&self) -> Option<String> {
            Some("7".to_owned())
        }

        fn reference_id(&self, resource: &str) -> Option<KnownValue> {
            self.attribute(resource, "")
        }

        fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
            let found = self
                .0
                .iter()
                .find(|(r, a, ..)| *r == resource && *a == attribute)?;
            Some(KnownValue {
                value: found.2.clone(),
                sensitive: found.3,
            })
        }
    }

    fn body(properties: &str) -> Vec<u8> {
        format!(r#"{{"properties":{properties},"type":"T","v":1}}"#).into_bytes()
    }

    #[test]
    fn resolves_references_and_evaluates_functions() {
        let lookup = Attributes(vec![
            ("web", "", json!("id-1"), false),
            ("web", "ips", json!(["a", {"b": "c"}]), false),
        ]);
        let body = body(
            r#"{"id":{"$call":["get_resource","web"]},"ip":{"$call":["get_attr",["web","ips",1,"b"]]},
            "none":{"$call":["get_attr",["web","ips",9]]},"stack":{"$call":["stack_id",null]},
            "url":{"$call":["list_join",["/",["http:",{"$call":["get_attr",["web","ips","0"]]}]]]}}"#,
        );
        let evaluated = evaluate(&body, &lookup).unwrap();
        let expected =
            json!({"id": "id-1", "ip": "c", "none": null, "stack": "7", "url": "http:/a"});
        assert_eq!(Json::Object(evaluated.properties), expected);
        assert!(evaluated.sensitive.is_empty());
    }

    #[test]
    fn value_derived_from_a_secret_is_sensitive() {
        let lookup = Attributes(vec![("r", "value", json!("s3"), true)]);
        let body = body(
            r#"{"a":{"$call":["list_join",["",[{"$call":["get_attr",["r","value"]]}]]]},"b":{"c/d":[{"$sensitive":1},2]}}"#,
        );
        let evaluated = evaluate(&body, &lookup).unwrap();
        assert_eq!(evaluated.sensitive, ["/a", "/b/c~1d/0"]);
        assert_eq!(evaluated.properties["a"], json!("s3"));
    }

    #[test]
    fn unknown_reference_fails_unless_evaluation_is_partial() {
        let lookup = Attributes(vec![]);
        let body = body(
            r#"{"a":1,"b":[{"$call":["list_join",["",[{"$call":["get_attr",["r","value"]]}]]]}]}"#,
        );
        let missing = Reference {
            resource: "r".to_owned(),
            attribute: Some("value".to_owned()),
        };
        assert_eq!(
            evaluate(&body, &lookup),
            Err(EvaluateError::NotKnown(missing))
        );
        let partial = evaluate_partial(&body, &lookup).unwrap();
        assert_eq!(partial.unknown, ["/b/0"]);
        assert_eq!(
            Json::Object(partial.properties),
            json!({"a": 1, "b": [null]})
        );
    }

    #[test]
    fn placeholder_omits_a_property_that_cannot_be_computed() {
        let lookup = Attributes(vec![("disabled", "port", Json::Null, false)]);
        let body = br#"{"properties":{"a":{"$call":["digest",["md5",
            {"$call":["get_attr",["disabled","port"]]}]]},"b":1},"type":"OS::Heat::None","v":1}"#;
        let evaluated = evaluate(body, &lookup).unwrap();
        assert_eq!(Json::Object(evaluated.properties), json!({"b": 1}));
        let planned = evaluate_partial(body, &lookup).unwrap();
        assert_eq!(Json::Object(planned.properties), json!({"b": 1}));
    }

    #[test]
    fn function_error_includes_its_path() {
        let lookup = Attributes(vec![("r", "value", json!(5), false)]);
        let body = body(
            r#"{"a":{"b":{"$call":["list_join",["",[{"$call":["get_attr",["r","value"]]}]]]}}}"#,
        );
        let error = evaluate(&body, &lookup).unwrap_err();
        assert_eq!(
            error.to_string(),
            "/a/b: list_join: list items must be strings, maps or lists, not a number; quote the \
             item or convert it to a string with str_replace"
        );
        let whole =
            br#"{"v":1,"value":{"$call":["digest",["md5",{"$call":["get_attr",["r","value"]]}]]}}"#;
        let error = evaluate_output(whole, &lookup).unwrap_err();
        assert!(error.to_string().starts_with("digest: "), "{error}");
    }
}
