//! JSON encodings of types and values.
//!
//! Values are encoded as text because `serde_json::Value` rounds numbers.

mod parse;
mod types;
mod write;

use crate::convert::{common_type, convert};
use crate::error::Error;
use crate::path::Step;
use crate::types::Type;
use crate::value::{Data, Value};
pub use parse::decode;
pub use types::{decode_type, encode_type};
pub use write::{encode, encode_typed, write_string};

/// Decodes the output of [`encode_typed`]. Missing attributes become null, and surplus attributes
/// are an error.
pub fn decode_typed(text: &str, ty: &Type) -> Result<Value, Error> {
    assign_type(&decode(text)?, ty)
}

/// Like [`decode_typed`], for a value that [`decode`] has returned.
pub fn assign_type(value: &Value, ty: &Type) -> Result<Value, Error> {
    let at = |step: Step, child, ty| assign_type(child, ty).map_err(|error| error.within(step));
    match (value.data(), ty) {
        (Data::Null, _) => Ok(Value::null(ty.clone())),
        (_, Type::Dynamic) => unwrap_dynamic(value),
        (Data::Tuple(items), Type::Tuple(types)) if items.len() == types.len() => {
            let items = value.steps().zip(types.iter());
            let items = items.map(|((step, item), ty)| at(step, item, ty));
            Ok(Value::tuple(items.collect::<Result<Vec<_>, _>>()?))
        }
        (Data::Object(entries), Type::Object(types)) => {
            if let Some(name) = entries.keys().find(|name| !types.contains_key(*name)) {
                return Err(Error::new(format!("unexpected attribute {name:?}")));
            }
            let attributes = types.iter().map(|(name, ty)| match entries.get(name) {
                Some(given) => at(Step::Attribute(name.clone()), given, ty),
                None => Ok(Value::null(ty.clone())),
            });
            let attributes = attributes.collect::<Result<Vec<_>, _>>()?;
            Ok(Value::object_like(
                ty,
                types.keys().cloned().zip(attributes),
            ))
        }
        (Data::Tuple(_), Type::List(element) | Type::Set(element))
        | (Data::Object(_), Type::Map(element)) => {
            let children = value.steps().map(|(step, child)| at(step, child, element));
            let children = children.collect::<Result<Vec<_>, _>>()?;
            let element = if element.has_dynamic() && !children.is_empty() {
                common_type(&children)
                    .ok_or_else(|| Error::new("the elements have different types"))?
            } else {
                (**element).clone()
            };
            Ok(match ty {
                Type::List(_) => Value::list(element, children),
                Type::Set(_) => Value::set(element, children),
                _ => Value::map(element, value.entries().keys().cloned().zip(children)),
            })
        }
        _ => convert(value, ty),
    }
}

fn unwrap_dynamic(wrapper: &Value) -> Result<Value, Error> {
    let (Some(value), Some(ty)) = (wrapper.get("value"), wrapper.get("type")) else {
        return Err(Error::new("expected an object with \"value\" and \"type\""));
    };
    if let Some(ty) = ty.as_str().and_then(types::named_type) {
        return assign_type(value, &ty);
    }
    let ty = serde_json::from_str(&encode(ty)?).map_err(|error| Error::new(error.to_string()))?;
    assign_type(value, &decode_type(&ty)?)
}
