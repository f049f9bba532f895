//! Functions on numbers.

use anneal_budget as budget;
use anneal_tf_value::{Number, Type, Value, convert};

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};

/// Maximum length of the result of `range`, as in OpenTofu.
const MAX_RANGE_LENGTH: usize = 1024;

pub(crate) fn functions() -> Vec<Function> {
    let num = || Param::number("num");
    let unary = |name, param, operation: fn(&Number) -> Number| {
        Function::new(name, [param], Type::Number, move |call| {
            Ok(Value::number(operation(call.number(0)?)).with_marks(call.args[0].marks()))
        })
    };
    let extreme = |name, prefer: fn(&Number, &Number) -> bool| {
        Function::new(name, [], Type::Number, move |call| {
            let numbers = call.args.iter().filter_map(Value::as_number);
            let best = numbers.reduce(|best, next| if prefer(next, best) { next } else { best });
            Ok(best
                .ok_or_else(|| Error::new("at least one number is required"))?
                .clone()
                .into())
        })
        .variadic(Param::number("numbers"))
    };
    vec![
        unary("abs", num().allow_marked(), Number::abs),
        unary("ceil", num(), Number::ceil),
        unary("floor", num(), Number::floor),
        extreme("max", Number::gt),
        extreme("min", Number::lt),
        Function::new(
            "log",
            [num(), Param::number("base")],
            Type::Number,
            |call| from_float(libm::log(float(call, 0)?) / libm::log(float(call, 1)?)),
        ),
        Function::new(
            "pow",
            [num(), Param::number("power")],
            Type::Number,
            |call| from_float(power(float(call, 0)?, float(call, 1)?)),
        ),
        Function::new("signum", [num()], Type::Number, |call| {
            Ok(Value::number(call.integer(0)?.signum()))
        }),
        Function::generic(
            "parseint",
            [Param::any("number"), Param::number("base")],
            |args| match args[0].ty() {
                Type::String => Ok(Type::Number),
                _ => Err(Error::argument(0, "a string is required")),
            },
            parseint,
        ),
        Function::new("range", [], Type::list(Type::Number), range)
            .variadic(Param::number("params")),
        Function::new("sum", [Param::any("list")], Type::Number, sum),
    ]
}

fn float(call: &Call<'_>, index: usize) -> Result<f64> {
    let number = call.number(index)?;
    let float = Some(number.to_f64()).filter(|float| float.is_finite() || number.is_infinite());
    float.ok_or_else(|| Error::argument(index, "the number is too large for a 64-bit float"))
}

fn from_float(result: f64) -> Result<Value> {
    let number = Number::from_f64(result).map(Value::number);
    number.ok_or_else(|| Error::new("the result is not a real number"))
}

/// Computes `base^exponent` with the same rounding as OpenTofu. To match, the integer part of the
/// exponent is applied by repeated squaring.
fn power(base: f64, exponent: f64) -> f64 {
    let accurate = libm::pow(base, exponent);
    if [accurate, base, exponent]
        .iter()
        .any(|x| *x == 0.0 || !x.is_finite())
        || base.abs() == 1.0
    {
        return accurate;
    }
    let whole = (exponent.abs() - 0.5).ceil();
    let mut result = match exponent.abs() - whole {
        0.0 => 1.0,
        0.5 if whole == 0.0 => base.sqrt(),
        fraction => exp(fraction * libm::log(base)),
    };
    // Powers of two are tracked separately, so that intermediate results cannot overflow.
    let (mut square, mut square_scale) = libm::frexp(base);
    let (mut scale, mut bits) = (0, whole as u64);
    while bits > 0 {
        if bits % 2 == 1 {
            (result, scale) = (result * square, scale + square_scale);
        }
        let (next, carry) = libm::frexp(square * square);
        (square, square_scale, bits) = (next, 2 * square_scale + carry, bits / 2);
    }
    if exponent < 0.0 {
        libm::ldexp(result.recip(), -scale)
    } else {
        libm::ldexp(result, scale)
    }
}

/// Computes `e^x` by Shibata's method, which matches OpenTofu on x86-64 to the last bit. After
/// range reduction to `r`, a Taylor series yields `e^(r/16)`, which is then squared four times.
fn exp(x: f64) -> f64 {
    /// `ln(2)` as the sum of a high and a low part, for extra precision. The high part has few
    /// enough significant bits that multiplying by `twos` causes no rounding.
    const LN_2: [f64; 2] = [0.693_147_180_559_663, 2.823_529_056_303_157_7e-13];
    let twos = (x * std::f64::consts::LOG2_E).round_ties_even();
    let reduced = LN_2
        .iter()
        .fold(x, |rest, part| libm::fma(-twos, *part, rest))
        / 16.0;
    let factorials = [40320.0, 5040.0, 720.0, 120.0, 24.0, 6.0, 2.0, 1.0];
    let series = factorials
        .iter()
        .fold(0.0, |sum, n| libm::fma(sum, reduced, 1.0 / n));
    let excess = (0..3).fold(reduced * series, |excess, _| excess * (excess + 2.0));
    libm::ldexp(libm::fma(excess, excess + 2.0, 1.0), twos as i32)
}

fn parseint(call: &Call<'_>) -> Result<Value> {
    let (text, base) = (call.string(0)?, call.integer(1)?);
    if !(2..=62).contains(&base) {
        return Err(Error::argument(1, "the base must be between 2 and 62"));
    }
    budget::spend(text.len())?;
    let number = Number::parse_radix(text, base as u32).map(Value::number);
    number.ok_or_else(|| Error::argument(0, format!("the string is not an integer in base {base}")))
}

fn range(call: &Call<'_>) -> Result<Value> {
    let numbers: Vec<_> = call.args.iter().filter_map(Value::as_number).collect();
    let towards = |start: &Number, end: &Number| Number::from(if end < start { -1 } else { 1 });
    let (mut next, end, step) = match numbers[..] {
        [end] => (Number::from(0), end, towards(&Number::from(0), end)),
        [start, end] => (start.clone(), end, towards(start, end)),
        [start, end, step] => (start.clone(), end, step.clone()),
        _ => return Err(Error::new("one, two or three arguments are required")),
    };
    let precedes = if step.is_negative() {
        Number::gt
    } else {
        Number::lt
    };
    if precedes(end, &next) {
        return Err(Error::argument(
            2,
            "the step must lead from the start towards the end",
        ));
    }
    let mut elements = Vec::new();
    while precedes(&next, end) && !next.is_equivalent(end) {
        if elements.len() == MAX_RANGE_LENGTH {
            return Err(Error::new(
                "the range has more than 1024 elements; use a larger step, or nest two ranges",
            ));
        }
        let following = next.checked_add(&step)?;
        elements.push(Value::number(std::mem::replace(&mut next, following)));
    }
    budget::spend(elements.len())?;
    Ok(Value::list(Type::Number, elements))
}

fn sum(call: &Call<'_>) -> Result<Value> {
    let list = &call.args[0];
    let Some((first, rest)) = list.items().split_first() else {
        return Err(Error::argument(
            0,
            "a non-empty list, set or tuple is required",
        ));
    };
    if !list.is_wholly_known() {
        return Ok(call.unknown());
    }
    budget::spend(rest.len())?;
    let term = |element: &Value| {
        let number = convert(element, &Type::Number).ok();
        let number = number.and_then(|number| number.as_number().cloned());
        number.ok_or_else(|| Error::argument(0, "all elements must be numbers"))
    };
    let add = |total: Number, element| Ok(total.checked_add(&term(element)?)?);
    rest.iter().try_fold(term(first)?, add).map(Value::number)
}
