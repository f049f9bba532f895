//! Converts JSON values to property types, with the same leniency as Heat.
//!
//! This module does not depend on schemas or properties.

use serde_json::{Number, Value};

/// Returns the value as a string. Numbers and booleans are converted.
pub fn as_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// Returns the value as a finite number. Numeric strings are parsed.
pub fn as_number(value: &Value) -> Option<f64> {
    let number = match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    number.filter(|number| number.is_finite())
}

/// Returns the value as an integer. Numeric strings are parsed.
pub fn as_integer(value: &Value) -> Option<i64> {
    match value {
        Value::Number(number) => number.as_i64().or_else(|| integral_value(number)),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    }
}

/// Converts a float without a fractional part, such as `3.0`, to an integer.
fn integral_value(number: &Number) -> Option<i64> {
    let float = number.as_f64().filter(|float| float.fract() == 0.0)?;
    format!("{float:.0}").parse().ok()
}

/// Returns the value as a boolean. Also accepts 0, 1 and Heat's case-insensitive keywords, such as
/// `yes` and `off`.
pub fn as_boolean(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(flag) => Some(*flag),
        Value::Number(number) => match number.as_i64() {
            Some(0) => Some(false),
            Some(1) => Some(true),
            _ => None,
        },
        Value::String(text) => match text.to_ascii_lowercase().as_str() {
            "t" | "true" | "on" | "y" | "yes" | "1" => Some(true),
            "f" | "false" | "off" | "n" | "no" | "0" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

/// The largest valid mode: all permission bits, plus the sticky, setgid and setuid bits.
const MODE_MAX: u32 = 0o7777;

/// Parses an octal file mode. `0644`, `"644"` and `0o644` are equivalent. The digits of a JSON
/// number are also read as octal.
///
/// A YAML parser may already have converted `0644` to decimal 420, which would be misread as
/// `r---w----`. To catch such implausible modes, a number is rejected if the group or other users
/// would get a permission that the owner lacks.
pub fn as_mode(value: &Value) -> Option<u32> {
    let text = as_text(value)?;
    let digits = text.strip_prefix("0o").unwrap_or(&text);
    let digits_only = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let mode = if digits_only {
        u32::from_str_radix(digits, 8).ok()?
    } else {
        return None;
    };
    let owner = (mode >> 6) & 0o7;
    let exceeds_owner = ((mode >> 3) | mode) & 0o7 & !owner != 0;
    (mode <= MODE_MAX && !(value.is_number() && exceeds_owner)).then_some(mode)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mode_is_parsed_as_octal() {
        for written in [json!("0644"), json!("644"), json!("0o644"), json!(644)] {
            assert_eq!(as_mode(&written), Some(0o644), "{written}");
        }
        for wrong in [
            json!("rw-r--r--"),
            json!("9"),
            json!(77777),
            json!(-1),
            json!(""),
            json!([]),
            json!(6.5),
        ] {
            assert_eq!(as_mode(&wrong), None, "{wrong}");
        }
    }

    #[test]
    fn heat_boolean_keywords_are_accepted() {
        assert_eq!(as_boolean(&json!("Yes")), Some(true));
        assert_eq!(as_boolean(&json!("off")), Some(false));
        assert_eq!(as_boolean(&json!("maybe")), None);
    }

    #[test]
    fn numbers_parse_from_strings_and_must_be_finite() {
        assert_eq!(as_number(&json!(" 1.5 ")), Some(1.5));
        assert_eq!(as_number(&json!("inf")), None);
        assert_eq!(as_integer(&json!(3.0)), Some(3));
        assert_eq!(as_integer(&json!(3.5)), None);
    }
}
