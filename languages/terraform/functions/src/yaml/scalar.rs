//! Decides the type of a YAML scalar. The rules mix YAML 1.1 (`yes`, dates) and 1.2 (`0o17`).

use anneal_tf_value::{Number, Type, Value, convert};
use libyaml_safer::ScalarStyle;

use crate::bytes::from_base64;
use crate::error::{Error, Result};
use crate::output::quote;
use crate::timestamp::{Syntax, Timestamp};

const TAGS: [&str; 7] = ["str", "binary", "null", "bool", "int", "float", "timestamp"];

/// Returns the short name of a standard YAML tag, such as `int` for `tag:yaml.org,2002:int`. Fails
/// unless the name is in `allowed`.
pub(super) fn core_tag<'a>(tag: Option<&'a str>, allowed: &[&str]) -> Result<Option<&'a str>> {
    let name = |tag: &'a str| {
        let name = tag
            .strip_prefix("tag:yaml.org,2002:")
            .filter(|name| allowed.contains(name));
        name.ok_or_else(|| Error::new(format!("the tag {} is not supported here", quote(tag))))
    };
    tag.map(name).transpose()
}

pub(super) fn resolve(text: &str, style: ScalarStyle, tag: Option<&str>) -> Result<Value> {
    let tag = core_tag(tag, &TAGS)?;
    let quoted = matches!(style, ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted);
    match tag {
        Some("binary") => from_base64(text).map(|_| text.into()),
        Some("str") => Ok(text.into()),
        _ if quoted => Ok(text.into()),
        Some("null") => Ok(Value::null(Type::Dynamic)),
        None => match implied(text, true)? {
            Some(value) if style == ScalarStyle::Plain => Ok(value),
            // Like OpenTofu, infer a type even for a block scalar, then convert the value back to a
            // string.
            Some(value) => Ok(convert(&value, &Type::String)?),
            None => Ok(text.into()),
        },
        Some(tag) => {
            let text = match tag {
                "int" | "float" => text.replace('_', ""),
                _ => text.into(),
            };
            implied(&text, tag == "timestamp")?
                .ok_or_else(|| Error::new(format!("the scalar is not a valid !!{tag}")))
        }
    }
}

/// Interprets an unquoted YAML scalar as a null, boolean, number or, with `allow_timestamp`, a
/// timestamp. Returns `None` if `text` is an ordinary string.
fn implied(text: &str, allow_timestamp: bool) -> Result<Option<Value>> {
    let number = match text {
        "" | "~" | "null" | "Null" | "NULL" => return Ok(Some(Value::null(Type::Dynamic))),
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            return Ok(Some(true.into()));
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            return Ok(Some(false.into()));
        }
        ".nan" | ".NaN" | ".NAN" => return Err(Error::new("NaN is not a valid number")),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Some(Number::infinity(false)),
        "-.inf" | "-.Inf" | "-.INF" => Some(Number::infinity(true)),
        _ => number(text)?,
    };
    let timestamp = || Timestamp::parse(text, Syntax::Yaml).filter(|_| allow_timestamp);
    Ok(number
        .map(Value::number)
        .or_else(|| Some(timestamp()?.to_string().into())))
}

fn number(text: &str) -> Result<Option<Number>> {
    let out_of_range = || Error::new("a number is out of range");
    let all_digits = |text: &str, radix| text.chars().all(|c| c.is_digit(radix));
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text
            .strip_prefix(prefix)
            .filter(|digits| !digits.is_empty() && all_digits(digits, radix))
        {
            return Ok(Some(
                u64::from_str_radix(digits, radix)
                    .map_err(|_| out_of_range())?
                    .into(),
            ));
        }
    }
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_decimal = whole.len() + fraction.len() > 0
        && !exponent.is_empty()
        && [whole, fraction, exponent]
            .iter()
            .all(|part| all_digits(part, 10));
    if is_decimal {
        Number::parse(text).map(Some).ok_or_else(out_of_range)
    } else {
        Ok(None)
    }
}
