//! `format` and `formatlist`.

use anneal_budget as budget;
use anneal_tf_value::{Data, Number, Refinement, Type, Value, convert, json};
use num_bigint::Sign;

use crate::call::Call;
use crate::error::{Error, Result};
use crate::function::{Function, Param};
use crate::output::{self, graphemes};

/// Maximum width, precision and argument index in a format specifier ("verb"), such as `%8.2f`.
const MAX_VERB_NUMBER: usize = 1_000_000;

pub(crate) fn functions() -> Vec<Function> {
    let args = Param::any("args")
        .allow_null()
        .allow_unknown()
        .allow_dynamic();
    let strings = Type::list(Type::String);
    vec![
        Function::new("format", [Param::string("format")], Type::String, format)
            .variadic(args.clone()),
        Function::new(
            "formatlist",
            [Param::string("format")],
            strings,
            format_list,
        )
        .variadic(args),
    ]
}

fn format(call: &Call<'_>) -> Result<Value> {
    let (template, args) = (call.string(0)?, &call.args[1..]);
    if args.iter().all(Value::is_wholly_known) {
        return output::string(render(template, args)?);
    }
    let literal = template.split_once('%').map_or("", |(literal, _)| literal);
    Ok(call
        .unknown()
        .refine(|known| known.prefix = Refinement::stable_prefix(literal)))
}

fn format_list(call: &Call<'_>) -> Result<Value> {
    let (template, args) = (call.string(0)?, &call.args[1..]);
    let mut length = None;
    let mut unknown = false;
    for (index, arg) in (1..).zip(args).filter(|(_, arg)| !arg.is_null()) {
        if !arg.ty().is_sequence() {
            unknown |= arg.ty().is_dynamic();
            continue;
        }
        unknown |= arg.is_unknown() || arg.known_length().is_none();
        if let Some(own) = arg.known_length() {
            let expected = *length.get_or_insert(own);
            if own != expected {
                let reason =
                    format!("the list has {own} elements, but an earlier list has {expected}");
                return Err(Error::argument(index, reason));
            }
        }
    }
    if unknown {
        return Ok(call.unknown());
    }
    let length = length.unwrap_or(1);
    output::charge_values(length)?;
    let mut total_bytes = 0;
    let mut rows = Vec::with_capacity(length);
    for position in 0..length {
        let row = args
            .iter()
            .map(|arg| arg.items().get(position).unwrap_or(arg));
        let row: Vec<Value> = row.cloned().collect();
        if !row.iter().all(Value::is_wholly_known) {
            rows.push(Value::unknown_not_null(Type::String));
            continue;
        }
        let text = render(template, &row)?;
        total_bytes += text.len();
        output::check_length(total_bytes)?;
        rows.push(output::string(text)?);
    }
    Ok(Value::list(Type::String, rows))
}

fn render(template: &str, args: &[Value]) -> Result<String> {
    budget::spend_bytes(template.len())?;
    let mut out = String::new();
    let mut rest = template;
    let (mut next, mut used) = (0, 0);
    while let Some((literal, after)) = rest.split_once('%') {
        out.push_str(literal);
        if let Some(after) = after.strip_prefix('%') {
            out.push('%');
            rest = after;
            continue;
        }
        rest = after;
        let verb = Verb::parse(&mut rest).map_err(|error| error.at(0))?;
        let index = verb.index.unwrap_or(next);
        next = index + 1;
        used = used.max(next);
        let arg = args.get(index).ok_or_else(|| {
            Error::new(format!(
                "the format needs {next} values, but got {}",
                args.len()
            ))
        })?;
        let text = verb.apply(arg).map_err(|error| error.at(index + 1))?;
        budget::spend_bytes(text.len())?;
        output::check_length(out.len() + text.len())?;
        out.push_str(&text);
    }
    if used < args.len() {
        return Err(Error::argument(
            used + 1,
            "the format has no verb for this value",
        ));
    }
    out.push_str(rest);
    Ok(out)
}

/// A directive of the form `%[flags][width][.precision][[index]]letter`.
struct Verb<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    /// The argument that a format directive selects with `[n]`, as a zero-based index: `%[2]s`
    /// gives `Some(1)`. `None` if the directive has no `[n]`, and so takes the next argument.
    index: Option<usize>,
    letter: char,
}

