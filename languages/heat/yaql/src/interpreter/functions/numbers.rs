//! YAQL binary operators and numeric functions. Integer arithmetic produces integers, so `7 / 2` is
//! 3.

use std::cmp::Ordering;

use super::{Call, Evaluator, Item, Shape, YaqlResult, type_error};

const TOO_LARGE: &str = "the number is too large";

/// Applies a binary operator to two evaluated operands. The evaluator handles `and`, `or` and `->`
/// itself, because their left operand determines whether or how the right operand is evaluated.
pub(crate) fn apply_operator(
    operator: &str,
    a: &Item,
    b: &Item,
    evaluator: &mut Evaluator<'_>,
) -> YaqlResult<Item> {
    let ordered = |predicate: fn(Ordering) -> bool| match a.compare(b) {
        Some(order) => Ok(Item::Bool(predicate(order))),
        None => Err(not_comparable(a, b)),
    };
    match operator {
        "=" => Ok(Item::Bool(evaluator.is_same(a, b)?)),
        "!=" => Ok(Item::Bool(!evaluator.is_same(a, b)?)),
        "<" => ordered(Ordering::is_lt),
        "<=" => ordered(Ordering::is_le),
        ">" => ordered(Ordering::is_gt),
        ">=" => ordered(Ordering::is_ge),
        "in" => super::collections::is_in(a, b, evaluator),
        "=~" => Ok(Item::Bool(super::text::regex_matches(a, b, evaluator)?)),
        "!~" => Ok(Item::Bool(!super::text::regex_matches(a, b, evaluator)?)),
        "+" => plus(a, b, evaluator),
        _ => arithmetic(operator, a, b, evaluator),
    }
}

fn not_comparable(a: &Item, b: &Item) -> super::YaqlError {
    format!(
        "cannot compare {} with {}",
        a.describe_type(),
        b.describe_type()
    )
    .into()
}

pub(super) fn greater(a: &Item, b: &Item) -> YaqlResult<bool> {
    a.compare(b)
        .map(Ordering::is_gt)
        .ok_or_else(|| not_comparable(a, b))
}

/// Implements `+`: adds numbers, concatenates strings and collections, and merges maps.
pub(super) fn plus(a: &Item, b: &Item, evaluator: &mut Evaluator<'_>) -> YaqlResult<Item> {
    match (a, b) {
        (Item::Text(a), Item::Text(b)) => evaluator.text(format!("{a}{b}")),
        (Item::Collection(a), Item::Collection(b)) => {
            let both = a.items.iter().chain(&b.items).cloned().collect();
            match (a.shape, b.shape) {
                (Shape::Set, Shape::Set) => super::collections::set_of(both, evaluator),
                (Shape::List, Shape::List) => evaluator.collection(Shape::List, both),
                _ => evaluator.collection(Shape::Sequence, both),
            }
        }
        (Item::Map(a), Item::Map(b)) => evaluator.map(a.pairs().chain(b.pairs())),
        _ => arithmetic("+", a, b, evaluator),
    }
}

fn arithmetic(
    operator: &str,
    a: &Item,
    b: &Item,
    evaluator: &mut Evaluator<'_>,
) -> YaqlResult<Item> {
    match (operator, a, b) {
        (_, Item::Int(a), Item::Int(b)) => {
            let result = match operator {
                "+" => a.checked_add(*b),
                "-" => a.checked_sub(*b),
                "*" => a.checked_mul(*b),
                _ if *b == 0 => return Err("division by zero".into()),
                "/" => a
                    .checked_sub(remainder(*a, *b))
                    .and_then(|integer| integer.checked_div(*b)),
                _ => Some(remainder(*a, *b)),
            };
            return result.map(Item::Int).ok_or_else(|| TOO_LARGE.into());
        }
        ("*", Item::Int(times), repeated) | ("*", repeated, Item::Int(times))
            if matches!(repeated, Item::Text(_) | Item::Collection(_)) =>
        {
            return repeat_value(repeated, *times, evaluator);
        }
        _ => {}
    }
    let (Some(x), Some(y)) = (a.as_float(), b.as_float()) else {
        let (a, b) = (a.describe_type(), b.describe_type());
        return Err(format!("cannot apply {operator} to {a} and {b}").into());
    };
    Ok(Item::Float(match operator {
        "+" => x + y,
        "-" => x - y,
        "*" => x * y,
        _ if y == 0.0 => return Err("division by zero".into()),
        "/" => x / y,
        _ => {
            let rest = x % y;
            if rest != 0.0 && (rest < 0.0) != (y < 0.0) {
                rest + y
            } else {
                rest
            }
        }
    }))
}

