//! Rewrites YAML that PyYAML accepts but our parser rejects.
//!
//! PyYAML allows flow collections and quoted scalars to continue at any column, and treats a lone
//! `-` in a flow collection as a string. Our parser requires such lines to be indented and such a
//! `-` to be quoted. This module inserts the missing spaces and quotes, which do not change the
//! meaning for PyYAML. It tracks only brackets, quotes and columns.

use anneal_definition::{Limits, Position};

/// A run of characters inserted into the source.
#[derive(Clone, Copy, Debug)]
struct Insertion {
    /// The line on which spaces or quotes were inserted, counted in the rewritten YAML text.
    line: u32,
    column: u32,
    /// Running total of the padding characters added to this line, up to and including this
    /// insertion.
    total_in_line: u32,
}

/// An equivalent document in a layout that the parser accepts.
#[derive(Debug)]
pub(super) struct AdjustedSource {
    pub(super) text: String,
    insertions: Vec<Insertion>,
}

impl AdjustedSource {
    /// Inserts the indentation and quotes that our YAML parser requires but PyYAML does not.
    /// Returns `None` if nothing is missing, or if the result would exceed the limits.
    pub(super) fn new(text: &str, limits: &Limits) -> Option<Self> {
        let scanner = LayoutScanner::scan(text, limits);
        let length = text.len().saturating_add(scanner.bytes_missing);
        if scanner.limit_exceeded || scanner.missing.is_empty() || !limits.memory.grants(length) {
            return None;
        }
        let mut missing = scanner.missing;
        missing.sort_by_key(|missing| missing.at);
        Some(Self::apply_padding(text, &missing, length))
    }

    fn apply_padding(text: &str, missing: &[MissingPadding], length: usize) -> Self {
        let mut adjusted = Self {
            text: String::with_capacity(length),
            insertions: Vec::with_capacity(missing.len()),
        };
        let (mut copied, mut line, mut column, mut total_in_line) = (0, 1, 1, 0);
        for missing in missing {
            let between = &text[copied..missing.at];
            if let Some(last) = between.rfind('\n') {
                line += between.bytes().filter(|byte| *byte == b'\n').count() as u32;
                (column, total_in_line) = (1, 0);
                column += between[last + 1..].chars().count() as u32;
            } else {
                column += between.chars().count() as u32;
            }
            adjusted.text.push_str(between);
            copied = missing.at;
            let count = match missing.padding {
                Padding::Spaces(count) => {
                    adjusted.text.extend(std::iter::repeat_n(' ', count));
                    count as u32
                }
                Padding::Quote => {
                    adjusted.text.push('\'');
                    1
                }
            };
            total_in_line += count;
            adjusted.insertions.push(Insertion {
                line,
                column,
                total_in_line,
            });
            column += count;
        }
        adjusted.text.push_str(&text[copied..]);
        adjusted
    }

    /// Maps a position in the adjusted source back to the original source.
    pub(super) fn original_position(&self, position: Position) -> Position {
        let before = self.insertions.partition_point(|insertion| {
            (insertion.line, insertion.column) < (position.line, position.column)
        });
        let last = before.checked_sub(1).map(|last| self.insertions[last]);
        match last.filter(|insertion| insertion.line == position.line) {
            Some(insertion) => Position {
                line: position.line,
                column: position
                    .column
                    .saturating_sub(insertion.total_in_line)
                    .max(1),
            },
            None => position,
        }
    }
}

/// Finds an opening bracket before `end` that is unclosed or closed by the wrong kind of bracket.
/// Returns its position and the bracket.
pub(super) fn find_unclosed_bracket(
    text: &str,
    end: Position,
    limits: &Limits,
) -> Option<(Position, char)> {
    let scanner = LayoutScanner::scan(text, limits);
    if scanner.limit_exceeded {
        return None;
    }
    let innermost_first = scanner.open.iter().rev();
    let mut unclosed = scanner.first_mismatched.iter().chain(innermost_first);
    unclosed.find_map(|at| {
        let before = &text[..*at];
        let line_start = before.rfind('\n').map_or(0, |end| end + 1);
        let position = Position {
            line: before.bytes().filter(|byte| *byte == b'\n').count() as u32 + 1,
            column: before[line_start..].chars().count() as u32 + 1,
        };
        let is_before = (position.line, position.column) < (end.line, end.column);
        let bracket = text[*at..].chars().next()?;
        is_before.then_some((position, bracket))
    })
}

