//! Parses YAQL tokens into a syntax tree, and checks function names and argument counts.

use anneal_definition::problem::nearest;

use super::functions::{self, CallKind};
use super::item::Item;
use super::{YaqlError, YaqlResult};
use crate::lexer::{Token, tokenize};

/// Maximum depth of the syntax tree, which bounds the evaluator's recursion.
const MAX_EXPRESSION_DEPTH: usize = 150;
/// Maximum length of an expression, in bytes.
const MAX_EXPRESSION_BYTES: usize = 64 << 10;

/// A node of the syntax tree.
#[derive(Debug)]
pub(super) struct Node {
    /// Character offset of the node's first token or of its operator.
    pub(super) offset: usize,
    pub(super) kind: NodeKind,
    depth: usize,
}

#[derive(Debug)]
pub(super) enum NodeKind {
    Constant(Item),
    /// A bare identifier. Evaluates to a string, or names an argument when followed by `=>`.
    Word(Item, String),
    Variable(String),
    /// A function call, or a method call if `receiver` is set.
    Call {
        name: String,
        receiver: Option<Box<Node>>,
        /// Whether the call uses `?.`, which returns null for a null receiver.
        is_optional: bool,
        arguments: Vec<Node>,
    },
    Attribute {
        of: Box<Node>,
        is_optional: bool,
        name: String,
    },
    Index(Box<Node>, Vec<Node>),
    List(Vec<Node>),
    Map(Vec<Node>),
    Unary(&'static str, Box<Node>),
    Binary(&'static str, Box<Node>, Box<Node>),
    /// An argument of the form `a => b`.
    Pair(Box<Node>, Box<Node>),
}

impl NodeKind {
    fn children(&self) -> Vec<&Node> {
        match self {
            Self::Constant(_) | Self::Word(..) | Self::Variable(_) => Vec::new(),
            Self::Call {
                receiver,
                arguments,
                ..
            } => receiver.as_deref().into_iter().chain(arguments).collect(),
            Self::Attribute { of, .. } => vec![&**of],
            Self::Index(of, arguments) => std::iter::once(&**of).chain(arguments).collect(),
            Self::List(arguments) | Self::Map(arguments) => arguments.iter().collect(),
            Self::Unary(_, of) => vec![&**of],
            Self::Binary(_, a, b) | Self::Pair(a, b) => vec![&**a, &**b],
        }
    }
}

/// Binary operators and their precedence. Higher values bind more tightly.
const BINARY: &[(&str, u8)] = &[
    ("->", 1),
    ("or", 2),
    ("and", 3),
    (">", 5),
    ("<", 5),
    (">=", 5),
    ("<=", 5),
    ("!=", 5),
    ("=", 5),
    ("in", 5),
    ("+", 6),
    ("-", 6),
    ("*", 7),
    ("/", 7),
    ("mod", 7),
    ("=~", 8),
    ("!~", 8),
];
const NOT_PRECEDENCE: u8 = 4;
const SIGN_PRECEDENCE: u8 = 9;

pub(super) fn parse(text: &str) -> YaqlResult<Node> {
    parse_with(text, true)
}

/// Like [`parse`], but accepts a call to any function with any number of arguments.
pub(super) fn parse_syntax(text: &str) -> YaqlResult<Node> {
    parse_with(text, false)
}

fn parse_with(text: &str, checks_calls: bool) -> YaqlResult<Node> {
    if text.len() > MAX_EXPRESSION_BYTES {
        return Err(format!("the expression is longer than {MAX_EXPRESSION_BYTES} bytes").into());
    }
    let mut parser = Parser {
        tokens: tokenize(text)?,
        next: 0,
        end: text.trim_end().chars().count(),
        depth: 0,
        checks_calls,
    };
    let node = parser.expression(0)?;
    match parser.peek() {
        None => Ok(node),
        Some(_) => Err(parser.unexpected("expected an operator or the end of the expression")),
    }
}

/// Checks that a function exists, is supported, and takes this number of arguments.
fn check_call(offset: usize, name: &str, kind: CallKind, argument_count: usize) -> YaqlResult<()> {
    let Some(function) = functions::find(name, kind) else {
        let mut message = format!("unknown {} {name:?}", kind.name());
        match nearest(name, functions::names(kind)) {
            Some(word) => message.push_str(&format!("; did you mean {word}?")),
            None if functions::find(name, kind.other()).is_some() => {
                message.push_str(&format!("; it is a {}", kind.other().name()));
            }
            None => {}
        }
        return Err(YaqlError::new(offset, message));
    };
    if let Some(reason) = function.unsupported_reason() {
        return Err(YaqlError::new(
            offset,
            format!("{name} is not supported: {reason}"),
        ));
    }
    if !function.accepts_arity(argument_count) {
        let message = format!("wrong number of arguments for {name}");
        return Err(YaqlError::new(offset, message));
    }
    Ok(())
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
    end: usize,
    /// Current recursion depth of the parser.
    depth: usize,
    checks_calls: bool,
}

impl Parser {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|(_, token)| token)
    }

