//! Parses an HCL expression just enough to determine which values pass through unchanged.
//!
//! Expressions are not evaluated. Arithmetic, comparisons and string templates become
//! [`Expression::Computed`].

use serde_json::Value as Json;

use super::{DEPTH_MAX, Reader};

/// The implicit loop variable of a splat expression. It cannot collide with a real identifier.
const SPLAT_ITEM: &str = "*";
/// Binary operators, longest first.
const OPERATORS: [&str; 13] = [
    "==", "!=", "<=", ">=", "&&", "||", "<", ">", "+", "-", "*", "/", "%",
];

/// The structure of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Expression {
    /// A string, a number, a boolean or null.
    Literal(Json),
    /// The first name of a reference: `var`, `local`, `aws_vpc`, or a loop variable.
    Name(String),
    /// An expression followed by attribute and index accesses.
    Traversal(Box<Expression>, Vec<Access>),
    /// A tuple, such as `[a, b]`.
    Tuple(Vec<Expression>),
    /// An object, such as `{ key = value }`. A computed key is `None`.
    Object(Vec<(Option<String>, Expression)>),
    /// A function call, with the function's name and arguments.
    Call(String, Vec<Expression>),
    /// The two branches of a conditional expression.
    Either(Box<[Expression; 2]>),
    /// A `for` expression or a splat.
    For {
        /// The variable bound to each key, if declared.
        key: Option<String>,
        /// The variable that holds each element.
        item: String,
        /// The collection being iterated.
        collection: Box<Expression>,
        /// The value produced for each element.
        result: Box<Expression>,
    },
    /// A value derived from other values, or an expression that could not be parsed.
    Computed,
}

/// A step of a traversal.
#[derive(Clone, Debug, PartialEq)]
pub enum Access {
    /// An attribute access, `.name`.
    Attribute(String),
    /// An index access, `[key]`.
    Index(Expression),
}

impl Expression {
    /// Parses the source of an argument.
    pub fn parse(source: &str) -> Self {
        parse_complete(source, 0).unwrap_or(Self::Computed)
    }
}

fn parse_complete(source: &str, depth: usize) -> Option<Expression> {
    let mut reader = Reader::new(source);
    let expression = reader.conditional(depth)?;
    reader.skip(true).ok()?;
    reader.rest().is_empty().then_some(expression)
}

