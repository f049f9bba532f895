//! Writes values as JSON text.

use anneal_budget as budget;

use super::types::encode_type;
use crate::error::Error;
use crate::path::Step;
use crate::types::Type;
use crate::value::{Data, Value};

/// Encodes a value exactly as `jsonencode` does. Ignores marks, and fails for unknown parts and
/// infinities.
pub fn encode(value: &Value) -> Result<String, Error> {
    encode_typed(value, value.ty())
}

/// Encodes a value that conforms to `ty` as in state files: like [`encode`], but wherever `ty` is
/// dynamic, the part is written as `{"value":…,"type":…}`.
pub fn encode_typed(value: &Value, ty: &Type) -> Result<String, Error> {
    budget::spend(value.size())?;
    let mut out = String::new();
    write(&mut out, value, ty)?;
    Ok(out)
}

fn write(out: &mut String, value: &Value, ty: &Type) -> Result<(), Error> {
    match value.data() {
        Data::Unknown(_) => return Err(Error::new("an unknown value cannot be written as JSON")),
        _ if ty.is_dynamic() && !value.ty().is_dynamic() => {
            out.push_str("{\"value\":");
            write(out, value, value.ty())?;
            out.push_str(&format!(",\"type\":{}}}", encode_type(value.ty())));
        }
        Data::Null => out.push_str("null"),
        Data::Bool(flag) => out.push_str(if *flag { "true" } else { "false" }),
        Data::Number(number) if number.is_infinite() => {
            return Err(Error::new("infinity cannot be written as JSON"));
        }
        Data::Number(number) => {
            budget::spend(0)?;
            out.push_str(&number.to_string());
        }
        Data::String(text) => write_string(out, text),
        _ => write_children(out, value, ty)?,
    }
    Ok(())
}

fn write_children(out: &mut String, value: &Value, ty: &Type) -> Result<(), Error> {
    let is_mapping = value.ty().is_mapping();
    out.push(if is_mapping { '{' } else { '[' });
    for (position, (step, child)) in value.steps().enumerate() {
        if position > 0 {
            out.push(',');
        }
        let member = match &step {
            Step::Index(index) => ty.tuple_elements().and_then(|types| types.get(*index)),
            Step::Attribute(name) | Step::Key(name) => {
                write_string(out, name);
                out.push(':');
                ty.attributes().and_then(|types| types.get(name))
            }
        };
        let child_type = member.or(ty.element()).unwrap_or(child.ty());
        write(out, child, child_type)?;
    }
    out.push(if is_mapping { '}' } else { ']' });
    Ok(())
}

/// Appends `text` as a JSON string. Like `jsonencode`, escapes the characters that are special in
/// HTML and JavaScript.
pub fn write_string(out: &mut String, text: &str) {
    out.push('"');
    let mut written = 0;
    for (at, character) in text.char_indices() {
        let escape = match character {
            '"' => "\\\"",
            '\\' => "\\\\",
            '\n' => "\\n",
            '\r' => "\\r",
            '\t' => "\\t",
            '\x08' => "\\b",
            '\x0c' => "\\f",
            ..='\x1f' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                &format!("\\u{:04x}", u32::from(character))
            }
            _ => continue,
        };
        out.push_str(&text[written..at]);
        out.push_str(escape);
        written = at + character.len_utf8();
    }
    out.push_str(&text[written..]);
    out.push('"');
}
