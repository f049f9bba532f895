//! PyYAML lets lists and maps in brackets, and quoted text, go on at any column, and takes a lone `-` in brackets for text. The
//! parser wants such lines indented and such a `-` quoted. Here the spaces and quotes are put in that mean nothing to
//! PyYAML. Looks at brackets, quotes and columns, and knows nothing of what is between them.

use anneal_definition::{Limits, Position};

/// Characters that were put in.
#[derive(Clone, Copy, Debug)]
struct PutIn {
    /// Where they begin now.
    line: u32,
    column: u32,
    /// How many there are in this line, up to and with these.
    so_far: u32,
}

/// A text that says the same in a layout that the parser takes.
#[derive(Debug)]
pub(super) struct Adjusted {
    pub(super) text: String,
    put_in: Vec<PutIn>,
}

impl Adjusted {
    /// Of a text that the parser refused for its layout; none if nothing can be put in.
    pub(super) fn of(text: &str, limits: &Limits) -> Option<Self> {
        let reader = Reader::at_end_of(text, limits);
        let length = text.len().saturating_add(reader.bytes_missing);
        if reader.gave_up || reader.missing.is_empty() || !limits.memory.grants(length) {
            return None;
        }
        let mut missing = reader.missing;
        missing.sort_by_key(|missing| missing.at);
        Some(Self::with(text, &missing, length))
    }

    fn with(text: &str, missing: &[Missing], length: usize) -> Self {
        let mut adjusted = Self {
            text: String::with_capacity(length),
            put_in: Vec::with_capacity(missing.len()),
        };
        let (mut copied, mut line, mut column, mut so_far) = (0, 1, 1, 0);
        for missing in missing {
            let between = &text[copied..missing.at];
            if let Some(last) = between.rfind('\n') {
                line += between.bytes().filter(|byte| *byte == b'\n').count() as u32;
                (column, so_far) = (1, 0);
                column += between[last + 1..].chars().count() as u32;
            } else {
                column += between.chars().count() as u32;
            }
            adjusted.text.push_str(between);
            copied = missing.at;
            let count = match missing.what {
                What::Spaces(count) => {
                    adjusted.text.extend(std::iter::repeat_n(' ', count));
                    count as u32
                }
                What::Quote => {
                    adjusted.text.push('\'');
                    1
                }
            };
            so_far += count;
            adjusted.put_in.push(PutIn {
                line,
                column,
                so_far,
            });
            column += count;
        }
        adjusted.text.push_str(&text[copied..]);
        adjusted
    }

    /// Where something stood in the text as it was.
    pub(super) fn original(&self, position: Position) -> Position {
        let before = self
            .put_in
            .partition_point(|put| (put.line, put.column) < (position.line, position.column));
        let last = before.checked_sub(1).map(|last| self.put_in[last]);
        match last.filter(|put| put.line == position.line) {
            Some(put) => Position {
                line: position.line,
                column: position.column.saturating_sub(put.so_far).max(1),
            },
            None => position,
        }
    }
}

/// A bracket before a place in a text that is not closed, or by one of the other kind; and where it is.
pub(super) fn unclosed_before(
    text: &str,
    end: Position,
    limits: &Limits,
) -> Option<(Position, char)> {
    let reader = Reader::at_end_of(text, limits);
    if reader.gave_up {
        return None;
    }
    let innermost_first = reader.open.iter().rev();
    let mut unclosed = reader.closed_by_other.iter().chain(innermost_first);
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

/// What has to be put in before a byte.
struct Missing {
    at: usize,
    what: What,
}

enum What {
    Spaces(usize),
    Quote,
}

/// Finds where something is missing, line by line.
struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    /// Column of the innermost key or `-` around, from 0; -1 if there is none.
    parent: isize,
    /// The last line ended within unquoted text: lines further right than this column go on with it.
    goes_on_beyond: Option<isize>,
    /// Where the brackets are that are open, the innermost last.
    open: Vec<usize>,
    /// Where the first bracket is that one of the other kind closed.
    closed_by_other: Option<usize>,
    missing: Vec<Missing>,
    bytes_missing: usize,
    limits: &'a Limits,
    gave_up: bool,
}

impl<'a> Reader<'a> {
    /// After all of a text, unless what is missing there is too much.
    fn at_end_of(text: &'a str, limits: &'a Limits) -> Self {
        let mut reader = Self {
            bytes: text.as_bytes(),
            at: 0,
            parent: -1,
            goes_on_beyond: None,
            open: Vec::new(),
            closed_by_other: None,
            missing: Vec::new(),
            bytes_missing: 0,
            limits,
            gave_up: false,
        };
        while reader.at < reader.bytes.len() && !reader.gave_up {
            reader.line();
        }
        reader
    }

    fn peek(&self) -> Option<u8> {
        self.peek_at(0)
    }

    fn peek_at(&self, ahead: usize) -> Option<u8> {
        self.bytes.get(self.at + ahead).copied()
    }

    /// Whether a space, the end of the line or that of the text follows.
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

    /// Spaces from here on.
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

    /// To the first byte of the next line.
    fn end_line(&mut self) {
        while let Some(byte) = self.peek() {
            self.at += 1;
            if byte == b'\n' {
                return;
            }
        }
    }

