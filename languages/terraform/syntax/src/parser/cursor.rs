//! Tracks the parser's position in the source, and scans the tokens of native (non-JSON) HCL.

use crate::{
    diagnostic::Diagnostic,
    expr::{Expr, ExprKind, Ident},
    limits::MAX_DEPTH,
    source::{Source, Span},
};

/// The error is boxed to keep the frames of the recursive functions small.
pub(super) type Parsed<T> = Result<T, Box<Diagnostic>>;

pub(super) struct Parser<'a> {
    source: &'a Source,
    /// The text being parsed: the whole source, or the decoded text of a JSON string.
    pub(super) text: &'a str,
    /// The byte range of the source that `text` came from. If `text` was decoded from a JSON string
    /// with escapes, spans within this range are approximate.
    window: (usize, usize),
    pub(super) at: usize,
    pub(super) depth: usize,
    /// Whether line breaks are white space, as they are within brackets and parentheses.
    pub(super) multiline: bool,
}

fn is_name_start(character: char) -> bool {
    character == '_' || unicode_ident::is_xid_start(character)
}

/// Returns the identifier that `text` starts with, which may be empty.
pub(super) fn leading_name(text: &str) -> &str {
    if !text.starts_with(is_name_start) {
        return "";
    }
    let end = text.find(|c| c != '-' && !unicode_ident::is_xid_continue(c));
    &text[..end.unwrap_or(text.len())]
}

impl<'a> Parser<'a> {
    pub(super) fn new(source: &'a Source) -> Self {
        let text = source.text();
        Self {
            source,
            text,
            window: (0, text.len()),
            at: text.len() - text.strip_prefix('\u{feff}').unwrap_or(text).len(),
            depth: 0,
            multiline: false,
        }
    }

    /// Creates a parser for the decoded `text` of the JSON string at `span`.
    pub(super) fn embedded(text: &'a str, span: &'a Span, depth: usize) -> Self {
        Self {
            source: span.source(),
            text,
            window: (span.range().start + 1, span.range().end),
            at: 0,
            depth,
            multiline: true,
        }
    }

    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub(super) fn span(&self, start: usize, end: usize) -> Span {
        let (first, last) = self.window;
        let range = (first + start).min(last)..(first + end).min(last);
        self.source.span(range)
    }

    pub(super) fn span_from(&self, start: usize) -> Span {
        self.span(start, self.at)
    }

    /// Returns the offset of the next token. An unterminated `/*` counts as a token.
    fn token_start(&self) -> usize {
        let mut at = self.at;
        loop {
            at += match &self.text.as_bytes()[at..] {
                [b' ' | b'\t', ..] => 1,
                [b'\n', ..] | [b'\r', b'\n', ..] if self.multiline => 1,
                [b'#', ..] | [b'/', b'/', ..] => {
                    let comment = &self.text[at..];
                    comment.find('\n').unwrap_or(comment.len())
                }
                [b'/', b'*', ..] => match self.text[at + 2..].find("*/") {
                    Some(length) => length + 4,
                    None => return at,
                },
                _ => return at,
            };
        }
    }

