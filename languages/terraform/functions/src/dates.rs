//! Functions on dates and times.

use anneal_tf_value::{Type, Value};

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output::{self, quote};
use crate::timestamp::{Civil, NANOS_PER_SECOND, Syntax, Timestamp};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];
/// Number of digits after the decimal point that are significant when a duration is converted to
/// nanoseconds.
const FRACTION_DIGITS: usize = 18;

pub(crate) fn functions() -> Vec<Function> {
    let text = Param::string;
    vec![
        Function::new("timestamp", [], Type::String, |call| {
            Ok(clock(call.host.now()))
        }),
        Function::new("plantimestamp", [], Type::String, |call| {
            Ok(clock(call.host.plan_time()))
        }),
        Function::new(
            "formatdate",
            [text("format"), text("time")],
            Type::String,
            |call| {
                let time = timestamp(call, 1, Syntax::Strict)?;
                output::string(format_date(call.string(0)?, time).map_err(|error| error.at(0))?)
            },
        ),
        Function::new(
            "timeadd",
            [text("timestamp"), text("duration")],
            Type::String,
            |call| {
                let mut time = timestamp(call, 0, Syntax::Strict)?;
                time.nanos += duration_nanos(call.string(1)?).ok_or_else(|| {
                    Error::argument(
                        1,
                        "a duration such as `1h30m` or `-10s`, of at most 292 years, is required",
                    )
                })?;
                Ok(time.to_string().into())
            },
        )
        .nullable(),
        Function::new(
            "timecmp",
            [text("timestamp_a"), text("timestamp_b")],
            Type::Number,
            |call| {
                let (a, b) = (
                    timestamp(call, 0, Syntax::Lenient)?,
                    timestamp(call, 1, Syntax::Lenient)?,
                );
                Ok(Value::number(a.nanos.cmp(&b.nanos) as i64))
            },
        ),
    ]
}

fn clock(seconds: Option<i64>) -> Value {
    match seconds {
        Some(seconds) => crate::timestamp::format_unix_time(seconds).into(),
        None => Value::unknown(Type::String),
    }
}

fn timestamp(call: &Call<'_>, index: usize, syntax: Syntax) -> Result<Timestamp> {
    Timestamp::parse(call.string(index)?, syntax).ok_or_else(|| {
        Error::argument(
            index,
            "a valid RFC 3339 timestamp such as `2030-01-31T08:00:00Z` is required",
        )
    })
}

/// Parses a signed sequence of decimal numbers with units. The total must fit in 64 bits.
fn duration_nanos(text: &str) -> Option<i128> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = 0;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit = match unit {
            "ns" => 1,
            "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
            "ms" => 1_000_000,
            "s" => NANOS_PER_SECOND,
            "m" => 60 * NANOS_PER_SECOND,
            "h" => 3600 * NANOS_PER_SECOND,
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return None;
        }
        let whole: u64 = format!("0{whole}").parse().ok()?;
        let fraction: i128 = format!("{fraction:0<0$.0$}", FRACTION_DIGITS)
            .parse()
            .ok()?;
        total += sign
            * (i128::from(whole) * unit + fraction * unit / 10_i128.pow(FRACTION_DIGITS as u32));
        i64::try_from(total).ok()?;
        rest = after;
        if rest.is_empty() {
            return Some(total);
        }
    }
}

fn format_date(mut format: &str, time: Timestamp) -> Result<String> {
    output::charge_parsing(format.len())?;
    let civil = time.civil();
    let mut out = String::new();
    while let Some(first) = format.chars().next() {
        if first == '\'' {
            format = quoted_literal(&format[1..], &mut out)?;
        } else if first.is_ascii_alphabetic() {
            let rest = format.trim_start_matches(first);
            out.push_str(&field(&format[..format.len() - rest.len()], &civil, time)?);
            format = rest;
        } else {
            out.push(first);
            format = &format[first.len_utf8()..];
        }
    }
    Ok(out)
}

/// Copies the literal after an opening quote, and returns the remaining format. Two quotes in a row
/// are a literal quote.
fn quoted_literal<'a>(mut format: &'a str, out: &mut String) -> Result<&'a str> {
    if let Some(rest) = format.strip_prefix('\'') {
        out.push('\'');
        return Ok(rest);
    }
    loop {
        let (literal, rest) = format
            .split_once('\'')
            .ok_or_else(|| Error::new("a closing quote is missing"))?;
        out.push_str(literal);
        let Some(rest) = rest.strip_prefix('\'') else {
            return Ok(rest);
        };
        out.push('\'');
        if rest.is_empty() {
            return Ok(rest);
        }
        format = rest;
    }
}

fn field(letters: &str, civil: &Civil, time: Timestamp) -> Result<String> {
    let number = |value: i64| format!("{value:00$}", letters.len());
    let (month, weekday) = (
        MONTHS[civil.month as usize - 1],
        WEEKDAYS[civil.weekday as usize],
    );
    let half_day = if civil.hour < 12 { "AM" } else { "PM" };
    Ok(match letters {
        "YYYY" => number(civil.year),
        "YY" => number(civil.year % 100),
        "M" | "MM" => number(civil.month),
        "MMM" => month[..3].into(),
        "MMMM" => month.into(),
        "D" | "DD" => number(civil.day),
        "EEE" => weekday[..3].into(),
        "EEEE" => weekday.into(),
        "h" | "hh" => number(civil.hour),
        "H" | "HH" => number((civil.hour + 11) % 12 + 1),
        "AA" => half_day.into(),
        "aa" => half_day.to_ascii_lowercase(),
        "m" | "mm" => number(civil.minute),
        "s" | "ss" => number(civil.second),
        "Z" if time.offset_minutes == 0 => "Z".into(),
        "ZZZ" if time.offset_minutes == 0 => "UTC".into(),
        "ZZZ" | "ZZZZ" => time.offset(""),
        "Z" | "ZZZZZ" => time.offset(":"),
        _ => {
            let letters = quote(letters);
            return Err(Error::new(format!(
                "{letters} is not a date field; put literal letters in single quotes"
            )));
        }
    })
}
