//! Joins lines of console input into whole expressions.

use anneal_tf_syntax::MAX_SOURCE_BYTES;

/// An unclosed bracket, string, comment or heredoc in the console input.
enum Open {
    /// An open `(`, `[` or `{`, or a string interpolation such as `${`.
    Bracket,
    Quote,
    Comment,
    /// A heredoc, with its marker.
    Heredoc(String),
}

/// The lines of the current expression.
#[derive(Default)]
pub(super) struct Input {
    text: String,
    open: Vec<Open>,
}

impl Input {
    /// Returns whether the buffer holds an incomplete multi-line expression.
    pub(super) fn is_pending(&self) -> bool {
        !self.text.is_empty()
    }

    /// Returns the text entered so far, and resets the buffer for the next expression.
    pub(super) fn take(&mut self) -> String {
        std::mem::take(self).text
    }

    /// Adds a line without its line ending, and returns the expression if that is now complete. An
    /// expression continues while a bracket, comment or heredoc is open, and after a final `\`.
    pub(super) fn push(&mut self, line: &str) -> Option<String> {
        let in_heredoc = matches!(self.open.last(), Some(Open::Heredoc(_)));
        let continued = line.strip_suffix('\\').filter(|_| !in_heredoc);
        let line = continued.unwrap_or(line);
        self.scan(line);
        self.text.push_str(line);
        self.text.push('\n');
        let is_complete = match self.open.last() {
            None => continued.is_none(),
            // A quoted string cannot span lines, so more input cannot close the quote. Treat the
            // expression as complete, and let the parser report the error.
            Some(Open::Quote) => true,
            Some(_) => false,
        };
        (is_complete || self.text.len() > MAX_SOURCE_BYTES).then(|| self.take())
    }

    fn scan(&mut self, line: &str) {
        if let Some(Open::Heredoc(marker)) = self.open.last() {
            if line.trim() == marker {
                self.open.pop();
            }
            return;
        }
        let mut rest = line.as_bytes();
        while !rest.is_empty() {
            rest = &rest[self.step(rest)..];
        }
    }

    /// Scans the next token of the console input, and updates the list of open brackets, quotes and
    /// comments. Returns the number of bytes consumed from `rest`.
    fn step(&mut self, rest: &[u8]) -> usize {
        match (self.open.last(), rest) {
            (Some(Open::Comment), [b'*', b'/', ..]) => self.close(2),
            (Some(Open::Quote), [b'"', ..]) => self.close(1),
            (Some(Open::Quote), [b'\\', _, ..]) => 2,
            (Some(Open::Quote), [b'$', b'$', b'{', ..] | [b'%', b'%', b'{', ..]) => 3,
            (Some(Open::Quote), [b'$' | b'%', b'{', ..]) => self.begin(Open::Bracket, 2),
            (Some(Open::Comment | Open::Quote), _) => 1,
            (_, [b'#', ..] | [b'/', b'/', ..]) => rest.len(),
            (_, [b'/', b'*', ..]) => self.begin(Open::Comment, 2),
            (_, [b'"', ..]) => self.begin(Open::Quote, 1),
            (_, [b'(' | b'[' | b'{', ..]) => self.begin(Open::Bracket, 1),
            (_, [b')' | b']' | b'}', ..]) => self.close(1),
            (_, [b'<', b'<', b'-', marker @ ..] | [b'<', b'<', marker @ ..]) => {
                let marker = String::from_utf8_lossy(marker);
                if anneal_tf_syntax::is_identifier(&marker) {
                    self.begin(Open::Heredoc(marker.into_owned()), rest.len())
                } else {
                    rest.len()
                }
            }
            _ => 1,
        }
    }

    fn begin(&mut self, open: Open, length: usize) -> usize {
        self.open.push(open);
        length
    }

    fn close(&mut self, length: usize) -> usize {
        self.open.pop();
        length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expression_ends_with_its_last_line() {
        let expressions = [
            "1",
            "]",
            "\"unterminated [",
            "\"\\\"( $${\" # (",
            "[\n\n  { a = \"}]\" }, // ]\n]",
            "\"${max(\n1)}\"",
            "1 /* (\n*/",
            "<<-EOT\n  (\\\n  EOT",
            "1 + \\\n2",
        ];
        for expression in expressions {
            let mut input = Input::default();
            let mut lines = expression.lines().peekable();
            while let Some(line) = lines.next() {
                let is_last = lines.peek().is_none();
                assert_eq!(input.push(line).is_some(), is_last, "{expression}");
            }
        }
    }
}