    /// Returns the remaining text, starting at the next token. The cursor does not advance over the
    /// skipped white space, so a span that ends at the cursor has no trailing white space.
    pub(super) fn peek(&self) -> &'a str {
        &self.text[self.token_start()..]
    }

    /// Moves to the next token and returns its offset.
    pub(super) fn start(&mut self) -> usize {
        self.at = self.token_start();
        self.at
    }

    /// Moves to the next token that is not a line break, and returns its offset.
    pub(super) fn skip_lines(&mut self) -> usize {
        let outer = std::mem::replace(&mut self.multiline, true);
        self.start();
        self.multiline = outer;
        self.at
    }

    pub(super) fn at_line_end(&self) -> bool {
        let next = self.peek();
        next.is_empty() || next.starts_with('\n') || next.starts_with("\r\n")
    }

    pub(super) fn eat(&mut self, token: &str) -> bool {
        let start = self.token_start();
        let found = self.text[start..].starts_with(token);
        if found {
            self.at = start + token.len();
        }
        found
    }

    pub(super) fn eat_keyword(&mut self, keyword: &str) -> bool {
        leading_name(self.peek()) == keyword && self.eat(keyword)
    }

    /// Consumes the `=` of an assignment, but not the start of `==` or `=>`.
    pub(super) fn eat_equals(&mut self) -> bool {
        !matches!(self.peek().as_bytes(), [b'=', b'=' | b'>', ..]) && self.eat("=")
    }

    pub(super) fn expect(&mut self, token: &str, expected: &str) -> Parsed<()> {
        if self.eat(token) {
            Ok(())
        } else {
            Err(self.expected(expected))
        }
    }

    pub(super) fn ident(&mut self, expected: &str) -> Parsed<Ident> {
        let start = self.start();
        let name = leading_name(self.rest());
        if name.is_empty() {
            return Err(self.expected(expected));
        }
        self.at += name.len();
        Ok(Ident {
            name: name.into(),
            span: self.span_from(start),
        })
    }

    /// Returns an error about the next token, and moves to that token. `expected` is the start of
    /// the message, such as "expected a new line".
    pub(super) fn expected(&mut self, expected: &str) -> Box<Diagnostic> {
        let start = self.start();
        let rest = self.rest();
        if rest.starts_with("/*") {
            self.at = self.text.len();
            return self.error(start, start + 2, "unterminated comment", "Add `*/`.");
        }
        let first = rest.chars().next();
        let (found, length) = match (first, leading_name(rest)) {
            (None, _) => ("the end of the input".to_owned(), 0),
            _ if self.at_line_end() => ("the end of the line".to_owned(), 0),
            (Some('"'), _) => ("a string".to_owned(), 1),
            (Some(digit), _) if digit.is_ascii_digit() => ("a number".to_owned(), 1),
            (Some(other), "") if other.is_ascii_graphic() => (format!("`{other}`"), 1),
            (Some(other), "") => (format!("U+{:04X}", u32::from(other)), other.len_utf8()),
            (_, name) => (format!("`{name:.40}`"), name.len()),
        };
        let hint = match first {
            Some('\'' | '`' | '“' | '”') => "Strings are written in straight double quotes.",
            Some(';') => "Put each argument on its own line, without a semicolon.",
            Some('&' | '|' | '^') => "The logical operators are `&&` and `||`.",
            Some('$') => "Outside of a string, write the expression without `${` and `}`.",
            _ => "",
        };
        let summary = format!("{expected}, found {found}");
        self.error(start, start + length, &summary, hint)
    }

    pub(super) fn error(
        &self,
        start: usize,
        end: usize,
        summary: &str,
        detail: &'static str,
    ) -> Box<Diagnostic> {
        let error = Diagnostic::error(summary.to_owned()).with_detail(detail);
        Box::new(error.at(&self.span(start, end)))
    }

    /// Runs `parse` with the nesting depth increased by one, or fails at `MAX_DEPTH`. If
    /// `multiline` is set, line breaks count as white space during `parse`.
    pub(super) fn nested<T>(
        &mut self,
        multiline: bool,
        parse: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<T> {
        if self.depth >= MAX_DEPTH {
            return Err(too_deep(&self.span_from(self.at)));
        }
        let outer = std::mem::replace(&mut self.multiline, multiline);
        self.depth += 1;
        let result = parse(self);
        self.depth -= 1;
        self.multiline = outer;
        result
    }

    /// Creates the expression that extends from `start` to the current position.
    pub(super) fn node(&self, start: usize, kind: ExprKind) -> Parsed<Expr> {
        within_limit(Expr::new(kind, self.span_from(start)))
    }
}

/// Rejects an expression tree that is too deep. Limiting nesting is not enough, because a flat
/// chain such as `a + b + c` also deepens the tree.
pub(super) fn within_limit(expr: Expr) -> Parsed<Expr> {
    if expr.height() > MAX_DEPTH {
        return Err(too_deep(expr.span()));
    }
    Ok(expr)
}

fn too_deep(span: &Span) -> Box<Diagnostic> {
    let error = Diagnostic::error(format!("nested more than {MAX_DEPTH} levels deep")).with_detail(
        "Split the expression into local values. Each operator adds a level of nesting.",
    );
    Box::new(error.at(span))
}
