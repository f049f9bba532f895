//! Restores the Terraform type of a JSON value whose schema allows any type. JSON alone is
//! ambiguous: for example, an array could be a list, a set or a tuple.

use anneal_provider_core::{PropertyPath, Step};
use anneal_tf_value::json::decode_type;
use serde_json::Value as Json;

use super::ConfigBuilder;
use crate::value::{Type, Value, ValueExt as _, null};

impl ConfigBuilder<'_> {
    /// Returns the Terraform type of the property value at `path`. JSON cannot express such types,
    /// so a Terraform configuration records them next to the properties. Returns the dynamic type
    /// if no type is recorded.
    pub(super) fn recorded_type(&self, path: &PropertyPath) -> Type {
        let recorded = self.types.zip(path.top());
        let recorded = recorded.and_then(|(types, name)| decode_type(types.get(name)?).ok());
        let mut of = recorded.as_ref().unwrap_or(&Type::Dynamic);
        for step in path.0.iter().skip(1) {
            of = child_type(of, step);
        }
        of.clone()
    }

    /// Converts the value of an attribute whose schema allows any type. `recorded` is the type that
    /// the value had in the Terraform configuration.
    ///
    /// Part of the value may not fit that type, for example if `ignore_changes` has kept older
    /// data. The type of that part is inferred from the JSON.
    pub(super) fn convert_dynamic(
        &self,
        path: &PropertyPath,
        json: &Json,
        recorded: &Type,
    ) -> Value {
        let child = |step: Step, json| {
            let of = child_type(recorded, &step);
            let mut path = path.clone();
            path.0.push(step);
            self.convert_dynamic(&path, json, of)
        };
        match (json, recorded) {
            _ if self.is_unknown(path) => Value::dynamic(),
            (Json::Null, _) => Value::null(recorded.clone()),
            // Numbers that a JSON parser would round are passed as strings. The recorded type shows
            // that this string is such a number, so convert it back.
            (Json::String(text), Type::Number) => {
                Value::decimal(text).unwrap_or_else(|| Value::string(text))
            }
            (Json::Array(items), _) => {
                let items = items.iter().enumerate();
                let items = items.map(|(at, json)| child(Step::Index(at), json));
                sequence(recorded, items.collect())
            }
            (Json::Object(values), _) => {
                let values = values.iter();
                let values =
                    values.map(|(key, json)| (&**key, child(Step::Name(key.clone()), json)));
                mapping(recorded, values.collect())
            }
            (scalar, _) => Value::from_json(scalar).unwrap_or_else(|_| null().clone()),
        }
    }
}

fn child_type<'t>(of: &'t Type, step: &Step) -> &'t Type {
    let child = match (of, step) {
        (Type::Object(attributes), Step::Name(name)) => attributes.get(name.as_str()),
        (Type::Tuple(types), Step::Index(at)) => types.get(*at),
        _ => of.element(),
    };
    child.unwrap_or(&Type::Dynamic)
}

fn sequence(recorded: &Type, items: Vec<Value>) -> Value {
    let fit = |of: &Type| items.iter().all(|item| item.ty() == of);
    match recorded {
        Type::List(of) if fit(of) => Value::list(Type::clone(of), items),
        Type::Set(of) if fit(of) => Value::set(Type::clone(of), items),
        _ => Value::tuple(items),
    }
}

fn mapping(recorded: &Type, entries: Vec<(&str, Value)>) -> Value {
    match recorded {
        Type::Map(of) if entries.iter().all(|(_, value)| value.ty() == &**of) => {
            Value::map(Type::clone(of), entries)
        }
        _ => Value::object(entries),
    }
}