/// Padding that must be inserted at a byte offset.
struct MissingPadding {
    at: usize,
    padding: Padding,
}

enum Padding {
    Spaces(usize),
    Quote,
}

/// Finds the places in a YAML document where spaces or quotes must be inserted before our parser
/// accepts the document.
struct LayoutScanner<'a> {
    bytes: &'a [u8],
    at: usize,
    /// Zero-based column of the innermost enclosing key or `-`, or -1 at the top level.
    parent: isize,
    /// Set if the previous line ended inside a plain scalar. Lines indented beyond this column
    /// continue the scalar.
    continuation_column: Option<isize>,
    /// Byte offsets of the open brackets, innermost last.
    open: Vec<usize>,
    /// Byte offset of the first bracket that was closed by the wrong kind of bracket.
    first_mismatched: Option<usize>,
    missing: Vec<MissingPadding>,
    bytes_missing: usize,
    limits: &'a Limits,
    limit_exceeded: bool,
}

impl<'a> LayoutScanner<'a> {
    /// Scans `text` for places that need extra spaces or quotes. Stops early if adding these
    /// characters would exceed `limits`.
    fn scan(text: &'a str, limits: &'a Limits) -> Self {
        let mut scanner = Self {
            bytes: text.as_bytes(),
            at: 0,
            parent: -1,
            continuation_column: None,
            open: Vec::new(),
            first_mismatched: None,
            missing: Vec::new(),
            bytes_missing: 0,
            limits,
            limit_exceeded: false,
        };
        while scanner.at < scanner.bytes.len() && !scanner.limit_exceeded {
            scanner.line();
        }
        scanner
    }

    fn peek(&self) -> Option<u8> {
        self.peek_at(0)
    }

    fn peek_at(&self, ahead: usize) -> Option<u8> {
        self.bytes.get(self.at + ahead).copied()
    }

    /// Returns `true` if the byte at offset `ahead` is whitespace or past the end of the input.
    fn is_blank_at(&self, ahead: usize) -> bool {
        matches!(
            self.peek_at(ahead),
            None | Some(b' ' | b'\t' | b'\r' | b'\n')
        )
    }

    fn is_bracket_or_comma_at(&self, ahead: usize) -> bool {
        matches!(self.peek_at(ahead), Some(b',' | b'[' | b']' | b'{' | b'}'))
    }

    fn is_document_marker(&self) -> bool {
        let rest = &self.bytes[self.at..];
        (rest.starts_with(b"---") || rest.starts_with(b"...")) && self.is_blank_at(3)
    }

    /// Counts the consecutive spaces at the cursor.
    fn spaces(&self) -> usize {
        let rest = &self.bytes[self.at..];
        rest.iter().take_while(|byte| **byte == b' ').count()
    }

    fn skip_blanks(&mut self) {
        while let Some(b' ' | b'\t') = self.peek() {
            self.at += 1;
        }
    }

    fn skip_word(&mut self) {
        while !self.is_blank_at(0) {
            self.at += 1;
        }
    }

    /// Advances to the start of the next line.
    fn end_line(&mut self) {
        while let Some(byte) = self.peek() {
            self.at += 1;
            if byte == b'\n' {
                return;
            }
        }
    }

    fn record_padding(&mut self, at: usize, padding: Padding) {
        let bytes = match padding {
            Padding::Spaces(count) => count,
            Padding::Quote => 1,
        };
        self.bytes_missing = self.bytes_missing.saturating_add(bytes);
        let too_large =
            self.bytes.len().saturating_add(self.bytes_missing) > self.limits.text_bytes;
        let room = self.missing.capacity() - self.missing.len();
        let grown = self.missing.len().max(64) * size_of::<MissingPadding>();
        if too_large || (room == 0 && !self.limits.memory.grants(grown)) {
            self.limit_exceeded = true;
            return;
        }
        self.missing.push(MissingPadding { at, padding });
    }

