//! A single-pass, non-recursive JSON parser that records source positions. Like YAML, it accepts
//! trailing commas.

use anneal_definition::{Limits, Position};

use super::builder::TreeBuilder;
use super::lookalike::lookalike_space_name;
use super::{NodeKind, SyntaxError, Tree};
use crate::scalar::{self, Scalar};

/// Maximum size in bytes of a document that is retried as flow-style YAML after it fails to parse
/// as JSON.
pub(super) const MAX_FLOW_STYLE_BYTES: usize = 1 << 20;

/// An error from the JSON parser.
#[derive(Debug)]
pub(super) enum JsonError {
    /// An error after which the document must not be retried as YAML. YAML would accept the invalid
    /// input as a string, which the author is unlikely to intend.
    Fatal(SyntaxError),
    Other(SyntaxError),
}

impl From<SyntaxError> for JsonError {
    fn from(error: SyntaxError) -> Self {
        Self::Other(error)
    }
}

pub(super) fn read(text: &str, limits: &Limits) -> Result<Tree, JsonError> {
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = JsonParser {
        text,
        offset: 0,
        line: 1,
        column_offset: 0,
        column: 1,
        builder: TreeBuilder::new(limits, text.len())?,
        open: Vec::new(),
    };
    if let Err(error) = reader.document() {
        if reader.is_at_comment() {
            let message = "JSON does not support comments; remove the comment, or write the file in \
                 YAML and use #";
            return Err(JsonError::Fatal(SyntaxError::new(
                reader.position(),
                message,
            )));
        }
        return Err(match reader.peek_lookalike_space() {
            Some(_) => JsonError::Fatal(error),
            None => JsonError::Other(error),
        });
    }
    Ok(reader.builder.finish()?)
}

struct JsonParser<'a, 'l> {
    text: &'a str,
    offset: usize,
    line: u32,
    /// Byte offset up to which `column` has been computed. Avoids rescanning a long line for every
    /// position.
    column_offset: usize,
    column: u32,
    builder: TreeBuilder<'l>,
    /// Stack of the closing brackets that are still expected.
    open: Vec<u8>,
}

impl JsonParser<'_, '_> {
    fn position(&mut self) -> Position {
        let passed = self.text[self.column_offset..self.offset].chars().count();
        self.column = self
            .column
            .saturating_add(u32::try_from(passed).unwrap_or(u32::MAX));
        self.column_offset = self.offset;
        Position {
            line: self.line,
            column: self.column,
        }
    }

    fn error<T>(&mut self, message: &str) -> Result<T, SyntaxError> {
        let found = match self.peek_lookalike_space() {
            Some(name) => format!("{message}, found {name}"),
            None => message.to_owned(),
        };
        Err(SyntaxError::new(
            self.position(),
            format!("invalid JSON: {found}"),
        ))
    }

