//! Splits a YAQL expression into tokens.

use crate::failure::{YaqlError, YaqlResult};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    Null,
    True,
    False,
    Int(i128),
    Float(f64),
    /// A quoted string literal.
    Text(String),
    /// An identifier, or a keyword operator such as `and`.
    Word(String),
    /// An identifier directly followed by `(`. The token includes the parenthesis.
    Call(String),
    /// A variable reference `$name`, stored without the `$`.
    Variable(String),
    Symbol(&'static str),
}

/// Operators and punctuation. Longer symbols come first so that the longest match wins.
const SYMBOLS: &[&str] = &[
    "=>", "->", "?.", "=~", "!~", ">=", "<=", "!=", "=", ">", "<", "+", "-", "*", "/", ".", ",",
    "(", ")", "[", "]", "{", "}",
];

/// Tokenizes `text`. Each token is paired with the character offset at which it starts.
pub(super) fn tokenize(text: &str) -> YaqlResult<Vec<(usize, Token)>> {
    let characters: Vec<char> = text.chars().collect();
    let mut lexer = Lexer {
        rest: &characters,
        length: characters.len(),
    };
    let mut found = Vec::new();
    loop {
        lexer.take_while(|c| matches!(c, ' ' | '\t' | '\r' | '\n'));
        let at = lexer.offset();
        let Some(first) = lexer.rest.first() else {
            return Ok(found);
        };
        let token = match first {
            '$' => {
                lexer.rest = &lexer.rest[1..];
                Token::Variable(lexer.take_while(is_identifier_char))
            }
            '\'' | '"' | '`' => lexer.quoted(*first)?,
            '0'..='9' => lexer.number()?,
            c if is_identifier_char(*c) => lexer.word(),
            _ => lexer.symbol()?,
        };
        found.push((at, token));
    }
}

fn is_identifier_char(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

struct Lexer<'c> {
    rest: &'c [char],
    length: usize,
}

impl Lexer<'_> {
    fn offset(&self) -> usize {
        self.length - self.rest.len()
    }

    fn take_while(&mut self, predicate: impl Fn(char) -> bool) -> String {
        let end = self.rest.iter().position(|c| !predicate(*c));
        let (taken, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        taken.iter().collect()
    }

    fn word(&mut self) -> Token {
        let word = self.take_while(is_identifier_char);
        match word.as_str() {
            "null" => Token::Null,
            "true" => Token::True,
            "false" => Token::False,
            // Keyword operators are never function calls, even before a parenthesis.
            "and" | "or" | "not" | "in" | "mod" => Token::Word(word),
            _ if self.rest.first() == Some(&'(') => {
                self.rest = &self.rest[1..];
                Token::Call(word)
            }
            _ => Token::Word(word),
        }
    }

    fn number(&mut self) -> YaqlResult<Token> {
        let at = self.offset();
        let mut digits = self.take_while(|c| c.is_ascii_digit());
        let is_float = matches!(self.rest, ['.', next, ..] if next.is_ascii_digit());
        if is_float {
            self.rest = &self.rest[1..];
            digits.push('.');
            digits.push_str(&self.take_while(|c| c.is_ascii_digit()));
        }
        let read = if is_float {
            digits.parse().ok().map(Token::Float)
        } else {
            digits.parse().ok().map(Token::Int)
        };
        match read {
            Some(number) if !self.rest.first().is_some_and(|c| is_identifier_char(*c)) => {
                Ok(number)
            }
            _ => Err(YaqlError::new(at, "invalid number")),
        }
    }

    fn symbol(&mut self) -> YaqlResult<Token> {
        let is_next = |symbol: &&&str| {
            let mut rest = self.rest.iter();
            symbol.chars().all(|c| rest.next() == Some(&c))
        };
        let Some(symbol) = SYMBOLS.iter().find(is_next) else {
            let message = format!("unexpected character {:?}", self.rest[0]);
            return Err(YaqlError::new(self.offset(), message));
        };
        self.rest = &self.rest[symbol.len()..];
        Ok(Token::Symbol(symbol))
    }

    /// Reads a string literal. Strings in backticks are raw, except that an escaped backtick does
    /// not end the string.
    fn quoted(&mut self, quote: char) -> YaqlResult<Token> {
        let at = self.offset();
        self.rest = &self.rest[1..];
        let mut text = String::new();
        loop {
            let Some((c, rest)) = self.rest.split_first() else {
                return Err(YaqlError::new(
                    at,
                    format!("unterminated string: missing closing {quote}"),
                ));
            };
            self.rest = rest;
            match c {
                c if *c == quote => return Ok(Token::Text(text)),
                '\\' if quote == '`' && rest.first() == Some(&'`') => {
                    self.rest = &rest[1..];
                    text.push('`');
                }
                '\\' if quote != '`' => self.escaped(&mut text),
                c => text.push(*c),
            }
        }
    }

    /// Reads the escape sequence after a backslash. If the sequence is invalid, the backslash is
    /// kept literally.
    fn escaped(&mut self, text: &mut String) {
        let Some((c, rest)) = self.rest.split_first() else {
            return;
        };
        let plain = match c {
            '\\' | '\'' | '"' => *c,
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            'x' | 'u' | 'U' => {
                let length = match c {
                    'x' => 2,
                    'u' => 4,
                    _ => 8,
                };
                let digits: String = rest.iter().take(length).collect();
                let code = u32::from_str_radix(&digits, 16).ok();
                let Some(c) = code
                    .and_then(char::from_u32)
                    .filter(|_| digits.len() == length)
                else {
                    text.push('\\');
                    return;
                };
                self.rest = &rest[length..];
                text.push(c);
                return;
            }
            _ => {
                text.push('\\');
                return;
            }
        };
        self.rest = rest;
        text.push(plain);
    }
}