impl<'a> Verb<'a> {
    /// Parses a format specifier, such as `%8.2f`, and advances `rest` past it. `rest` starts after
    /// the percent sign.
    fn parse(rest: &mut &'a str) -> Result<Self> {
        let malformed =
            || Error::new("a verb is incomplete or malformed; write `%%` for a percent sign");
        let after_flags = rest.trim_start_matches(['0', '#', '-', '+', ' ']);
        let flags = &rest[..rest.len() - after_flags.len()];
        *rest = after_flags;
        let width = take_number(rest)?;
        let mut precision = None;
        if let Some(after) = rest.strip_prefix('.') {
            *rest = after;
            precision = Some(take_number(rest)?);
        }
        let mut index = None;
        if let Some(after) = rest
            .strip_prefix('[')
            .filter(|after| !after.starts_with('0'))
        {
            *rest = after;
            index = Some(take_number(rest)?.checked_sub(1).ok_or_else(malformed)?);
            *rest = rest.strip_prefix(']').ok_or_else(malformed)?;
        }
        let letter = rest
            .chars()
            .next()
            .filter(char::is_ascii_alphabetic)
            .ok_or_else(malformed)?;
        *rest = &rest[1..];
        if !"vtbdoxXeEfgGsq".contains(letter) {
            return Err(Error::new(format!("`%{letter}` is not a supported verb")));
        }
        Ok(Self {
            flags,
            width,
            precision,
            index,
            letter,
        })
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    fn apply(&self, arg: &Value) -> Result<String> {
        let ty = match self.letter {
            'v' => return self.pad(self.default_form(arg)?),
            't' => Type::Bool,
            's' | 'q' => Type::String,
            _ => Type::Number,
        };
        match convert(arg, &ty)?.data() {
            Data::Bool(value) => Ok(value.to_string()),
            Data::String(text) => self.string(text),
            Data::Number(number) if "eEfgG".contains(self.letter) => self.float(number),
            Data::Number(number) => self.integer(number),
            _ => Err(Error::new("only `%v` can format a null")),
        }
    }

    fn default_form(&self, arg: &Value) -> Result<String> {
        budget::spend(arg.size())?;
        Ok(match arg.data() {
            Data::String(text) if !self.has('#') => text.clone(),
            Data::Number(number) if !self.has('#') => number.format('g', None),
            _ => json::encode(arg)?,
        })
    }

    fn string(&self, text: &str) -> Result<String> {
        let text: String = match self.precision {
            Some(count @ 1..) => graphemes(text)?.take(count).collect(),
            _ => text.into(),
        };
        if self.letter == 's' {
            return self.pad(text);
        }
        let mut quoted = String::new();
        json::write_string(&mut quoted, &text);
        self.pad(quoted)
    }

    fn pad(&self, text: String) -> Result<String> {
        if self.width == 0 {
            return Ok(text);
        }
        let missing = self.width.saturating_sub(graphemes(&text)?.count());
        let padding = if self.has('0') { "0" } else { " " }.repeat(missing);
        Ok(if self.has('-') {
            text + &padding
        } else {
            padding + &text
        })
    }

    fn sign(&self, negative: bool) -> &'static str {
        match negative {
            true => "-",
            false if self.has('+') => "+",
            false if self.has(' ') => " ",
            false => "",
        }
    }

    fn integer(&self, number: &Number) -> Result<String> {
        let integer = number
            .to_bigint()
            .ok_or_else(|| Error::new("the verb requires a whole number"))?;
        if self.precision == Some(0) && integer.sign() == Sign::NoSign {
            return Ok(String::new());
        }
        let (radix, base_prefix) = match self.letter {
            'b' => (2, "0b"),
            'o' => (8, "0"),
            'x' => (16, "0x"),
            'X' => (16, "0X"),
            _ => (10, ""),
        };
        let mut digits = integer.magnitude().to_str_radix(radix);
        if self.letter == 'X' {
            digits.make_ascii_uppercase();
        }
        let zeros = "0".repeat(self.precision.unwrap_or(0).saturating_sub(digits.len()));
        let sign = self.sign(integer.sign() == Sign::Minus);
        let prefix = [sign, if self.has('#') { base_prefix } else { "" }].concat();
        let zero_fill = self.has('0') && !self.has('-') && self.precision.is_none();
        Ok(self.pad_number(&prefix, &(zeros + &digits), zero_fill))
    }

    fn float(&self, number: &Number) -> Result<String> {
        let default = (!"gG".contains(self.letter)).then_some(6);
        budget::spend(self.precision.unwrap_or(0))?;
        let text = number.format(self.letter, self.precision.or(default));
        let sign = match text.starts_with('+') {
            true if self.has(' ') => " ",
            true => "+",
            false => self.sign(text.starts_with('-')),
        };
        let zero_fill = self.has('0') && !number.is_infinite();
        Ok(self.pad_number(sign, text.trim_start_matches(['+', '-']), zero_fill))
    }

    fn pad_number(&self, prefix: &str, digits: &str, zero_fill: bool) -> String {
        let missing = self.width.saturating_sub(prefix.len() + digits.len());
        match zero_fill {
            true => [prefix, &"0".repeat(missing), digits].concat(),
            false if self.has('-') => [prefix, digits, &" ".repeat(missing)].concat(),
            false => [&" ".repeat(missing), prefix, digits].concat(),
        }
    }
}

/// Consumes leading digits. Returns zero if `rest` starts with no digit.
fn take_number(rest: &mut &str) -> Result<usize> {
    let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    *rest = after;
    match digits.parse() {
        Ok(number @ ..=MAX_VERB_NUMBER) => Ok(number),
        _ if digits.is_empty() => Ok(0),
        _ => Err(Error::new(
            "a width, precision or index is larger than 1,000,000",
        )),
    }
}
