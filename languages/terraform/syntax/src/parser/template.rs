//! Splits quoted strings, heredocs and template files into literal text, `${...}` interpolations
//! and `%{...}` directives.

use super::{
    cursor::{Parsed, Parser, leading_name},
    directive::{Piece, PieceKind},
};
use crate::{diagnostic::Diagnostic, expr::ExprKind};

#[derive(Clone, Copy, PartialEq)]
enum Delimiter<'a> {
    Quote,
    /// The template is a heredoc, which ends at a line that contains only this marker, such as
    /// `EOT`.
    Heredoc(&'a str),
    EndOfInput,
}

fn starts_sequence(text: &str) -> bool {
    matches!(text.as_bytes(), [b'$' | b'%', b'{', ..])
}

/// Removes the common indentation from the lines of a `<<-` heredoc. Blank lines are left
/// unchanged. If a `~` strip marker has removed a line break, the following text counts as part of
/// the previous line.
fn remove_indentation(pieces: &mut [Piece]) {
    let mut shared = usize::MAX;
    let mut indented = Vec::new();
    let mut starts_line = true;
    for piece in pieces {
        let PieceKind::Text(text) = &mut piece.kind else {
            if std::mem::take(&mut starts_line) {
                return;
            }
            continue;
        };
        let ends_line = text.ends_with('\n');
        let is_blank = ends_line && text.trim_start().is_empty();
        if std::mem::replace(&mut starts_line, ends_line) && !is_blank {
            shared = shared.min(text.chars().take_while(|c| c.is_whitespace()).count());
            indented.push(text);
        }
    }
    for text in indented {
        let bytes: usize = text.chars().take(shared).map(char::len_utf8).sum();
        text.drain(..bytes);
    }
}

impl<'a> Parser<'a> {
    pub(super) fn quoted(&mut self) -> Parsed<ExprKind> {
        let start = self.at;
        self.at += 1;
        let pieces = self.pieces(start, Delimiter::Quote)?;
        self.assemble(pieces)
    }

    pub(super) fn heredoc(&mut self) -> Parsed<ExprKind> {
        let start = self.at;
        let indented = self.rest().starts_with("<<-");
        self.at += 2 + usize::from(indented);
        let marker = leading_name(self.rest());
        self.at += marker.len();
        let line_break = ["\n", "\r\n"].iter().find(|b| self.rest().starts_with(**b));
        let Some(line_break) = line_break.filter(|_| !marker.is_empty()) else {
            let hint = "Write `<<` or `<<-`, then a name such as `EOT`, then a line break.";
            return Err(self.error(start, self.at, "invalid start of a heredoc", hint));
        };
        self.at += line_break.len();
        let mut pieces = self.pieces(start, Delimiter::Heredoc(marker))?;
        if indented {
            remove_indentation(&mut pieces);
        }
        self.assemble(pieces)
    }

    /// Parses the rest of the input as a template without delimiters.
    pub(super) fn bare_template(&mut self) -> Parsed<ExprKind> {
        let pieces = self.pieces(self.at, Delimiter::EndOfInput)?;
        self.assemble(pieces)
    }

    /// Splits a template into literal text, interpolations and directives, and consumes the closing
    /// `delimiter`.
    ///
    /// In heredocs and template files, each line of text is a separate piece. A `~` strip marker
    /// trims only the adjacent piece, and so removes at most one line break.
    fn pieces(&mut self, opening: usize, delimiter: Delimiter<'a>) -> Parsed<Vec<Piece>> {
        let mut pieces: Vec<Piece> = Vec::new();
        let mut strip_next = false;
        while !self.eat_delimiter(opening, delimiter)? {
            let start = self.at;
            let kind = if starts_sequence(self.rest()) {
                if self.rest()[2..].starts_with('~')
                    && let Some(PieceKind::Text(text)) = pieces.last_mut().map(|p| &mut p.kind)
                {
                    text.truncate(text.trim_end().len());
                }
                let kind = self.nested(true, Self::sequence)?;
                strip_next = self.text[..self.at].ends_with("~}");
                kind
            } else {
                let mut text = self.literal_text(delimiter == Delimiter::Quote)?;
                if std::mem::take(&mut strip_next) {
                    text.drain(..text.len() - text.trim_start().len());
                }
                PieceKind::Text(text)
            };
            let end = self.at;
            pieces.push(Piece { kind, start, end });
        }
        Ok(pieces)
    }