    /// Scans a line in block context, including the continuation lines of its value.
    fn line(&mut self) {
        let start = self.at;
        self.at += self.spaces();
        let column = (self.at - start) as isize;
        if matches!(self.peek(), None | Some(b'\n' | b'\r')) {
            return self.end_line();
        }
        if self
            .continuation_column
            .is_some_and(|beyond| column > beyond)
        {
            return self.end_line();
        }
        self.continuation_column = None;
        if column == 0 && self.peek() == Some(b'%') {
            return self.end_line();
        }
        if column == 0 && self.is_document_marker() {
            self.parent = -1;
            self.at += 3;
        }
        self.content(start);
    }

    /// Scans the keys, `-` indicators and values on the current line. If a value spans several
    /// lines, continues to the end of its last line.
    fn content(&mut self, start: usize) {
        loop {
            self.skip_blanks();
            let column = (self.at - start) as isize;
            match self.peek() {
                None | Some(b'\n' | b'\r' | b'#') => return self.end_line(),
                Some(b'-' | b'?') if self.is_blank_at(1) => {
                    self.parent = column;
                    self.at += 1;
                }
                Some(b'&' | b'!') => self.skip_word(),
                Some(b'|' | b'>') => return self.block_scalar(),
                Some(quote @ (b'"' | b'\'')) => {
                    self.quoted(quote);
                    if !self.is_key(column) {
                        return self.end_line();
                    }
                }
                Some(b'[' | b'{') => {
                    self.flow_collection();
                    if !self.is_key(column) {
                        return self.end_line();
                    }
                }
                Some(_) => {
                    if !self.plain(column) {
                        return;
                    }
                }
            }
        }
    }

    /// Consumes a following `:` and returns `true` if the token that started at `column` is a key.
    fn is_key(&mut self, column: isize) -> bool {
        self.skip_blanks();
        let is_key = self.peek() == Some(b':') && self.is_blank_at(1);
        if is_key {
            self.at += 1;
            self.parent = column;
        }
        is_key
    }

    /// Scans a plain scalar that starts at `column`. Returns `true` if the scalar is a key;
    /// otherwise consumes the rest of the line.
    fn plain(&mut self, column: isize) -> bool {
        let mut after_blank = false;
        while let Some(byte) = self.peek() {
            match byte {
                b':' if self.is_blank_at(1) => return self.is_key(column),
                b'#' if after_blank => {
                    self.end_line();
                    return false;
                }
                b'\n' => break,
                _ => after_blank = matches!(byte, b' ' | b'\t'),
            }
            self.at += 1;
        }
        self.continuation_column = Some(self.parent);
        self.end_line();
        false
    }

    /// Skips a `|` or `>` block scalar, which spans all lines indented beyond its parent.
    fn block_scalar(&mut self) {
        self.end_line();
        while self.at < self.bytes.len() {
            let spaces = self.spaces();
            let is_empty = matches!(self.peek_at(spaces), None | Some(b'\n' | b'\r'));
            if !is_empty && spaces as isize <= self.parent {
                return;
            }
            self.end_line();
        }
    }

    /// Adds any missing indentation to the continuation line of a flow collection or quoted scalar.
    fn indent(&mut self) {
        let spaces = self.spaces();
        let is_empty = matches!(self.peek_at(spaces), None | Some(b'\n' | b'\r'));
        let expected = usize::try_from(self.parent + 1).unwrap_or_default();
        if !is_empty && spaces < expected && !self.is_document_marker() {
            self.record_padding(self.at, Padding::Spaces(expected - spaces));
        }
    }

    fn quoted(&mut self, quote: u8) {
        self.at += 1;
        while let Some(byte) = self.peek() {
            self.at += 1;
            match byte {
                b'\\' if quote == b'"' && !matches!(self.peek(), Some(b'\n' | b'\r')) => {
                    self.at += 1;
                }
                b'\n' => self.indent(),
                b'\'' if quote == b'\'' && self.peek() == Some(b'\'') => self.at += 1,
                _ if byte == quote => return,
                _ => {}
            }
        }
    }

