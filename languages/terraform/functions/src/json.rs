//! `jsonencode` and `jsondecode`.

use anneal_budget as budget;
use anneal_tf_value::{Type, Value, json};

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output;

pub(crate) fn functions() -> Vec<Function> {
    let value = Param::any("val")
        .allow_null()
        .allow_unknown()
        .allow_dynamic();
    vec![
        Function::new("jsonencode", [value], Type::String, encode),
        Function::generic("jsondecode", [Param::string("str")], decoded_type, decode).nullable(),
    ]
}

fn encode(call: &Call<'_>) -> Result<Value> {
    let value = &call.args[0];
    if value.is_wholly_known() {
        budget::spend(value.size())?;
        return output::string(json::encode(value)?);
    }
    let prefix = match value.ty() {
        _ if !value.is_definitely_not_null() => "",
        Type::String => "\"",
        ty if ty.is_mapping() => "{",
        ty if ty.is_sequence() => "[",
        _ => "",
    };
    Ok(call.unknown().refine(|known| known.prefix = prefix.into()))
}

/// Predicts the return type of `jsondecode` for an unknown string whose first characters are known.
/// For example, a leading `"` means that the result is a string.
fn decoded_type(args: &[Value]) -> Result<Type> {
    let prefix = args[0]
        .refinement()
        .map_or("", |known| known.prefix.trim_start());
    match prefix.chars().next() {
        None | Some('{' | '[' | 'n') => Ok(Type::Dynamic),
        Some('"') => Ok(Type::String),
        Some('t' | 'f') => Ok(Type::Bool),
        Some('-' | '.' | '0'..='9') => Ok(Type::Number),
        Some(_) => Err(Error::argument(
            0,
            "the known start of the string is not valid JSON",
        )),
    }
}

fn decode(call: &Call<'_>) -> Result<Value> {
    let text = call.string(0)?;
    budget::probe_values_in(text)?;
    output::charge_parsing(text.len())?;
    let value = json::decode(text).map_err(|error| Error::from(error).at(0))?;
    output::charge_values(value.size())?;
    Ok(value)
}