    fn eat_delimiter(&mut self, opening: usize, delimiter: Delimiter<'a>) -> Parsed<bool> {
        let rest = self.rest();
        match delimiter {
            Delimiter::EndOfInput => Ok(rest.is_empty()),
            Delimiter::Quote if rest.is_empty() || rest.starts_with(['\r', '\n']) => {
                let hint = "Close the string on the same line. For a multi-line string, use a \
                            heredoc or newline escapes.";
                Err(self.error(opening, opening + 1, "unterminated string", hint))
            }
            Delimiter::Quote => {
                let closed = rest.starts_with('"');
                self.at += usize::from(closed);
                Ok(closed)
            }
            Delimiter::Heredoc(marker) if rest.is_empty() => {
                let summary = format!("unterminated heredoc `{marker}`");
                let hint = "End the heredoc with a line that holds only its marker, followed by \
                            a line break.";
                Err(self.error(opening, opening + 2, &summary, hint))
            }
            Delimiter::Heredoc(marker) => {
                if self.text[..self.at].ends_with('\n')
                    && let Some((line, _)) = rest.split_once('\n')
                    && line.trim() == marker
                {
                    self.at += line.len();
                    return Ok(true);
                }
                Ok(false)
            }
        }
    }

    /// Reads literal text up to the next `${`, `%{`, closing quote or end of the line.
    fn literal_text(&mut self, quoted: bool) -> Parsed<String> {
        let mut text = String::new();
        loop {
            let rest = self.rest();
            let special = |byte| match byte {
                b'$' | b'%' | b'\n' => true,
                b'"' | b'\\' | b'\r' => quoted,
                _ => false,
            };
            let plain = rest.bytes().position(special).unwrap_or(rest.len());
            text.push_str(&rest[..plain]);
            self.at += plain;
            match &rest.as_bytes()[plain..] {
                [b'$', b'$', b'{', ..] | [b'%', b'%', b'{', ..] => {
                    text.push_str(&rest[plain + 1..plain + 3]);
                    self.at += 3;
                }
                [b'$' | b'%', b'{', ..] => return Ok(text),
                [sign @ (b'$' | b'%'), ..] => {
                    text.push(char::from(*sign));
                    self.at += 1;
                }
                [b'\\', ..] => text.push(self.escape()?),
                [b'\n', ..] if !quoted => {
                    self.at += 1;
                    return Ok(text + "\n");
                }
                _ => return Ok(text),
            }
        }
    }

    fn escape(&mut self) -> Parsed<char> {
        let rest = self.rest();
        let unicode = |length: usize| {
            let digits = rest.get(2..length).filter(|text| !text.starts_with('+'))?;
            char::from_u32(u32::from_str_radix(digits, 16).ok()?)
        };
        let (character, length) = match rest.as_bytes().get(1) {
            Some(b'n') => (Some('\n'), 2),
            Some(b'r') => (Some('\r'), 2),
            Some(b't') => (Some('\t'), 2),
            Some(b'"') => (Some('"'), 2),
            Some(b'\\') => (Some('\\'), 2),
            Some(b'u') => (unicode(6), 6),
            Some(b'U') => (unicode(10), 10),
            _ => (None, 2),
        };
        let Some(character) = character else {
            let hint = "Valid escape sequences are \\n, \\r, \\t, \\\", \\\\, \\uNNNN and \
                 \\UNNNNNNNN. Write `$${` for a literal `${`.";
            return Err(self.error(self.at, self.at + 2, "invalid escape sequence", hint));
        };
        self.at += length;
        Ok(character)
    }

    /// Parses `${ ... }` or `%{ ... }`.
    fn sequence(&mut self) -> Parsed<PieceKind> {
        let is_interpolation = self.rest().starts_with('$');
        self.at += 2;
        self.at += usize::from(self.rest().starts_with('~'));
        let kind = if is_interpolation {
            PieceKind::Interpolation(self.expression()?)
        } else {
            self.directive()?
        };
        if !self.eat("~}") && !self.eat("}") {
            return Err(self.unclosed_sequence());
        }
        Ok(kind)
    }

    fn unclosed_sequence(&mut self) -> Box<Diagnostic> {
        let mut error = self.expected("expected `}` to close the template sequence");
        error.detail = "For a literal `${` or `%{`, write `$${` or `%%{`.".into();
        error
    }
}
