//! The words of an expression as a tree of nodes. Knows which functions there are, not what they do.

use anneal_definition::problem::nearest;

use super::functions::{self, CallKind};
use super::item::Item;
use super::{Failure, Outcome};
use crate::lexer::{Token, tokens};

/// How deep nodes may be in each other: evaluating them recurses so deep.
const LEVELS: usize = 150;
/// Bytes of an expression.
const BYTES_MOST: usize = 64 << 10;

/// A part of an expression.
#[derive(Debug)]
pub(super) struct Node {
    /// The number of its first character, or of its operator.
    pub(super) at: usize,
    pub(super) kind: NodeKind,
    levels: usize,
}

#[derive(Debug)]
pub(super) enum NodeKind {
    Constant(Item),
    /// A name without quotes: text, and the name of an argument before `=>`.
    Word(Item, String),
    Variable(String),
    /// A function, or with a receiver a method.
    Call {
        name: String,
        receiver: Option<Box<Node>>,
        /// After `?.`: null if the receiver is.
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
    /// `a => b`, an argument.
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

/// Binary operators, and how tightly they bind.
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
const NOT: u8 = 4;
const SIGN: u8 = 9;

pub(super) fn parse(text: &str) -> Outcome<Node> {
    if text.len() > BYTES_MOST {
        return Err(format!("the expression has more than {BYTES_MOST} bytes").into());
    }
    let mut parser = Parser {
        tokens: tokens(text)?,
        next: 0,
        end: text.trim_end().chars().count(),
        open: 0,
    };
    let node = parser.expression(0)?;
    match parser.peek() {
        None => Ok(node),
        Some(_) => Err(parser.unexpected("the end, or an operator")),
    }
}

struct Parser {
    tokens: Vec<(usize, Token)>,
    next: usize,
    end: usize,
    /// Expressions that are being read inside each other.
    open: usize,
}

impl Parser {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|(_, token)| token)
    }

    fn at(&self) -> usize {
        self.tokens.get(self.next).map_or(self.end, |(at, _)| *at)
    }

    fn take(&mut self, sign: &'static str) -> bool {
        let is_next = self.peek() == Some(&Token::Sign(sign));
        self.next += usize::from(is_next);
        is_next
    }

    fn unexpected(&self, wanted: &str) -> Failure {
        let found = match self.peek() {
            None => "it ends".to_owned(),
            Some(Token::Sign(sign)) => format!("there is {sign}"),
            Some(Token::Word(word) | Token::Call(word)) => format!("there is {word}"),
            Some(_) => "there is another value".to_owned(),
        };
        Failure::new(self.at(), format!("{found} where {wanted} is expected"))
    }

    fn node(&self, at: usize, kind: NodeKind) -> Outcome<Node> {
        let inner = kind.children().iter().map(|child| child.levels).max();
        let levels = inner.unwrap_or_default() + 1;
        if levels > LEVELS {
            return Err(Failure::new(
                at,
                format!("the expression is more than {LEVELS} levels deep"),
            ));
        }
        Ok(Node { at, kind, levels })
    }

    /// The operator that comes next, if it binds at least as tightly.
    fn operator(&self, tightness: u8) -> Option<(&'static str, u8)> {
        let word = match self.peek()? {
            Token::Sign(sign) => *sign,
            Token::Word(word) => word.as_str(),
            _ => return None,
        };
        let found = BINARY.iter().find(|(operator, _)| *operator == word);
        found.copied().filter(|(_, own)| *own >= tightness)
    }

    fn expression(&mut self, tightness: u8) -> Outcome<Node> {
        self.open += 1;
        if self.open > LEVELS {
            let message = format!("the expression is more than {LEVELS} levels deep");
            return Err(Failure::new(self.at(), message));
        }
        let mut left = self.operand()?;
        while let Some((operator, own)) = self.operator(tightness) {
            let at = self.at();
            self.next += 1;
            // Only the arrow takes all of its right side.
            let right = self.expression(own + u8::from(operator != "->"))?;
            left = self.node(
                at,
                NodeKind::Binary(operator, Box::new(left), Box::new(right)),
            )?;
        }
        self.open -= 1;
        Ok(left)
    }

