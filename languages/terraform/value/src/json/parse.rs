//! Parses JSON text into values. Unlike `serde_json`, the parser keeps all digits of numbers and
//! accepts unpaired surrogates.

use std::borrow::Cow;

use anneal_budget as budget;

use crate::error::Error;
use crate::number::Number;
use crate::types::{Name, Type};
use crate::value::{Entries, MAX_DEPTH, Value, to_nfc, too_deep};

/// Decodes JSON exactly as `jsondecode` does: arrays become tuples, and nulls have no type. Errors
/// give a position but never quote the text.
pub fn decode(text: &str) -> Result<Value, Error> {
    budget::probe_values_in(text)?;
    let mut parser = Parser { text, rest: text };
    let value = parser.value(0)?;
    parser.skip_space();
    // OpenTofu ignores everything from a surplus closing bracket onwards.
    if parser.rest.is_empty() || parser.rest.starts_with([']', '}']) {
        Ok(value)
    } else {
        Err(parser.expected("expected the end of the text"))
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expected(&self, expected: &str) -> Error {
        let read = &self.text[..self.text.len() - self.rest.len()];
        let line = read.split('\n').count();
        let column = read.chars().rev().take_while(|c| *c != '\n').count() + 1;
        Error::new(format!(
            "invalid JSON at line {line}, column {column}: {expected}"
        ))
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    fn eat(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn eat_after_space(&mut self, token: &str) -> bool {
        self.skip_space();
        self.eat(token)
    }

    fn value(&mut self, depth: usize) -> Result<Value, Error> {
        if depth > MAX_DEPTH {
            return Err(too_deep());
        }
        if self.eat_after_space("[") {
            let mut items = Vec::new();
            while self.has_next(items.is_empty(), "]")? {
                items.push(self.value(depth + 1)?);
            }
            Ok(Value::tuple(items))
        } else if self.eat("{") {
            self.object(depth)
        } else if self.eat("\"") {
            self.string().map(Value::string)
        } else if self.eat("null") {
            Ok(Value::null(Type::Dynamic))
        } else if self.eat("true") {
            Ok(Value::bool(true))
        } else if self.eat("false") {
            Ok(Value::bool(false))
        } else {
            self.number().map(Value::number)
        }
    }

    /// Consumes the separator before the next element, or the closing bracket.
    fn has_next(&mut self, is_first: bool, close: &str) -> Result<bool, Error> {
        if self.eat_after_space(close) {
            return Ok(false);
        }
        if is_first || self.eat(",") {
            Ok(true)
        } else {
            Err(self.expected(&format!("expected `,` or `{close}`")))
        }
    }

    fn object(&mut self, depth: usize) -> Result<Value, Error> {
        let mut entries = Entries::new();
        while self.has_next(entries.is_empty(), "}")? {
            if !self.eat_after_space("\"") {
                return Err(self.expected("expected a quoted key"));
            }
            let key = Name::from(to_nfc(&self.string()?));
            if !self.eat_after_space(":") {
                return Err(self.expected("expected `:`"));
            }
            let value = self.value(depth + 1)?;
            let earlier = entries.insert(key, value.clone());
            if earlier.is_some_and(|earlier| earlier.ty() != value.ty()) {
                return Err(
                    self.expected("expected a repeated key to have a value of the same type")
                );
            }
        }
        Ok(Value::from_entries(entries))
    }

    fn digits(&mut self) -> bool {
        let before = self.rest.len();
        self.rest = self.rest.trim_start_matches(|c: char| c.is_ascii_digit());
        self.rest.len() < before
    }

    fn number(&mut self) -> Result<Number, Error> {
        budget::spend(0)?;
        let start = self.rest;
        self.eat("-");
        if !self.eat("0") && !self.digits() {
            return Err(self.expected("expected a value"));
        }
        if self.eat(".") && !self.digits() {
            return Err(self.expected("expected a digit"));
        }
        if self.eat("e") || self.eat("E") {
            self.rest = self.rest.strip_prefix(['+', '-']).unwrap_or(self.rest);
            self.digits();
        }
        Number::parse(&start[..start.len() - self.rest.len()])
            .ok_or_else(|| self.expected("expected a number of at most 4,900 digits"))
    }

    /// Parses the rest of a string after its opening quote.
    fn string(&mut self) -> Result<Cow<'a, str>, Error> {
        let mut out = String::new();
        loop {
            let end = self.rest.find(|c| matches!(c, '"' | '\\' | ..='\x1f'));
            let (plain, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            self.rest = rest;
            let is_closed = self.eat("\"");
            if is_closed && out.is_empty() {
                return Ok(Cow::Borrowed(plain));
            }
            out.push_str(plain);
            if is_closed {
                return Ok(Cow::Owned(out));
            }
            if !self.rest.starts_with('\\') {
                return Err(self.expected("expected a closing quote"));
            }
            let mut units = Vec::new();
            while self.eat("\\") {
                units.push(
                    self.escape()
                        .ok_or_else(|| self.expected("expected an escape sequence"))?,
                );
            }
            out.push_str(&String::from_utf16_lossy(&units));
        }
    }

    /// Parses the rest of an escape sequence as a UTF-16 code unit.
    fn escape(&mut self) -> Option<u16> {
        if self.eat("u") {
            let (hex, rest) = self.rest.split_at_checked(4)?;
            self.rest = rest;
            return u16::from_str_radix(hex, 16)
                .ok()
                .filter(|_| !hex.starts_with('+'));
        }
        let index = "\"\\/bfnrt".find(self.rest.chars().next()?)?;
        self.rest = &self.rest[1..];
        Some(b"\"\\/\x08\x0c\n\r\t"[index].into())
    }
}