impl Reader<'_> {
    /// Consumes `token` if the input continues with that token.
    fn token(&mut self, token: &str) -> bool {
        self.skip(true).is_ok() && self.consume(token)
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.token(token).then_some(())
    }

    fn identifier(&mut self) -> Option<String> {
        self.skip(true).ok()?;
        self.word().map(str::to_owned)
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let start = self.at;
        let found = self.identifier().is_some_and(|word| word == keyword);
        if !found {
            self.at = start;
        }
        found
    }

    fn conditional(&mut self, depth: usize) -> Option<Expression> {
        if depth > DEPTH_MAX {
            return None;
        }
        let mut expression = self.operand(depth)?;
        while OPERATORS.iter().any(|operator| self.token(operator)) {
            self.operand(depth)?;
            expression = Expression::Computed;
        }
        if !self.token("?") {
            return Some(expression);
        }
        let then = self.conditional(depth + 1)?;
        self.expect(":")?;
        let otherwise = self.conditional(depth + 1)?;
        Some(Expression::Either(Box::new([then, otherwise])))
    }

    fn operand(&mut self, depth: usize) -> Option<Expression> {
        let mut is_negated = false;
        while self.token("!") || self.token("-") {
            is_negated = true;
        }
        let term = self.term(depth + 1)?;
        let operand = self.traversal(term, true, depth + 1)?;
        Some(if is_negated {
            Expression::Computed
        } else {
            operand
        })
    }

    fn term(&mut self, depth: usize) -> Option<Expression> {
        if self.token("(") {
            let inner = self.conditional(depth)?;
            return self.expect(")").map(|()| inner);
        }
        if self.token("[") {
            return match self.keyword("for") {
                true => self.for_loop("]", depth),
                false => self.items("]", depth).map(Expression::Tuple),
            };
        }
        if self.token("{") {
            return match self.keyword("for") {
                true => self.for_loop("}", depth),
                false => self.object(depth),
            };
        }
        if self.rest().starts_with("<<") {
            return self.skip_heredoc().ok().map(|()| Expression::Computed);
        }
        match self.next()? {
            '"' => self.template(depth),
            digit if digit.is_ascii_digit() => self.number(|it| it.is_alphanumeric() || it == '.'),
            _ => self.name_or_call(depth),
        }
    }

    fn number(&mut self, is_part: impl Fn(char) -> bool) -> Option<Expression> {
        let rest = self.rest();
        let end = rest.find(|it| !is_part(it)).unwrap_or(rest.len());
        self.at += end;
        let number = serde_json::from_str(rest.get(..end)?);
        Some(number.map_or(Expression::Computed, Expression::Literal))
    }

    fn name_or_call(&mut self, depth: usize) -> Option<Expression> {
        let mut name = self.identifier()?;
        while self.consume("::") {
            name = format!("{name}::{}", self.word()?);
        }
        self.skip(false).ok()?;
        if self.consume("(") {
            return Some(Expression::Call(name, self.items(")", depth)?));
        }
        Some(match serde_json::from_str(&name) {
            Ok(keyword) => Expression::Literal(keyword),
            Err(_) => Expression::Name(name),
        })
    }

    /// Parses a quoted string. `"${x}"` is equivalent to `x`.
    fn template(&mut self, depth: usize) -> Option<Expression> {
        let start = self.at;
        self.skip_quoted().ok()?;
        let source = self.text.get(start..self.at)?;
        let inner = source.strip_prefix("\"${");
        let parsed = match inner.and_then(|it| it.strip_suffix("}\"")) {
            Some(inner) => parse_complete(inner, depth),
            None => super::literal(source).map(Expression::Literal),
        };
        Some(parsed.unwrap_or(Expression::Computed))
    }

    fn items(&mut self, end: &str, depth: usize) -> Option<Vec<Expression>> {
        let mut items = Vec::new();
        while !self.token(end) {
            let item = self.conditional(depth)?;
            // `f(list...)` passes the elements of the list as arguments.
            items.push(match self.token("...") {
                true => {
                    let any = Access::Index(Expression::Computed);
                    Expression::Traversal(Box::new(item), vec![any])
                }
                false => item,
            });
            self.token(",");
        }
        Some(items)
    }

    fn object(&mut self, depth: usize) -> Option<Expression> {
        let mut entries = Vec::new();
        while !self.token("}") {
            let is_computed = self.next()? == '(';
            let key = match self.conditional(depth)? {
                Expression::Name(name) if !is_computed => Some(name),
                Expression::Literal(Json::String(key)) => Some(key),
                _ => None,
            };
            self.expect("=").or_else(|| self.expect(":"))?;
            entries.push((key, self.conditional(depth)?));
            self.token(",");
        }
        Some(Expression::Object(entries))
    }

    fn for_loop(&mut self, end: &str, depth: usize) -> Option<Expression> {
        let first = self.identifier()?;
        let (key, item) = match self.token(",") {
            true => (Some(first), self.identifier()?),
            false => (None, first),
        };
        self.keyword("in").then_some(())?;
        let collection = self.conditional(depth)?;
        self.expect(":")?;
        let mut result = self.conditional(depth)?;
        if self.token("=>") {
            result = self.conditional(depth)?;
        }
        if self.token("...") {
            result = Expression::Computed;
        }
        if self.keyword("if") {
            self.conditional(depth)?;
        }
        self.expect(end)?;
        Some(Expression::For {
            key,
            item,
            collection: Box::new(collection),
            result: Box::new(result),
        })
    }

    /// Parses the accesses that follow `base`. A legacy splat (`.*`) covers only attributes, so its
    /// caller passes `with_indexes = false`.
    fn traversal(
        &mut self,
        base: Expression,
        with_indexes: bool,
        depth: usize,
    ) -> Option<Expression> {
        if depth > DEPTH_MAX {
            return None;
        }
        let mut accesses = Vec::new();
        let is_full_splat = loop {
            self.skip(true).ok()?;
            if with_indexes && self.consume("[*]") {
                break true;
            } else if with_indexes && self.consume(".*") {
                break false;
            } else if with_indexes && self.consume("[") {
                accesses.push(Access::Index(self.conditional(depth)?));
                self.expect("]")?;
            } else if !self.rest().starts_with("...") && self.consume(".") {
                accesses.push(match self.next()?.is_ascii_digit() {
                    true => Access::Index(self.number(|it| it.is_ascii_digit())?),
                    false => Access::Attribute(self.identifier()?),
                });
            } else {
                return Some(traversed(base, accesses));
            }
        };
        let item = Expression::Name(SPLAT_ITEM.to_owned());
        let splat = Expression::For {
            key: None,
            item: SPLAT_ITEM.to_owned(),
            collection: Box::new(traversed(base, accesses)),
            result: Box::new(self.traversal(item, is_full_splat, depth + 1)?),
        };
        self.traversal(splat, true, depth + 1)
    }
}

fn traversed(base: Expression, accesses: Vec<Access>) -> Expression {
    match accesses.is_empty() {
        true => base,
        false => Expression::Traversal(Box::new(base), accesses),
    }
}