    /// Scans a flow collection up to its matching closing bracket.
    fn flow_collection(&mut self) {
        while let Some(byte) = self.peek() {
            match byte {
                b'[' | b'{' => {
                    self.open.push(self.at);
                    self.at += 1;
                }
                b']' | b'}' => {
                    self.at += 1;
                    let opened = self.open.pop();
                    let is_mismatched = |at: &usize| (self.bytes[*at] == b'[') != (byte == b']');
                    self.first_mismatched = self.first_mismatched.or(opened.filter(is_mismatched));
                    if self.open.is_empty() {
                        return;
                    }
                }
                b'\n' => {
                    self.at += 1;
                    self.indent();
                }
                b' ' | b'\t' | b'\r' | b',' => self.at += 1,
                b'#' => {
                    while !matches!(self.peek(), None | Some(b'\n')) {
                        self.at += 1;
                    }
                }
                b'"' | b'\'' => self.quoted(byte),
                _ => self.flow_plain_scalar(),
            }
        }
    }

    /// Scans a plain scalar in a flow collection. Adds quotes if the scalar has a lone `-` before a
    /// bracket or comma.
    fn flow_plain_scalar(&mut self) {
        let start = self.at;
        let (mut end, mut after_blank, mut has_dash) = (start, true, false);
        while let Some(byte) = self.peek() {
            match byte {
                b',' | b'[' | b']' | b'{' | b'}' => break,
                b':' if self.is_blank_at(1) || self.is_bracket_or_comma_at(1) => break,
                b'#' if after_blank && self.at > start => break,
                b' ' | b'\t' | b'\r' => after_blank = true,
                b'\n' => {
                    self.at += 1;
                    self.indent();
                    after_blank = true;
                    continue;
                }
                _ => {
                    has_dash |= byte == b'-' && after_blank && self.is_bracket_or_comma_at(1);
                    after_blank = false;
                    end = self.at + 1;
                }
            }
            self.at += 1;
        }
        if self.at == start {
            self.at += 1;
        }
        if !has_dash {
            return;
        }
        self.record_padding(start, Padding::Quote);
        for at in start..end {
            if self.bytes[at] == b'\'' {
                self.record_padding(at, Padding::Quote);
            }
        }
        self.record_padding(end, Padding::Quote);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adjusted(text: &str) -> Option<String> {
        AdjustedSource::new(text, &Limits::default()).map(|adjusted| adjusted.text)
    }

    #[test]
    fn indents_only_flow_and_quoted_continuation_lines() {
        let text =
            "a:\n  b: [\n  x,\n]\n  c: \"one\ntwo\"\n  d: |\n    [\n    x\n  e: it's [\n   text\n";
        let expected = "a:\n  b: [\n   x,\n   ]\n  c: \"one\n   two\"\n  d: |\n    [\n    x\n  e: it's [\n   text\n";
        assert_eq!(adjusted(text).as_deref(), Some(expected));
        assert_eq!(adjusted("a: [x,\n  y]\nb: 'z'\n"), None);
    }

    #[test]
    fn quotes_lone_dash_before_comma_or_bracket() {
        assert_eq!(
            adjusted("a: [-, b -, c's -, -1, x-]").as_deref(),
            Some("a: ['-', 'b -', 'c''s -', -1, x-]")
        );
    }

    #[test]
    fn positions_map_back_to_original_source() {
        let adjusted = AdjustedSource::new("k:\n  ü: [-, b,\n c]", &Limits::default()).unwrap();
        assert_eq!(adjusted.text, "k:\n  ü: ['-', b,\n   c]");
        let original = |line, column| {
            let position = adjusted.original_position(Position { line, column });
            (position.line, position.column)
        };
        assert_eq!(original(2, 7), (2, 7));
        assert_eq!(original(2, 12), (2, 10));
        assert_eq!(original(3, 4), (3, 2));
        assert_eq!(original(1, 1), (1, 1));
    }
}
