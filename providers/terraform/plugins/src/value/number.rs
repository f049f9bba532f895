//! Converts numbers to and from the decimal text that providers and stored states use.

use std::cmp::Ordering;

use anneal_tf_value::Number;

/// Maximum number of digits. Without a limit, expanding `1e999999999` would exhaust memory.
const DIGITS_MAX: i64 = 2000;

/// Parses a decimal number with an optional exponent.
pub(super) fn parse(text: &str) -> Option<Number> {
    match text.parse::<i64>() {
        Ok(whole) => Some(whole.into()),
        Err(_) => Number::parse(&canonical(text)?),
    }
}

/// Returns the shortest decimal form without an exponent. Zero has no sign.
pub(crate) fn number_text(number: &Number) -> String {
    (number.to_i64()).map_or_else(|| number.to_string(), |whole| whole.to_string())
}

/// Returns the shortest decimal form of a number without an exponent, or `None` if `text` is
/// invalid or too long.
fn canonical(text: &str) -> Option<String> {
    let (negative, text) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    let (mantissa, exponent) = match text.find(['e', 'E']) {
        Some(at) => (&text[..at], text[at + 1..].parse::<i64>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_start_matches('0');
    let zeros = i64::try_from(digits.len() - significant.len()).ok()?;
    let significant = significant.trim_end_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let point = i64::try_from(whole.len())
        .ok()?
        .checked_add(exponent)?
        .checked_sub(zeros)?;
    let text = with_point(significant, point)?;
    Some(if negative { format!("-{text}") } else { text })
}

/// Inserts the decimal point after the first `point` digits, padding with zeros if `point` lies
/// outside `digits`.
fn with_point(digits: &str, point: i64) -> Option<String> {
    let length = i64::try_from(digits.len()).ok()?;
    if point.unsigned_abs().max(length.unsigned_abs()) > DIGITS_MAX.unsigned_abs() {
        return None;
    }
    let zeros = |count: i64| "0".repeat(usize::try_from(count).unwrap_or(0));
    Some(if point <= 0 {
        format!("0.{}{digits}", zeros(-point))
    } else if point >= length {
        format!("{digits}{}", zeros(point - length))
    } else {
        let (whole, fraction) = digits.split_at(usize::try_from(point).ok()?);
        format!("{whole}.{fraction}")
    })
}

/// Compares numbers by value.
///
/// The same decimal, such as 0.1, can be held at two binary precisions and then differ slightly.
/// Such numbers count as equal, because only the decimal text is sent and stored.
pub(super) fn compare(one: &Number, other: &Number) -> Ordering {
    let order = one.cmp(other);
    let may_be_rounded = || one.to_i64().is_none() && one.to_f64() == other.to_f64();
    if order.is_ne() && may_be_rounded() && number_text(one) == number_text(other) {
        Ordering::Equal
    } else {
        order
    }
}

/// Returns the shortest decimal string that round-trips to `float`, so that 0.1 becomes `0.1`.
/// Returns `None` if `float` is not finite.
pub(super) fn from_float(float: f64) -> Option<String> {
    float
        .is_finite()
        .then(|| canonical(&float.to_string()))
        .flatten()
}

/// Converts a fractional number to `f64` if the conversion is exact.
pub(super) fn exact_float(canonical: &str) -> Option<f64> {
    let (_, fraction) = canonical.split_once('.')?;
    let float: f64 = canonical.parse().ok()?;
    // The conversion is exact if the float prints as the original text without rounding. Printing
    // with `places` decimals involves no rounding exactly when `float * 2^places` is an integer.
    let places = fraction.len();
    let shifted = float * 2_f64.powi(i32::try_from(places).ok()?);
    (shifted.fract() == 0.0 && format!("{float:.places$}") == canonical).then_some(float)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_numbers_have_same_canonical_form() {
        for (written, text) in [
            ("1", "1"),
            ("1.0", "1"),
            ("+1.50", "1.5"),
            ("-0.0", "0"),
            ("007", "7"),
            ("1e3", "1000"),
            ("12.5E-3", "0.0125"),
            ("0.1", "0.1"),
            ("100", "100"),
            ("1.25e1", "12.5"),
            (".5", "0.5"),
            ("-1E+2", "-100"),
            ("0.00120", "0.0012"),
            (
                "123456789012345678901234567890.5",
                "123456789012345678901234567890.5",
            ),
        ] {
            let parsed = parse(written).map(|number| number_text(&number));
            assert_eq!(parsed.as_deref(), Some(text), "{written}");
        }
    }

    #[test]
    fn invalid_or_oversized_numbers_are_rejected() {
        for wrong in [
            "",
            "-",
            ".",
            "e1",
            "1e",
            "1e1.5",
            "0x10",
            "1_000",
            "inf",
            "NaN",
            " 1",
            "1e999999999",
            "1e-999999999",
            "1e9223372036854775807",
            "--1",
            "1.2.3",
            "٣",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn numbers_are_ordered_by_value() {
        let ordered = [
            "-10", "-9.5", "-9", "0", "0.05", "0.5", "0.55", "2", "10", "10.1",
        ]
        .map(|text| parse(text).expect("a number"));
        for pair in ordered.windows(2) {
            assert_eq!(compare(&pair[0], &pair[1]), Ordering::Less, "{pair:?}");
            assert_eq!(compare(&pair[1], &pair[0]), Ordering::Greater, "{pair:?}");
        }
    }

    #[test]
    fn exact_float_accepts_only_binary_fractions() {
        assert_eq!(exact_float("0.5"), Some(0.5));
        assert_eq!(exact_float("-2.75"), Some(-2.75));
        assert_eq!(exact_float("0.1"), None);
        assert_eq!(
            exact_float("0.3333333333333333148296162562473909929394721984863281250001"),
            None
        );
        assert_eq!(from_float(0.1).as_deref(), Some("0.1"));
        assert_eq!(from_float(1e20).as_deref(), Some("100000000000000000000"));
        assert_eq!(from_float(f64::INFINITY), None);
    }
}