    /// A value with what stands before and after it.
    fn operand(&mut self) -> Outcome<Node> {
        let at = self.at();
        let prefix = match self.peek() {
            Some(Token::Word(word)) if word == "not" => Some(("not", NOT)),
            Some(Token::Sign(sign @ ("-" | "+"))) => Some((*sign, SIGN)),
            _ => None,
        };
        if let Some((operator, tightness)) = prefix {
            self.next += 1;
            let of = self.expression(tightness)?;
            return self.node(at, NodeKind::Unary(operator, Box::new(of)));
        }
        let mut value = self.value()?;
        loop {
            let at = self.at();
            let is_optional = self.peek() == Some(&Token::Sign("?."));
            if is_optional || self.peek() == Some(&Token::Sign(".")) {
                self.next += 1;
                value = self.member(value, is_optional)?;
            } else if self.take("[") {
                let arguments = self.arguments("]")?;
                value = self.node(at, NodeKind::Index(Box::new(value), arguments))?;
            } else {
                return Ok(value);
            }
        }
    }

    /// What stands after a point.
    fn member(&mut self, of: Node, is_optional: bool) -> Outcome<Node> {
        let at = self.at();
        match self.peek().cloned() {
            Some(Token::Word(name)) => {
                self.next += 1;
                let of = Box::new(of);
                self.node(
                    at,
                    NodeKind::Attribute {
                        of,
                        is_optional,
                        name,
                    },
                )
            }
            Some(Token::Call(name)) => {
                self.next += 1;
                self.call(at, name, Some(Box::new(of)), is_optional)
            }
            _ => Err(self.unexpected("a name")),
        }
    }

    fn call(
        &mut self,
        at: usize,
        name: String,
        receiver: Option<Box<Node>>,
        is_optional: bool,
    ) -> Outcome<Node> {
        let arguments = self.arguments(")")?;
        let kind = match receiver {
            Some(_) => CallKind::Method,
            None => CallKind::Function,
        };
        let given = arguments.len() + usize::from(receiver.is_some());
        let Some(function) = functions::find(&name, kind) else {
            let mut message = format!("unknown {} {name:?}", kind.name());
            match nearest(&name, functions::names(kind)) {
                Some(word) => message.push_str(&format!("; did you mean {word}?")),
                None if functions::find(&name, kind.other()).is_some() => {
                    message.push_str(&format!("; it is a {}", kind.other().name()));
                }
                None => {}
            }
            return Err(Failure::new(at, message));
        };
        if let Some(why) = function.refusal() {
            return Err(Failure::new(at, format!("{name} is not supported: {why}")));
        }
        if !function.takes(given) {
            let message = format!("{name} does not take so many arguments");
            return Err(Failure::new(at, message));
        }
        self.node(
            at,
            NodeKind::Call {
                name,
                receiver,
                is_optional,
                arguments,
            },
        )
    }

    /// Up to the closing bracket, which is taken too.
    fn arguments(&mut self, close: &'static str) -> Outcome<Vec<Node>> {
        let mut arguments = Vec::new();
        if self.take(close) {
            return Ok(arguments);
        }
        loop {
            let mut argument = self.expression(0)?;
            let at = self.at();
            if self.take("=>") {
                let value = self.expression(0)?;
                argument = self.node(at, NodeKind::Pair(Box::new(argument), Box::new(value)))?;
            }
            arguments.push(argument);
            if self.take(close) {
                return Ok(arguments);
            }
            if !self.take(",") {
                return Err(self.unexpected(&format!("a comma or {close}")));
            }
        }
    }

    fn value(&mut self) -> Outcome<Node> {
        let at = self.at();
        let Some(token) = self.peek().cloned() else {
            return Err(self.unexpected("a value"));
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
            Token::Call(name) => return self.call(at, name, None, false),
            Token::Sign("(") => {
                let inner = self.expression(0)?;
                if !self.take(")") {
                    return Err(self.unexpected("an operator or )"));
                }
                return Ok(inner);
            }
            Token::Sign("[") => NodeKind::List(self.arguments("]")?),
            Token::Sign("{") => {
                let pairs = self.arguments("}")?;
                let is_pair = |node: &&Node| matches!(node.kind, NodeKind::Pair(..));
                if let Some(other) = pairs.iter().find(|node| !is_pair(node)) {
                    return Err(Failure::new(other.at, "a map is written {key => value, …}"));
                }
                NodeKind::Map(pairs)
            }
            _ => {
                self.next -= 1;
                return Err(self.unexpected("a value"));
            }
        };
        self.node(at, kind)
    }
}
