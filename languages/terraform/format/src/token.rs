//! Splits a valid source into the tokens that the layout arranges.
//!
//! The parser reads text directly and drops comments, so the formatter has its own scanner. The
//! scanner does not report errors: its input has already been parsed.

/// The classes of tokens that the layout tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Name,
    Number,
    /// An operator or a separator.
    Symbol,
    /// `(`, `[`, `{`, `${` or `%{`.
    Open,
    /// `)`, `]`, `}`, or the end of a template sequence.
    Close,
    /// The opening quote of a string.
    StringStart,
    /// The first line of a heredoc, from `<<` to the line break.
    HeredocStart,
    /// Literal text in a string or a heredoc.
    Text,
    /// The closing quote of a string, or the closing marker of a heredoc.
    TemplateEnd,
    /// A `#` or `//` comment includes its line break.
    Comment,
    LineBreak,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
    /// The byte offset of `text` in the source.
    pub(crate) start: usize,
    /// Whether the token opens or closes a `${…}` or `%{…}` sequence.
    pub(crate) delimits_sequence: bool,
}

impl Token<'_> {
    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Returns whether the token is this operator, separator or plain bracket.
    pub(crate) fn is(&self, punctuation: &str) -> bool {
        matches!(self.kind, Kind::Symbol | Kind::Open | Kind::Close)
            && !self.delimits_sequence
            && self.text == punctuation
    }

    /// Line breaks within heredocs and `/* */` comments do not end a line of the layout.
    pub(crate) fn ends_line(&self) -> bool {
        matches!(self.kind, Kind::LineBreak | Kind::Comment) && self.text.ends_with('\n')
    }
}

/// A construct that the scanner has entered and not yet left.
#[derive(Clone, Copy, PartialEq)]
enum Context<'a> {
    Braces,
    Sequence,
    String,
    Heredoc { marker: &'a str },
}

const LONG_SYMBOLS: [&str; 9] = ["...", "==", "!=", "<=", ">=", "&&", "||", "::", "=>"];

struct Scanner<'a> {
    source: &'a str,
    at: usize,
    contexts: Vec<Context<'a>>,
    tokens: Vec<Token<'a>>,
}

pub(crate) fn scan(source: &str) -> Vec<Token<'_>> {
    let mut scanner = Scanner {
        source,
        at: source.len() - source.trim_start_matches('\u{feff}').len(),
        contexts: Vec::new(),
        tokens: Vec::new(),
    };
    while scanner.at < source.len() {
        match scanner.contexts.last() {
            Some(Context::String) => scanner.string_part(),
            Some(&Context::Heredoc { marker }) => scanner.heredoc_part(marker),
            _ => scanner.code(),
        }
    }
    scanner.tokens
}

impl<'a> Scanner<'a> {
    fn rest(&self) -> &'a str {
        &self.source[self.at..]
    }

    fn take(&mut self, kind: Kind, length: usize) {
        let delimits_sequence = matches!(kind, Kind::Open | Kind::Close)
            && self.rest().starts_with(['$', '%', '~', '}'])
            && self.contexts.last() == Some(&Context::Sequence);
        self.tokens.push(Token {
            kind,
            text: &self.rest()[..length],
            start: self.at,
            delimits_sequence,
        });
        self.at += length;
    }

    fn enter(&mut self, context: Context<'a>, kind: Kind, length: usize) {
        self.contexts.push(context);
        self.take(kind, length);
    }

    fn leave(&mut self, kind: Kind, length: usize) {
        self.take(kind, length);
        self.contexts.pop();
    }

    fn code(&mut self) {
        let rest = self.rest();
        match rest.as_bytes() {
            [b' ' | b'\t', ..] => self.at += 1,
            [b'\n', ..] | [b'\r', b'\n', ..] => self.take(Kind::LineBreak, line(rest).len()),
            [b'#', ..] | [b'/', b'/', ..] => self.take(Kind::Comment, line(rest).len()),
            [b'/', b'*', ..] => {
                let length = rest[2..].find("*/").map_or(rest.len(), |end| end + 4);
                self.take(Kind::Comment, length);
            }
            [b'"', ..] => self.enter(Context::String, Kind::StringStart, 1),
            [b'<', b'<', ..] => {
                let marker = line(rest).trim_start_matches(['<', '-']).trim_end();
                let length = line(rest).len();
                self.enter(Context::Heredoc { marker }, Kind::HeredocStart, length);
            }
            [b'{', ..] => self.enter(Context::Braces, Kind::Open, 1),
            [b'}', ..] => self.leave(Kind::Close, 1),
            [b'~', b'}', ..] => self.leave(Kind::Close, 2),
            [b'(' | b'[', ..] => self.take(Kind::Open, 1),
            [b')' | b']', ..] => self.take(Kind::Close, 1),
            [b'0'..=b'9', ..] => self.take(Kind::Number, number_length(rest)),
            [first, ..] if *first != b'-' && is_name_byte(*first) => {
                let length = rest.bytes().take_while(|byte| is_name_byte(*byte)).count();
                self.take(Kind::Name, length);
            }
            _ => {
                let long = LONG_SYMBOLS
                    .iter()
                    .find(|symbol| rest.starts_with(**symbol));
                self.take(Kind::Symbol, long.map_or(1, |symbol| symbol.len()));
            }
        }
    }

    fn string_part(&mut self) {
        if self.rest().starts_with('"') {
            self.leave(Kind::TemplateEnd, 1);
        } else {
            self.template_part(true);
        }
    }

    fn heredoc_part(&mut self, marker: &str) {
        let starts_line = self.source[..self.at].ends_with('\n');
        match starts_line.then(|| line(self.rest())) {
            Some(line) if line.trim() == marker => {
                self.leave(Kind::TemplateEnd, line.trim_end_matches(['\r', '\n']).len());
            }
            _ => self.template_part(false),
        }
    }

    /// Takes the start of a sequence, or the text before the next one.
    fn template_part(&mut self, quoted: bool) {
        match self.rest().as_bytes() {
            [b'$' | b'%', b'{', b'~', ..] => self.enter(Context::Sequence, Kind::Open, 3),
            [b'$' | b'%', b'{', ..] => self.enter(Context::Sequence, Kind::Open, 2),
            bytes => self.take(Kind::Text, text_length(bytes, quoted)),
        }
    }
}

/// Returns the first line of `text`, with its line break.
fn line(text: &str) -> &str {
    text.split_inclusive('\n').next().unwrap_or(text)
}

/// In valid code, only names contain characters outside of ASCII.
fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-') || !byte.is_ascii()
}

fn number_length(text: &str) -> usize {
    let mut length = 0;
    loop {
        length += match &text.as_bytes()[length..] {
            [b'0'..=b'9', ..] => 1,
            [b'.' | b'e' | b'E', b'0'..=b'9', ..] => 2,
            [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => 3,
            _ => return length,
        };
    }
}

/// Returns the length of the literal text before a sequence, a closing quote or the next line.
fn text_length(bytes: &[u8], quoted: bool) -> usize {
    let mut length = 0;
    loop {
        length += match &bytes[length..] {
            [b'$', b'$', b'{', ..] | [b'%', b'%', b'{', ..] => 3,
            [] | [b'$' | b'%', b'{', ..] => return length,
            [b'"', ..] if quoted => return length,
            [b'\\', _, ..] if quoted => 2,
            [b'\n', ..] => return length + 1,
            _ => 1,
        };
    }
}
