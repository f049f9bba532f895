//! Converts typed values, types and constraints to and from `Plain`, the untyped JSON-like data in
//! which resource and output bodies are stored.

use anneal_definition::value::Value as Plain;
use anneal_tf_value::json::{decode_type, encode_type};
use anneal_tf_value::{
    AttributeConstraint, Constraint, Data, Marks, Number, Step, Type, Value, convert,
};

pub(crate) fn text(text: &str) -> Plain {
    Plain::Text(text.to_owned())
}

pub(crate) fn integer(number: usize) -> Plain {
    Plain::Number(number.into())
}

pub(crate) fn as_integer(plain: &Plain) -> Option<usize> {
    match plain {
        Plain::Number(number) => number.as_u64()?.try_into().ok(),
        _ => None,
    }
}

/// Converts an HCL value to untyped, JSON-like data. A number that would lose precision in JSON is
/// encoded as a string.
pub(crate) fn to_plain(value: &Value) -> Plain {
    let plain = match value.data() {
        Data::Null => Plain::Null,
        Data::Unknown(_) => Plain::Unknown,
        Data::Bool(flag) => Plain::Bool(*flag),
        Data::Number(number) => {
            let digits = number.to_string();
            let parsed = digits.parse::<serde_json::Number>().ok();
            let is_exact = |json: &serde_json::Number| {
                Number::parse(&json.to_string()).is_some_and(|read| read.to_string() == digits)
            };
            parsed
                .filter(is_exact)
                .map_or(Plain::Text(digits), Plain::Number)
        }
        Data::String(string) => text(string),
        Data::List(items) | Data::Set(items) | Data::Tuple(items) => {
            Plain::List(items.iter().map(to_plain).collect())
        }
        Data::Map(entries) | Data::Object(entries) => {
            let entries = entries.iter();
            Plain::Map(
                entries
                    .map(|(key, value)| (key.to_string(), to_plain(value)))
                    .collect(),
            )
        }
    };
    plain.marked(value.marks().sensitive)
}

/// Converts a value to JSON as a stack stores it. A number that `serde_json` would round becomes a
/// string, which a conversion to the value's type restores.
pub fn stored_json(value: &Value) -> serde_json::Value {
    to_plain(value).to_json()
}

/// Reverses [`to_plain`]. Where `ty` is dynamic, lists become tuples and maps become objects.
/// Missing attributes are null.
pub(crate) fn from_plain(plain: &Plain, ty: &Type) -> Option<Value> {
    let member = |known: Option<&Type>| known.or(ty.element()).cloned().unwrap_or(Type::Dynamic);
    let value = match plain {
        Plain::Sensitive(inner) => {
            return Some(from_plain(inner, ty)?.with_marks(Marks::SENSITIVE));
        }
        Plain::Null => return Some(Value::null(ty.clone())),
        Plain::Unknown | Plain::Call(_) => return None,
        Plain::Bool(flag) => Value::bool(*flag),
        Plain::Number(number) => Value::number(Number::parse(&number.to_string())?),
        Plain::Text(text) => Value::string(text),
        Plain::List(items) => {
            let types = ty.tuple_elements().unwrap_or_default();
            let items = items.iter().enumerate();
            let items = items.map(|(at, item)| from_plain(item, &member(types.get(at))));
            Value::tuple(items.collect::<Option<Vec<_>>>()?)
        }
        Plain::Map(entries) => {
            let typed = |name: &str, ty: &Type| {
                let value = from_plain(entries.get(name).unwrap_or(&Plain::Null), ty)?;
                Some((name.to_owned(), value))
            };
            let entries: Option<Vec<_>> = match ty.attributes() {
                Some(types) => types.iter().map(|(name, ty)| typed(name, ty)).collect(),
                None => entries
                    .keys()
                    .map(|key| typed(key, &member(None)))
                    .collect(),
            };
            Value::object(entries?)
        }
    };
    if value.ty() == ty {
        Some(value)
    } else {
        convert(&value, ty).ok()
    }
}