    fn offset(&self) -> usize {
        self.tokens
            .get(self.next)
            .map_or(self.end, |(offset, _)| *offset)
    }

    fn take(&mut self, sign: &'static str) -> bool {
        let is_next = self.peek() == Some(&Token::Symbol(sign));
        self.next += usize::from(is_next);
        is_next
    }

    fn unexpected(&self, expected: &str) -> YaqlError {
        let found = match self.peek() {
            None => "the end of the expression".to_owned(),
            Some(Token::Symbol(sign)) => format!("`{sign}`"),
            Some(Token::Word(word) | Token::Call(word)) => format!("`{word}`"),
            Some(_) => "another value".to_owned(),
        };
        YaqlError::new(self.offset(), format!("{expected}, found {found}"))
    }

    fn node(&self, offset: usize, kind: NodeKind) -> YaqlResult<Node> {
        let inner = kind.children().iter().map(|child| child.depth).max();
        let levels = inner.unwrap_or_default() + 1;
        if levels > MAX_EXPRESSION_DEPTH {
            return Err(YaqlError::new(
                offset,
                format!("the expression is more than {MAX_EXPRESSION_DEPTH} levels deep"),
            ));
        }
        Ok(Node {
            offset,
            kind,
            depth: levels,
        })
    }

    /// Returns the next binary operator and its precedence, or `None` if there is no operator with
    /// at least `min_precedence`.
    fn operator(&self, min_precedence: u8) -> Option<(&'static str, u8)> {
        let word = match self.peek()? {
            Token::Symbol(sign) => *sign,
            Token::Word(word) => word.as_str(),
            _ => return None,
        };
        let found = BINARY.iter().find(|(operator, _)| *operator == word);
        found
            .copied()
            .filter(|(_, precedence)| *precedence >= min_precedence)
    }

    fn expression(&mut self, min_precedence: u8) -> YaqlResult<Node> {
        self.depth += 1;
        if self.depth > MAX_EXPRESSION_DEPTH {
            let message = format!("the expression is more than {MAX_EXPRESSION_DEPTH} levels deep");
            return Err(YaqlError::new(self.offset(), message));
        }
        let mut left = self.operand()?;
        while let Some((operator, precedence)) = self.operator(min_precedence) {
            let offset = self.offset();
            self.next += 1;
            // Only `->` is right-associative.
            let right = self.expression(precedence + u8::from(operator != "->"))?;
            left = self.node(
                offset,
                NodeKind::Binary(operator, Box::new(left), Box::new(right)),
            )?;
        }
        self.depth -= 1;
        Ok(left)
    }

    /// Parses a value with its prefix operators, member accesses and index operations.
    fn operand(&mut self) -> YaqlResult<Node> {
        let offset = self.offset();
        let prefix = match self.peek() {
            Some(Token::Word(word)) if word == "not" => Some(("not", NOT_PRECEDENCE)),
            Some(Token::Symbol(sign @ ("-" | "+"))) => Some((*sign, SIGN_PRECEDENCE)),
            _ => None,
        };
        if let Some((operator, min_precedence)) = prefix {
            self.next += 1;
            let of = self.expression(min_precedence)?;
            return self.node(offset, NodeKind::Unary(operator, Box::new(of)));
        }
        let mut value = self.value()?;
        loop {
            let offset = self.offset();
            let is_optional = self.peek() == Some(&Token::Symbol("?."));
            if is_optional || self.peek() == Some(&Token::Symbol(".")) {
                self.next += 1;
                value = self.member(value, is_optional)?;
            } else if self.take("[") {
                let arguments = self.arguments("]")?;
                value = self.node(offset, NodeKind::Index(Box::new(value), arguments))?;
            } else {
                return Ok(value);
            }
        }
    }