    fn put_in(&mut self, at: usize, what: What) {
        let bytes = match what {
            What::Spaces(count) => count,
            What::Quote => 1,
        };
        self.bytes_missing = self.bytes_missing.saturating_add(bytes);
        let too_large =
            self.bytes.len().saturating_add(self.bytes_missing) > self.limits.text_bytes;
        let room = self.missing.capacity() - self.missing.len();
        let grown = self.missing.len().max(64) * size_of::<Missing>();
        if too_large || (room == 0 && !self.limits.memory.grants(grown)) {
            self.gave_up = true;
            return;
        }
        self.missing.push(Missing { at, what });
    }

    /// One line outside of brackets and quotes, and all that what begins in it goes on for.
    fn line(&mut self) {
        let start = self.at;
        self.at += self.spaces();
        let column = (self.at - start) as isize;
        if matches!(self.peek(), None | Some(b'\n' | b'\r')) {
            return self.end_line();
        }
        if self.goes_on_beyond.is_some_and(|beyond| column > beyond) {
            return self.end_line();
        }
        self.goes_on_beyond = None;
        if column == 0 && self.peek() == Some(b'%') {
            return self.end_line();
        }
        if column == 0 && self.is_document_marker() {
            self.parent = -1;
            self.at += 3;
        }
        self.content(start);
    }

    /// Keys, `-` and values from here on, to the end of the line in which the last value ends.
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
                Some(b'|' | b'>') => return self.block_text(),
                Some(quote @ (b'"' | b'\'')) => {
                    self.quoted(quote);
                    if !self.is_key(column) {
                        return self.end_line();
                    }
                }
                Some(b'[' | b'{') => {
                    self.in_brackets();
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

    /// Whether what has just ended was a key, which began at this column.
    fn is_key(&mut self, column: isize) -> bool {
        self.skip_blanks();
        let is_key = self.peek() == Some(b':') && self.is_blank_at(1);
        if is_key {
            self.at += 1;
            self.parent = column;
        }
        is_key
    }

    /// Unquoted text within this line. Whether it is a key, which began at this column; else the line is read to its end.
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
        self.goes_on_beyond = Some(self.parent);
        self.end_line();
        false
    }

    /// Text after `|` or `>`: all lines that are further right than what it belongs to.
    fn block_text(&mut self) {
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

    /// Indents the line that begins here, which goes on with what is in brackets or quotes.
    fn indent(&mut self) {
        let spaces = self.spaces();
        let is_empty = matches!(self.peek_at(spaces), None | Some(b'\n' | b'\r'));
        let wanted = usize::try_from(self.parent + 1).unwrap_or_default();
        if !is_empty && spaces < wanted && !self.is_document_marker() {
            self.put_in(self.at, What::Spaces(wanted - spaces));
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

    /// From an opening bracket to the one that closes it.
    fn in_brackets(&mut self) {
        while let Some(byte) = self.peek() {
            match byte {
                b'[' | b'{' => {
                    self.open.push(self.at);
                    self.at += 1;
                }
                b']' | b'}' => {
                    self.at += 1;
                    let opened = self.open.pop();
                    let is_other = |at: &usize| (self.bytes[*at] == b'[') != (byte == b']');
                    self.closed_by_other = self.closed_by_other.or(opened.filter(is_other));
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
                _ => self.plain_in_brackets(),
            }
        }
    }

    /// Unquoted text, which is quoted if it has a lone `-` before a bracket or comma.
    fn plain_in_brackets(&mut self) {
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
        self.put_in(start, What::Quote);
        for at in start..end {
            if self.bytes[at] == b'\'' {
                self.put_in(at, What::Quote);
            }
        }
        self.put_in(end, What::Quote);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adjusted(text: &str) -> Option<String> {
        Adjusted::of(text, &Limits::default()).map(|adjusted| adjusted.text)
    }

    #[test]
    fn only_lines_in_brackets_and_quotes_are_indented() {
        let text =
            "a:\n  b: [\n  x,\n]\n  c: \"one\ntwo\"\n  d: |\n    [\n    x\n  e: it's [\n   text\n";
        let wanted = "a:\n  b: [\n   x,\n   ]\n  c: \"one\n   two\"\n  d: |\n    [\n    x\n  e: it's [\n   text\n";
        assert_eq!(adjusted(text).as_deref(), Some(wanted));
        assert_eq!(adjusted("a: [x,\n  y]\nb: 'z'\n"), None);
    }

    #[test]
    fn a_lone_dash_before_a_comma_or_bracket_is_quoted() {
        assert_eq!(
            adjusted("a: [-, b -, c's -, -1, x-]").as_deref(),
            Some("a: ['-', 'b -', 'c''s -', -1, x-]")
        );
    }

    #[test]
    fn places_are_those_of_the_text_as_it_was() {
        let adjusted = Adjusted::of("k:\n  ü: [-, b,\n c]", &Limits::default()).unwrap();
        assert_eq!(adjusted.text, "k:\n  ü: ['-', b,\n   c]");
        let original = |line, column| {
            let position = adjusted.original(Position { line, column });
            (position.line, position.column)
        };
        assert_eq!(original(2, 7), (2, 7));
        assert_eq!(original(2, 12), (2, 10));
        assert_eq!(original(3, 4), (3, 2));
        assert_eq!(original(1, 1), (1, 1));
    }
}
