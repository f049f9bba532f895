//! Operators between two values, and functions of numbers. Whole numbers stay whole: `7 / 2` is 3.

use std::cmp::Ordering;

use super::{Call, Evaluator, Item, Outcome, Shape, unfit};

const TOO_LARGE: &str = "the number is too large";

/// What a binary operator gives, but for those that look at one side first.
pub(crate) fn operate(
    operator: &str,
    a: &Item,
    b: &Item,
    evaluator: &mut Evaluator<'_>,
) -> Outcome<Item> {
    let ordered = |fits: fn(Ordering) -> bool| match a.order(b) {
        Some(order) => Ok(Item::Bool(fits(order))),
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
        "=~" => Ok(Item::Bool(super::text::is_found(a, b, evaluator)?)),
        "!~" => Ok(Item::Bool(!super::text::is_found(a, b, evaluator)?)),
        "+" => plus(a, b, evaluator),
        _ => arithmetic(operator, a, b, evaluator),
    }
}

fn not_comparable(a: &Item, b: &Item) -> super::Failure {
    format!("{} can't be compared with {}", a.in_words(), b.in_words()).into()
}

pub(super) fn greater(a: &Item, b: &Item) -> Outcome<bool> {
    a.order(b)
        .map(Ordering::is_gt)
        .ok_or_else(|| not_comparable(a, b))
}

/// The sum of numbers, and strings, lists or maps one after the other.
pub(super) fn plus(a: &Item, b: &Item, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    match (a, b) {
        (Item::Text(a), Item::Text(b)) => evaluator.text(format!("{a}{b}")),
        (Item::Many(a), Item::Many(b)) => {
            let both = a.items.iter().chain(&b.items).cloned().collect();
            match (a.shape, b.shape) {
                (Shape::Set, Shape::Set) => super::collections::set_of(both, evaluator),
                (Shape::List, Shape::List) => evaluator.many(Shape::List, both),
                _ => evaluator.many(Shape::Sequence, both),
            }
        }
        (Item::Map(a), Item::Map(b)) => evaluator.map(a.pairs().chain(b.pairs())),
        _ => arithmetic("+", a, b, evaluator),
    }
}

