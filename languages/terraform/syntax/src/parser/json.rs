//! Parses HCL's JSON syntax. A general-purpose JSON parser would discard source locations, the
//! exact digits of numbers, and duplicate keys, which can declare several blocks of the same type.

use std::sync::Arc;

use super::cursor::{Parsed, Parser, leading_name, within_limit};
use crate::{
    diagnostic::Diagnostic,
    expr::{Expr, ExprKind, ObjectItem, Origin},
};

fn is_json_number(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let text = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    digits(whole)
        && (whole == "0" || !whole.starts_with('0'))
        && digits(fraction)
        && digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
}

impl Parser<'_> {
    pub(super) fn json_document(&mut self) -> Parsed<Expr> {
        self.skip_json_space();
        if !self.rest().starts_with(['{', '[']) {
            return Err(self.json_expected("expected an object"));
        }
        let value = self.json_value()?;
        self.skip_json_space();
        if !self.rest().is_empty() {
            return Err(self.json_expected("expected the end of the file"));
        }
        Ok(value)
    }

    fn skip_json_space(&mut self) {
        let rest = self.rest().trim_start_matches([' ', '\t', '\r', '\n']);
        self.at = self.text.len() - rest.len();
    }

    fn eat_json(&mut self, token: char) -> bool {
        self.skip_json_space();
        let found = self.rest().starts_with(token);
        self.at += usize::from(found);
        found
    }

    fn json_expected(&self, expected: &str) -> Box<Diagnostic> {
        let summary = format!("invalid JSON: {expected}");
        self.error(self.at, self.at + 1, &summary, "")
    }

    fn json_value(&mut self) -> Parsed<Expr> {
        self.skip_json_space();
        let start = self.at;
        let kind = match self.rest().as_bytes().first() {
            Some(b'"') => return self.json_string(),
            Some(b'{') => ExprKind::Object(self.json_list('}', Self::json_property)?),
            Some(b'[') => ExprKind::Tuple(self.json_list(']', Self::json_value)?),
            _ => self.json_scalar()?,
        };
        within_limit(Expr::with_origin(kind, self.span_from(start), Origin::Json))
    }

    fn json_list<T>(&mut self, close: char, element: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.at += 1;
        let mut elements = Vec::new();
        while !self.eat_json(close) {
            if !elements.is_empty() && !self.eat_json(',') {
                return Err(self.json_expected(&format!("expected `,` or `{close}`")));
            }
            elements.push(self.nested(true, element)?);
        }
        Ok(elements)
    }

    fn json_property(&mut self) -> Parsed<ObjectItem> {
        self.skip_json_space();
        if !self.rest().starts_with('"') {
            return Err(self.json_expected("expected a property name in quotes"));
        }
        let key = self.json_string()?;
        if !self.eat_json(':') {
            return Err(self.json_expected("expected `:`"));
        }
        let value = self.json_value()?;
        Ok(ObjectItem { key, value })
    }

    fn json_scalar(&mut self) -> Parsed<ExprKind> {
        let rest = self.rest();
        let end = rest.find(|c| !matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        let number = &rest[..end.unwrap_or(rest.len())];
        let (kind, length) = match leading_name(rest) {
            "null" => (ExprKind::Null, 4),
            "true" => (ExprKind::Bool(true), 4),
            "false" => (ExprKind::Bool(false), 5),
            _ if is_json_number(number) => (ExprKind::Number(number.into()), number.len()),
            _ => return Err(self.json_expected("expected a value")),
        };
        self.at += length;
        Ok(kind)
    }

    fn json_string(&mut self) -> Parsed<Expr> {
        let start = self.at;
        let mut escaped = false;
        let length = self.rest().bytes().skip(1).position(|byte| {
            let closes = byte == b'"' && !escaped;
            escaped = byte == b'\\' && !escaped;
            closes
        });
        let decoded = length.and_then(|length| {
            self.at += length + 2;
            serde_json::from_str::<String>(&self.text[start..self.at]).ok()
        });
        let Some(text) = decoded.map(Arc::<str>::from) else {
            let hint = "Check the closing quote and the escape sequences. Write a line break as \
                 `\\n`.";
            return Err(self.error(start, start + 1, "invalid JSON string", hint));
        };
        let span = self.span_from(start);
        let kind = if text.contains("${") || text.contains("%{") {
            let template = Parser::embedded(&text, &span, self.depth).bare_template();
            template.unwrap_or_else(ExprKind::Invalid)
        } else {
            ExprKind::String(text.clone())
        };
        Ok(Expr::with_origin(kind, span, Origin::JsonString(text)))
    }
}