pub(crate) fn type_to_plain(ty: &Type) -> Plain {
    Plain::from_json(&encode_type(ty))
}

pub(crate) fn type_from_plain(plain: &Plain) -> Option<Type> {
    decode_type(&plain.to_json()).ok()
}

/// Encodes a value as `[TYPE, DATA]`. If the value contains a secret, `TYPE` is marked sensitive
/// too, because an object's type reveals its keys.
pub(crate) fn typed_to_plain(value: &Value) -> Plain {
    let ty = type_to_plain(value.ty()).marked(value.contains_marks());
    Plain::List(vec![ty, to_plain(value)])
}

pub(crate) fn typed_from_plain(plain: &Plain) -> Option<Value> {
    let [ty, data] = as_list(plain)? else {
        return None;
    };
    from_plain(data, &type_from_plain(ty)?)
}

pub(crate) fn as_list(plain: &Plain) -> Option<&[Plain]> {
    match plain {
        Plain::List(items) => Some(items),
        _ => None,
    }
}

/// Encodes a type constraint for storage. The format is the same as for a type, except for object
/// attributes. A required attribute is `[CONSTRAINT]`. An optional attribute is `[CONSTRAINT,
/// DEFAULT]`, where `DEFAULT` is null if no default is given.
pub(crate) fn constraint_to_plain(constraint: &Constraint) -> Plain {
    let child = |step| constraint_to_plain(&constraint.child(&step));
    let (kind, members) = match constraint.ty() {
        Type::List(_) => ("list", child(Step::Index(0))),
        Type::Set(_) => ("set", child(Step::Index(0))),
        Type::Map(_) => ("map", child(Step::Index(0))),
        Type::Tuple(types) => {
            let elements = (0..types.len()).map(Step::Index).map(child);
            ("tuple", Plain::List(elements.collect()))
        }
        Type::Object(types) => {
            let attributes = types.keys().map(|name| {
                let mut parts = vec![child(Step::Attribute(name.clone()))];
                if constraint.is_optional(name) {
                    parts.push(
                        constraint
                            .default_of(name)
                            .map_or(Plain::Null, typed_to_plain),
                    );
                }
                (name.to_string(), Plain::List(parts))
            });
            ("object", Plain::Map(attributes.collect()))
        }
        primitive => return type_to_plain(primitive),
    };
    Plain::List(vec![text(kind), members])
}

pub(crate) fn constraint_from_plain(plain: &Plain) -> Option<Constraint> {
    let Some([Plain::Text(kind), members]) = as_list(plain) else {
        return Some(type_from_plain(plain)?.into());
    };
    Some(match (kind.as_str(), members) {
        ("list", element) => Constraint::list(constraint_from_plain(element)?),
        ("set", element) => Constraint::set(constraint_from_plain(element)?),
        ("map", element) => Constraint::map(constraint_from_plain(element)?),
        ("tuple", Plain::List(elements)) => {
            let elements = elements.iter().map(constraint_from_plain);
            Constraint::tuple(elements.collect::<Option<Vec<_>>>()?)
        }
        ("object", Plain::Map(attributes)) => {
            let attributes = attributes.iter();
            let attributes = attributes.map(|(name, parts)| Some((&**name, attribute(parts)?)));
            Constraint::object(attributes.collect::<Option<Vec<_>>>()?)
        }
        _ => return None,
    })
}

fn attribute(parts: &Plain) -> Option<AttributeConstraint> {
    let (constraint, rest) = as_list(parts)?.split_first()?;
    let constraint = constraint_from_plain(constraint)?;
    let default = match rest.first() {
        None => return Some(AttributeConstraint::required(constraint)),
        Some(Plain::Null) => None,
        Some(default) => Some(typed_from_plain(default)?),
    };
    AttributeConstraint::optional(constraint, default).ok()
}