/// Returns the remainder of floored division, which has the sign of the divisor.
fn remainder(a: i128, b: i128) -> i128 {
    let rest = a.checked_rem(b).unwrap_or_default();
    if rest != 0 && (rest < 0) != (b < 0) {
        rest + b
    } else {
        rest
    }
}

fn repeat_value(repeated: &Item, times: i128, evaluator: &mut Evaluator<'_>) -> YaqlResult<Item> {
    let times = usize::try_from(times.max(0)).map_err(|_| TOO_LARGE)?;
    match repeated {
        Item::Text(text) => {
            evaluator.check_text(text.len().saturating_mul(times))?;
            evaluator.text(text.repeat(times))
        }
        Item::Collection(many) => {
            evaluator.spend(many.items.len().saturating_mul(times))?;
            let count = many.items.len() * times;
            evaluator.check_items(count)?;
            let items = many.items.iter().cycle().take(count).cloned();
            evaluator.collection(Shape::List, items.collect())
        }
        other => Err(type_error("expected a string or a list", other)),
    }
}

pub(super) fn int(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let value = call.value(0)?;
    let integer = match &value {
        Item::Null => Some(0),
        Item::Bool(flag) => Some(i128::from(*flag)),
        Item::Int(number) => Some(*number),
        Item::Float(number) if number.abs() < 1e30 => Some(*number as i128),
        Item::Text(text) => text.trim().parse().ok(),
        _ => None,
    };
    let conversion_error = || {
        format!(
            "cannot convert {:?} to an integer",
            value.to_display_string()
        )
        .into()
    };
    integer.map(Item::Int).ok_or_else(conversion_error)
}

pub(super) fn float(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let value = call.value(0)?;
    let number = match &value {
        Item::Null => Some(0.0),
        Item::Bool(flag) => Some(f64::from(u8::from(*flag))),
        Item::Text(text) => text.trim().parse().ok(),
        other => other.as_float(),
    };
    let conversion_error =
        || format!("cannot convert {:?} to a number", value.to_display_string()).into();
    number.map(Item::Float).ok_or_else(conversion_error)
}

pub(super) fn abs(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    match call.value(0)? {
        Item::Int(number) => Ok(Item::Int(number.saturating_abs())),
        Item::Float(number) => Ok(Item::Float(number.abs())),
        other => Err(type_error("expected a number", &other)),
    }
}

pub(super) fn sign(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let number = call.value(0)?;
    let zero = Item::Int(0);
    match number.as_float().and_then(|_| number.compare(&zero)) {
        Some(order) => Ok(Item::Int(order as i128)),
        None => Err(type_error("expected a number", &number)),
    }
}