    /// Returns the name of the next character if it is a Unicode lookalike of a space.
    fn peek_lookalike_space(&self) -> Option<&'static str> {
        lookalike_space_name(self.text.get(self.offset..)?.chars().next()?)
    }

    /// Returns `true` if the parser stopped at a `/*` or `//` comment. The `//` in `{"a":
    /// //host/share}` does not count, because that document is valid YAML with an unquoted string.
    fn is_at_comment(&self) -> bool {
        let Some(rest) = self.text.as_bytes().get(self.offset..) else {
            return false;
        };
        let before = self.text.as_bytes()[..self.offset].trim_ascii_end();
        let expects_value = before.ends_with(b":") || before.ends_with(b"[");
        let is_path =
            expects_value && !matches!(rest.get(2), None | Some(b' ' | b'\t' | b'\r' | b'\n'));
        rest.starts_with(b"/*") || (rest.starts_with(b"//") && !is_path)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.offset).copied()
    }

    fn skip_space(&mut self) {
        while let Some(byte @ (b' ' | b'\t' | b'\r' | b'\n')) = self.peek() {
            self.offset += 1;
            if byte == b'\n' {
                self.line += 1;
                self.column_offset = self.offset;
                self.column = 1;
            }
        }
    }

    fn expect(&mut self, byte: u8) -> Result<(), SyntaxError> {
        self.skip_space();
        if self.peek() == Some(byte) {
            self.offset += 1;
            return Ok(());
        }
        self.error(&format!("expected {:?}", char::from(byte)))
    }

    fn document(&mut self) -> Result<(), SyntaxError> {
        self.value()?;
        while let Some(closing) = self.open.last().copied() {
            self.skip_space();
            if self.peek() == Some(b',') {
                self.offset += 1;
                self.skip_space();
                if self.peek() != Some(closing) {
                    self.member(closing)?;
                }
            } else if self.peek() == Some(closing) {
                self.offset += 1;
                self.open.pop();
                self.builder.end()?;
            } else {
                return self.error(&format!("expected ',' or {:?}", char::from(closing)));
            }
        }
        self.skip_space();
        if self.offset < self.text.len() {
            return self.error("unexpected content after the end of the document");
        }
        Ok(())
    }

    /// Parses the next list item or key-value pair.
    fn member(&mut self, closing: u8) -> Result<(), SyntaxError> {
        if closing == b'}' {
            self.skip_space();
            if self.peek() != Some(b'"') {
                return self.error("expected a key in double quotes");
            }
            self.string()?;
            self.expect(b':')?;
        }
        self.value()
    }

    /// Parses a value up to its first scalar or empty collection. For `[[1, 2], 3]`, this consumes
    /// `[[1`, and `document` parses the rest.
    fn value(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.skip_space();
            let (kind, closing) = match self.peek() {
                Some(b'{') => (NodeKind::Map, b'}'),
                Some(b'[') => (NodeKind::List, b']'),
                Some(b'"') => return self.string(),
                Some(_) => return self.literal(),
                None => return self.error("unexpected end of input"),
            };
            let position = self.position();
            self.builder.start(kind, 0, position)?;
            self.offset += 1;
            self.skip_space();
            if self.peek() == Some(closing) {
                self.offset += 1;
                return self.builder.end();
            }
            self.open.push(closing);
            if closing == b'}' {
                if self.peek() != Some(b'"') {
                    return self.error("expected a key in double quotes");
                }
                self.string()?;
                self.expect(b':')?;
            }
        }
    }

    /// Parses a number, `true`, `false` or `null`.
    fn literal(&mut self) -> Result<(), SyntaxError> {
        let position = self.position();
        let rest = &self.text[self.offset..];
        let length = rest
            .bytes()
            .take_while(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.'))
            .count();
        let word = &rest[..length];
        let known = matches!(word, "true" | "false" | "null");
        let number = if known {
            None
        } else {
            serde_json::from_str::<serde_json::Number>(word).ok()
        };
        // Keep an integer that exceeds 64 bits as an integer, because a float would lose its last
        // digits.
        let is_yaml = || matches!(scalar::resolve(word), Scalar::Int | Scalar::Float);
        if known || number.is_some() && is_yaml() {
            self.builder.scalar(word, true, 0, position)?;
        } else if let Some(number) = number {
            // YAML does not recognize forms like `1e5` as numbers, so rewrite them in a form that
            // it does.
            self.builder.scalar(
                &anneal_definition::value::float_text(number.as_f64().unwrap_or_default()),
                true,
                0,
                position,
            )?;
        } else {
            return self.error("expected a value");
        }
        self.offset += length;
        Ok(())
    }

    fn string(&mut self) -> Result<(), SyntaxError> {
        let position = self.position();
        let start = self.offset;
        let bytes = self.text.as_bytes();
        let mut at = start + 1;
        let mut escaped = false;
        loop {
            match bytes.get(at) {
                Some(b'"') => break,
                Some(b'\\') => {
                    escaped = true;
                    at += 2;
                }
                Some(byte) if *byte < 0x20 => {
                    self.offset = at;
                    return self.error("unescaped control character in string");
                }
                Some(_) => at += 1,
                None => return self.error("unterminated string"),
            }
        }
        self.offset = at + 1;
        let raw = &self.text[start..self.offset];
        if !escaped {
            return self
                .builder
                .scalar(&raw[1..raw.len() - 1], false, 0, position);
        }
        match serde_json::from_str::<String>(raw) {
            Ok(text) => self.builder.scalar(&text, false, 0, position),
            Err(_) => Err(SyntaxError::new(
                position,
                "invalid JSON: invalid escape sequence",
            )),
        }
    }
}