    /// Parses the attribute or method call after `.` or `?.`.
    fn member(&mut self, of: Node, is_optional: bool) -> YaqlResult<Node> {
        let offset = self.offset();
        match self.peek().cloned() {
            Some(Token::Word(name)) => {
                self.next += 1;
                let of = Box::new(of);
                self.node(
                    offset,
                    NodeKind::Attribute {
                        of,
                        is_optional,
                        name,
                    },
                )
            }
            Some(Token::Call(name)) => {
                self.next += 1;
                self.call(offset, name, Some(Box::new(of)), is_optional)
            }
            _ => Err(self.unexpected("expected a name")),
        }
    }

    fn call(
        &mut self,
        offset: usize,
        name: String,
        receiver: Option<Box<Node>>,
        is_optional: bool,
    ) -> YaqlResult<Node> {
        let arguments = self.arguments(")")?;
        let kind = match receiver {
            Some(_) => CallKind::Method,
            None => CallKind::Builtin,
        };
        let argument_count = arguments.len() + usize::from(receiver.is_some());
        if self.checks_calls {
            check_call(offset, &name, kind, argument_count)?;
        }
        self.node(
            offset,
            NodeKind::Call {
                name,
                receiver,
                is_optional,
                arguments,
            },
        )
    }

    /// Parses a comma-separated argument list and consumes the closing bracket.
    fn arguments(&mut self, close: &'static str) -> YaqlResult<Vec<Node>> {
        let mut arguments = Vec::new();
        if self.take(close) {
            return Ok(arguments);
        }
        loop {
            let mut argument = self.expression(0)?;
            let offset = self.offset();
            if self.take("=>") {
                let value = self.expression(0)?;
                argument =
                    self.node(offset, NodeKind::Pair(Box::new(argument), Box::new(value)))?;
            }
            arguments.push(argument);
            if self.take(close) {
                return Ok(arguments);
            }
            if !self.take(",") {
                return Err(self.unexpected(&format!("expected a comma or {close}")));
            }
        }
    }

    fn value(&mut self) -> YaqlResult<Node> {
        let offset = self.offset();
        let Some(token) = self.peek().cloned() else {
            return Err(self.unexpected("expected a value"));
        };
        self.next += 1;
        let kind = match token {
            Token::Null => NodeKind::Constant(Item::Null),
            Token::True => NodeKind::Constant(Item::Bool(true)),
            Token::False => NodeKind::Constant(Item::Bool(false)),
            Token::Int(number) => NodeKind::Constant(Item::Int(number)),
            Token::Float(number) => NodeKind::Constant(Item::Float(number)),
            Token::Text(text) => NodeKind::Constant(Item::text(&text)),
            Token::Variable(name) => NodeKind::Variable(match name.as_str() {
                "" => "1".to_owned(),
                _ => name,
            }),
            Token::Word(word) if !matches!(word.as_str(), "and" | "or" | "in" | "mod") => {
                NodeKind::Word(Item::text(&word), word)
            }
            Token::Call(name) => return self.call(offset, name, None, false),
            Token::Symbol("(") => {
                let inner = self.expression(0)?;
                if !self.take(")") {
                    return Err(self.unexpected("expected an operator or )"));
                }
                return Ok(inner);
            }
            Token::Symbol("[") => NodeKind::List(self.arguments("]")?),
            Token::Symbol("{") => {
                let pairs = self.arguments("}")?;
                let is_pair = |node: &&Node| matches!(node.kind, NodeKind::Pair(..));
                if let Some(other) = pairs.iter().find(|node| !is_pair(node)) {
                    return Err(YaqlError::new(
                        other.offset,
                        "map entries must be written as {key => value, …}",
                    ));
                }
                NodeKind::Map(pairs)
            }
            _ => {
                self.next -= 1;
                return Err(self.unexpected("expected a value"));
            }
        };
        self.node(offset, kind)
    }
}