/// Implements `round`. Ties round to the nearest even number.
pub(super) fn round(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let digits = call.optional_integer(1, "ndigits")?.unwrap_or(0);
    let digits = i32::try_from(digits)
        .ok()
        .filter(|digits| digits.abs() < 300);
    let Some(digits) = digits else {
        return Err("the rounding precision must be between -299 and 299".into());
    };
    match call.value(0)? {
        Item::Int(number) if digits >= 0 => Ok(Item::Int(number)),
        Item::Int(number) => {
            let Some(unit) = 10_i128.checked_pow(digits.unsigned_abs()) else {
                return Ok(Item::Int(0));
            };
            let (integer, rest) = (number.div_euclid(unit), number.rem_euclid(unit));
            let up = match rest.cmp(&(unit - rest)) {
                Ordering::Equal => integer % 2 != 0,
                order => order.is_gt(),
            };
            Ok(Item::Int((integer + i128::from(up)).saturating_mul(unit)))
        }
        // Round by formatting as a decimal string and parsing the result, which matches Python.
        Item::Float(number) if digits > 0 => {
            let text = format!("{number:.*}", digits as usize);
            Ok(Item::Float(text.parse().unwrap_or(number)))
        }
        Item::Float(number) => {
            let unit = 10_f64.powi(-digits);
            Ok(Item::Float((number / unit).round_ties_even() * unit))
        }
        other => Err(type_error("expected a number", &other)),
    }
}

pub(super) fn pow(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (base, exponent) = (call.value(0)?, call.value(1)?);
    if let Some(modulus) = call.optional_integer(2, "c")? {
        return modular_power(&base, &exponent, modulus);
    }
    if let (Item::Int(base), Item::Int(exponent @ 0..)) = (&base, &exponent) {
        let exponent = u32::try_from(*exponent).map_err(|_| TOO_LARGE)?;
        let power = base.checked_pow(exponent);
        return power.map(Item::Int).ok_or_else(|| TOO_LARGE.into());
    }
    match (base.as_float(), exponent.as_float()) {
        (Some(base), Some(exponent)) => Ok(Item::Float(base.powf(exponent))),
        _ => Err(type_error("expected numbers", &base)),
    }
}

fn modular_power(base: &Item, exponent: &Item, modulus: i128) -> YaqlResult<Item> {
    let (Item::Int(base), Item::Int(exponent @ 0..)) = (base, exponent) else {
        return Err("pow with a modulus requires integers and a non-negative exponent".into());
    };
    // Limit the modulus so that the product of two remainders fits in an `i128`.
    if modulus == 0 || modulus.unsigned_abs() > 1 << 63 {
        return Err("the modulus must be non-zero and at most 2^63 in magnitude".into());
    }
    let mut exponent = *exponent;
    let (mut base, mut power) = (remainder(*base, modulus), remainder(1, modulus));
    while exponent > 0 {
        if exponent % 2 == 1 {
            power = remainder(power * base, modulus);
        }
        base = remainder(base * base, modulus);
        exponent /= 2;
    }
    Ok(Item::Int(power))
}

pub(super) fn hex(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let number = call.integer(0)?;
    let sign = if number < 0 { "-" } else { "" };
    call.evaluator
        .text(format!("{sign}0x{:x}", number.unsigned_abs()))
}

pub(super) fn bitwise_and(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(Item::Int(call.integer(0)? & call.integer(1)?))
}

pub(super) fn bitwise_or(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(Item::Int(call.integer(0)? | call.integer(1)?))
}

pub(super) fn bitwise_xor(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(Item::Int(call.integer(0)? ^ call.integer(1)?))
}

pub(super) fn bitwise_not(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    Ok(Item::Int(!call.integer(0)?))
}

fn shift(call: &mut Call<'_, '_>) -> YaqlResult<(i128, u32)> {
    let (number, bits) = (call.integer(0)?, call.integer(1)?);
    match u32::try_from(bits) {
        Ok(bits) => Ok((number, bits)),
        Err(_) => Err("the shift count must be a non-negative 32-bit integer".into()),
    }
}

pub(super) fn shift_bits_left(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (number, bits) = shift(call)?;
    let factor = 2_i128.checked_pow(bits);
    let shifted = factor.and_then(|factor| number.checked_mul(factor));
    shifted.map(Item::Int).ok_or_else(|| TOO_LARGE.into())
}

pub(super) fn shift_bits_right(call: &mut Call<'_, '_>) -> YaqlResult<Item> {
    let (number, bits) = shift(call)?;
    Ok(Item::Int(number >> bits.min(127)))
}
