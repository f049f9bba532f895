//! The text of an expression as words. Knows no grammar.

use crate::failure::{Failure, Outcome};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    Null,
    True,
    False,
    Int(i128),
    Float(f64),
    /// In quotes.
    Text(String),
    /// A name without quotes, or an operator that is one.
    Word(String),
    /// A name right before its bracket, which is no token of its own then.
    Call(String),
    /// `$name`, without the sign.
    Variable(String),
    Sign(&'static str),
}

/// Longer ones first.
const SIGNS: &[&str] = &[
    "=>", "->", "?.", "=~", "!~", ">=", "<=", "!=", "=", ">", "<", "+", "-", "*", "/", ".", ",",
    "(", ")", "[", "]", "{", "}",
];

/// The tokens, each with the number of its first character.
pub(super) fn tokens(text: &str) -> Outcome<Vec<(usize, Token)>> {
    let characters: Vec<char> = text.chars().collect();
    let mut reader = Reader {
        rest: &characters,
        length: characters.len(),
    };
    let mut found = Vec::new();
    loop {
        reader.take_while(|c| matches!(c, ' ' | '\t' | '\r' | '\n'));
        let at = reader.at();
        let Some(first) = reader.rest.first() else {
            return Ok(found);
        };
        let token = match first {
            '$' => {
                reader.rest = &reader.rest[1..];
                Token::Variable(reader.take_while(is_in_word))
            }
            '\'' | '"' | '`' => reader.quoted(*first)?,
            '0'..='9' => reader.number()?,
            c if is_in_word(*c) => reader.word(),
            _ => reader.sign()?,
        };
        found.push((at, token));
    }
}

fn is_in_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

struct Reader<'c> {
    rest: &'c [char],
    length: usize,
}

impl Reader<'_> {
    fn at(&self) -> usize {
        self.length - self.rest.len()
    }

    fn take_while(&mut self, fits: impl Fn(char) -> bool) -> String {
        let end = self.rest.iter().position(|c| !fits(*c));
        let (taken, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        taken.iter().collect()
    }

    fn word(&mut self) -> Token {
        let word = self.take_while(is_in_word);
        match word.as_str() {
            "null" => Token::Null,
            "true" => Token::True,
            "false" => Token::False,
            // Operators, also before a bracket.
            "and" | "or" | "not" | "in" | "mod" => Token::Word(word),
            _ if self.rest.first() == Some(&'(') => {
                self.rest = &self.rest[1..];
                Token::Call(word)
            }
            _ => Token::Word(word),
        }
    }

    fn number(&mut self) -> Outcome<Token> {
        let at = self.at();
        let mut digits = self.take_while(|c| c.is_ascii_digit());
        let is_float = matches!(self.rest, ['.', next, ..] if next.is_ascii_digit());
        if is_float {
            self.rest = &self.rest[1..];
            digits.push('.');
            digits.push_str(&self.take_while(|c| c.is_ascii_digit()));
        }
        let read = match is_float {
            true => digits.parse().ok().map(Token::Float),
            false => digits.parse().ok().map(Token::Int),
        };
        match read {
            Some(number) if !self.rest.first().is_some_and(|c| is_in_word(*c)) => Ok(number),
            _ => Err(Failure::new(at, "this is no number")),
        }
    }

    fn sign(&mut self) -> Outcome<Token> {
        let is_next = |sign: &&&str| {
            let mut rest = self.rest.iter();
            sign.chars().all(|c| rest.next() == Some(&c))
        };
        let Some(sign) = SIGNS.iter().find(is_next) else {
            let message = format!("the character {:?} has no meaning here", self.rest[0]);
            return Err(Failure::new(self.at(), message));
        };
        self.rest = &self.rest[sign.len()..];
        Ok(Token::Sign(sign))
    }

    /// Between backquotes everything but `` \` `` stands for itself.
    fn quoted(&mut self, quote: char) -> Outcome<Token> {
        let at = self.at();
        self.rest = &self.rest[1..];
        let mut text = String::new();
        loop {
            let Some((c, rest)) = self.rest.split_first() else {
                return Err(Failure::new(at, format!("the closing {quote} is missing")));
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

    /// What stands after a backslash; one that begins no escape is itself.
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
