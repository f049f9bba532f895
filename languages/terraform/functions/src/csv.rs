//! `csvdecode`, for RFC 4180 with a header line.

use std::collections::BTreeSet;

use anneal_tf_value::{Name, Type, Value, to_nfc};

use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output::{self, quote};

pub(crate) fn functions() -> Vec<Function> {
    vec![Function::new(
        "csvdecode",
        [Param::string("str")],
        Type::Dynamic,
        |call| decode(call.string(0)?).map_err(|error| error.at(0)),
    )]
}

fn decode(text: &str) -> Result<Value> {
    output::charge_parsing(text.len())?;
    output::charge_values(text.matches([',', '\n']).count())?;
    let text = text
        .strip_suffix('\r')
        .unwrap_or(text)
        .replace("\r\n", "\n");
    let mut rest = text.as_str();
    let located = |rest: &str, reason: &str| {
        let line = 1 + text[..text.len() - rest.len()].matches('\n').count();
        Error::new(format!("invalid CSV on line {line}: {reason}"))
    };
    let header = record(&mut rest).map_err(|reason| located(rest, reason))?;
    let header = header.ok_or_else(|| Error::new("the header line is missing"))?;
    let names: Vec<Name> = header
        .iter()
        .map(|name| Name::from(&*to_nfc(name)))
        .collect();
    let mut seen = BTreeSet::new();
    if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
        return Err(Error::new(format!(
            "the header repeats the column {}",
            quote(name)
        )));
    }
    let ty = Type::object(names.iter().map(|name| (name.clone(), Type::String)));
    let mut rows = Vec::new();
    while let Some(fields) = record(&mut rest).map_err(|reason| located(rest, reason))? {
        if fields.len() != names.len() {
            let reason = format!(
                "expected {} fields, but found {}",
                names.len(),
                fields.len()
            );
            return Err(located(rest, &reason));
        }
        let fields = fields.into_iter().map(Value::string);
        rows.push(Value::object_like(&ty, names.iter().cloned().zip(fields)));
    }
    Ok(Value::list(ty, rows))
}

/// Consumes blank lines and the next record, up to its line break.
fn record(rest: &mut &str) -> std::result::Result<Option<Vec<String>>, &'static str> {
    *rest = rest.trim_start_matches('\n');
    if rest.is_empty() {
        return Ok(None);
    }
    let mut fields = vec![field(rest)?];
    while let Some(after) = rest.strip_prefix(',') {
        *rest = after;
        fields.push(field(rest)?);
    }
    if rest.is_empty() || rest.starts_with('\n') {
        Ok(Some(fields))
    } else {
        Err("a field with a quote must be quoted as a whole, with inner quotes doubled")
    }
}

fn field(rest: &mut &str) -> std::result::Result<String, &'static str> {
    if !rest.starts_with('"') {
        let (text, after) = rest.split_at(rest.find([',', '\n', '"']).unwrap_or(rest.len()));
        *rest = after;
        return Ok(text.into());
    }
    let mut parts = Vec::new();
    while let Some(quoted) = rest.strip_prefix('"') {
        let (part, after) = quoted.split_once('"').ok_or("a closing quote is missing")?;
        parts.push(part);
        *rest = after;
    }
    Ok(parts.join("\""))
}