fn arithmetic(operator: &str, a: &Item, b: &Item, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    match (operator, a, b) {
        (_, Item::Int(a), Item::Int(b)) => {
            let result = match operator {
                "+" => a.checked_add(*b),
                "-" => a.checked_sub(*b),
                "*" => a.checked_mul(*b),
                _ if *b == 0 => return Err("division by zero".into()),
                "/" => a
                    .checked_sub(remainder(*a, *b))
                    .and_then(|whole| whole.checked_div(*b)),
                _ => Some(remainder(*a, *b)),
            };
            return result.map(Item::Int).ok_or_else(|| TOO_LARGE.into());
        }
        ("*", Item::Int(times), repeated) | ("*", repeated, Item::Int(times))
            if matches!(repeated, Item::Text(_) | Item::Many(_)) =>
        {
            return multiplied(repeated, *times, evaluator);
        }
        _ => {}
    }
    let (Some(x), Some(y)) = (a.as_float(), b.as_float()) else {
        let (a, b) = (a.in_words(), b.in_words());
        return Err(format!("{operator} has no meaning between {a} and {b}").into());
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

/// It has the sign of the divisor.
fn remainder(a: i128, b: i128) -> i128 {
    let rest = a.checked_rem(b).unwrap_or_default();
    if rest != 0 && (rest < 0) != (b < 0) {
        rest + b
    } else {
        rest
    }
}

fn multiplied(repeated: &Item, times: i128, evaluator: &mut Evaluator<'_>) -> Outcome<Item> {
    let times = usize::try_from(times.max(0)).map_err(|_| TOO_LARGE)?;
    match repeated {
        Item::Text(text) => {
            evaluator.check_text(text.len().saturating_mul(times))?;
            evaluator.text(text.repeat(times))
        }
        Item::Many(many) => {
            evaluator.spend(many.items.len().saturating_mul(times))?;
            let count = many.items.len() * times;
            evaluator.check_items(count)?;
            let items = many.items.iter().cycle().take(count).cloned();
            evaluator.many(Shape::List, items.collect())
        }
        other => Err(unfit("a string or a list", other)),
    }
}

pub(super) fn int(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let value = call.value(0)?;
    let whole = match &value {
        Item::Null => Some(0),
        Item::Bool(flag) => Some(i128::from(*flag)),
        Item::Int(number) => Some(*number),
        Item::Float(number) if number.abs() < 1e30 => Some(*number as i128),
        Item::Text(text) => text.trim().parse().ok(),
        _ => None,
    };
    let shown = || format!("{:?} is no whole number", value.printed()).into();
    whole.map(Item::Int).ok_or_else(shown)
}

pub(super) fn float(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let value = call.value(0)?;
    let number = match &value {
        Item::Null => Some(0.0),
        Item::Bool(flag) => Some(f64::from(u8::from(*flag))),
        Item::Text(text) => text.trim().parse().ok(),
        other => other.as_float(),
    };
    let shown = || format!("{:?} is no number", value.printed()).into();
    number.map(Item::Float).ok_or_else(shown)
}

pub(super) fn abs(call: &mut Call<'_, '_>) -> Outcome<Item> {
    match call.value(0)? {
        Item::Int(number) => Ok(Item::Int(number.saturating_abs())),
        Item::Float(number) => Ok(Item::Float(number.abs())),
        other => Err(unfit("a number", &other)),
    }
}

pub(super) fn sign(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let number = call.value(0)?;
    let zero = Item::Int(0);
    match number.as_float().and_then(|_| number.order(&zero)) {
        Some(order) => Ok(Item::Int(order as i128)),
        None => Err(unfit("a number", &number)),
    }
}

/// Halves go to the even neighbour.
pub(super) fn round(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let digits = call.whole_option(1, "ndigits")?.unwrap_or(0);
    let digits = i32::try_from(digits)
        .ok()
        .filter(|digits| digits.abs() < 300);
    let Some(digits) = digits else {
        return Err("so many digits are not to be had".into());
    };
    match call.value(0)? {
        Item::Int(number) if digits >= 0 => Ok(Item::Int(number)),
        Item::Int(number) => {
            let Some(unit) = 10_i128.checked_pow(digits.unsigned_abs()) else {
                return Ok(Item::Int(0));
            };
            let (whole, rest) = (number.div_euclid(unit), number.rem_euclid(unit));
            let up = match rest.cmp(&(unit - rest)) {
                Ordering::Equal => whole % 2 != 0,
                order => order.is_gt(),
            };
            Ok(Item::Int((whole + i128::from(up)).saturating_mul(unit)))
        }
        // Its shortest text is rounded as it is written, which is what Python does too.
        Item::Float(number) if digits > 0 => {
            let text = format!("{number:.*}", digits as usize);
            Ok(Item::Float(text.parse().unwrap_or(number)))
        }
        Item::Float(number) => {
            let unit = 10_f64.powi(-digits);
            Ok(Item::Float((number / unit).round_ties_even() * unit))
        }
        other => Err(unfit("a number", &other)),
    }
}

pub(super) fn pow(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (base, exponent) = (call.value(0)?, call.value(1)?);
    if let Some(modulus) = call.whole_option(2, "c")? {
        return modular_power(&base, &exponent, modulus);
    }
    if let (Item::Int(base), Item::Int(exponent @ 0..)) = (&base, &exponent) {
        let exponent = u32::try_from(*exponent).map_err(|_| TOO_LARGE)?;
        let power = base.checked_pow(exponent);
        return power.map(Item::Int).ok_or_else(|| TOO_LARGE.into());
    }
    match (base.as_float(), exponent.as_float()) {
        (Some(base), Some(exponent)) => Ok(Item::Float(base.powf(exponent))),
        _ => Err(unfit("numbers", &base)),
    }
}

fn modular_power(base: &Item, exponent: &Item, modulus: i128) -> Outcome<Item> {
    let (Item::Int(base), Item::Int(exponent @ 0..)) = (base, exponent) else {
        return Err("takes whole numbers, and an exponent from 0 on".into());
    };
    // The product of two remainders has to fit.
    if modulus == 0 || modulus.unsigned_abs() > 1 << 63 {
        return Err("so large a modulus, or 0, is not to be had".into());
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

pub(super) fn hex(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let number = call.whole(0)?;
    let sign = if number < 0 { "-" } else { "" };
    call.evaluator
        .text(format!("{sign}0x{:x}", number.unsigned_abs()))
}

pub(super) fn bitwise_and(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(Item::Int(call.whole(0)? & call.whole(1)?))
}

pub(super) fn bitwise_or(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(Item::Int(call.whole(0)? | call.whole(1)?))
}

pub(super) fn bitwise_xor(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(Item::Int(call.whole(0)? ^ call.whole(1)?))
}

pub(super) fn bitwise_not(call: &mut Call<'_, '_>) -> Outcome<Item> {
    Ok(Item::Int(!call.whole(0)?))
}

fn shift(call: &mut Call<'_, '_>) -> Outcome<(i128, u32)> {
    let (number, bits) = (call.whole(0)?, call.whole(1)?);
    match u32::try_from(bits) {
        Ok(bits) => Ok((number, bits)),
        Err(_) => Err("takes a number of bits from 0 on".into()),
    }
}

pub(super) fn shift_bits_left(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (number, bits) = shift(call)?;
    let factor = 2_i128.checked_pow(bits);
    let shifted = factor.and_then(|factor| number.checked_mul(factor));
    shifted.map(Item::Int).ok_or_else(|| TOO_LARGE.into())
}

pub(super) fn shift_bits_right(call: &mut Call<'_, '_>) -> Outcome<Item> {
    let (number, bits) = shift(call)?;
    Ok(Item::Int(number >> bits.min(127)))
}
