//! Operators, literals, names and function calls.

use std::sync::Arc;

use super::cursor::{Parsed, Parser};
use crate::expr::{BinaryOp, Call, Expr, ExprKind, Ident, Traversal, UnaryOp};

/// Returns the operator that `text` starts with, and its precedence.
fn binary_operator(text: &str) -> Option<(BinaryOp, u8)> {
    Some(match text.as_bytes() {
        [b'|', b'|', ..] => (BinaryOp::Or, 1),
        [b'&', b'&', ..] => (BinaryOp::And, 2),
        [b'=', b'=', ..] => (BinaryOp::Equal, 3),
        [b'!', b'=', ..] => (BinaryOp::NotEqual, 3),
        [b'<', b'=', ..] => (BinaryOp::LessOrEqual, 4),
        [b'>', b'=', ..] => (BinaryOp::GreaterOrEqual, 4),
        [b'<', ..] => (BinaryOp::Less, 4),
        [b'>', ..] => (BinaryOp::Greater, 4),
        [b'+', ..] => (BinaryOp::Add, 5),
        [b'-', ..] => (BinaryOp::Subtract, 5),
        [b'*', ..] => (BinaryOp::Multiply, 6),
        [b'/', b'*', ..] => return None,
        [b'/', ..] => (BinaryOp::Divide, 6),
        [b'%', ..] => (BinaryOp::Modulo, 6),
        _ => return None,
    })
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Parsed<Expr> {
        let start = self.start();
        let first = self.binary(0)?;
        if self.eat("?") {
            self.nested(self.multiline, |parser| parser.conditional(start, first))
        } else {
            Ok(first)
        }
    }

    fn conditional(&mut self, start: usize, condition: Expr) -> Parsed<Expr> {
        let then = self.expression()?;
        self.expect(":", "expected `:` and the result for a false condition")?;
        let otherwise = self.expression()?;
        let kind = ExprKind::Conditional {
            condition,
            then,
            otherwise,
        };
        self.node(start, kind)
    }

    /// Parses a chain of binary operations by precedence climbing. Stops before the first operator
    /// whose precedence is `floor` or lower.
    fn binary(&mut self, floor: u8) -> Parsed<Expr> {
        let start = self.start();
        let mut left = self.operand()?;
        while let Some((operator, precedence)) = binary_operator(self.peek())
            && precedence > floor
        {
            self.eat(operator.symbol());
            let right = self.nested(self.multiline, |parser| parser.binary(precedence))?;
            left = self.node(start, ExprKind::Binary(operator, left, right))?;
        }
        Ok(left)
    }

    fn operand(&mut self) -> Parsed<Expr> {
        let start = self.start();
        let kind = match self.rest().as_bytes() {
            [b'-', ..] => self.unary(UnaryOp::Negate),
            [b'!', ..] => self.unary(UnaryOp::Not),
            [b'(', ..] => self.nested(true, Self::parens),
            [b'[', ..] => self.nested(true, Self::tuple),
            [b'{', ..] => self.nested(false, Self::object),
            [b'"', ..] => self.quoted(),
            [b'<', b'<', ..] => self.heredoc(),
            [b'0'..=b'9', ..] => self.number().map(ExprKind::Number),
            _ => self.named(),
        }?;
        self.with_accessors(start, kind)
    }

    fn unary(&mut self, operator: UnaryOp) -> Parsed<ExprKind> {
        self.at += 1;
        let operand = self.nested(self.multiline, Self::operand)?;
        Ok(ExprKind::Unary(operator, operand))
    }

    fn parens(&mut self) -> Parsed<ExprKind> {
        self.at += 1;
        let inner = self.expression()?;
        self.expect(")", "expected `)`")?;
        Ok(ExprKind::Parens(inner))
    }

    /// Parses the number at the current position. A final `.` belongs to the next token.
    pub(super) fn number(&mut self) -> Parsed<Arc<str>> {
        let start = self.at;
        let mut end = start;
        loop {
            end += match &self.text.as_bytes()[end..] {
                [b'0'..=b'9' | b'.', ..] => 1,
                [b'e' | b'E', b'0'..=b'9', ..] => 2,
                [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => 3,
                _ => break,
            };
        }
        let text = self.text[start..end].trim_end_matches('.');
        self.at += text.len();
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, ""));
        if mantissa.matches('.').count() > 1 || exponent.contains(['.', 'e', 'E']) {
            let hint = "A version or an IP address must be written in quotes.";
            return Err(self.error(start, self.at, "invalid number", hint));
        }
        Ok(match mantissa.strip_suffix('.') {
            Some(whole) => format!("{whole}.0e{exponent}").into(),
            None => text.into(),
        })
    }

    /// Parses a keyword, a variable or a function call.
    fn named(&mut self) -> Parsed<ExprKind> {
        let start = self.at;
        let root = self.ident("expected an expression")?;
        if matches!(self.peek().as_bytes(), [b'(', ..] | [b':', b':', ..]) {
            let name = self.function_name(start, root)?;
            return self.nested(true, |parser| parser.arguments(name));
        }
        Ok(match root.as_str() {
            "null" => ExprKind::Null,
            "true" => ExprKind::Bool(true),
            "false" => ExprKind::Bool(false),
            _ => ExprKind::Traversal(Traversal {
                root,
                steps: Vec::new(),
            }),
        })
    }

    /// Parses the rest of a function name, and the opening parenthesis.
    fn function_name(&mut self, start: usize, mut name: Ident) -> Parsed<Ident> {
        if self.peek().starts_with("::") {
            let mut full = name.as_str().to_owned();
            while self.eat("::") {
                full += "::";
                full += self.ident("expected a function name after `::`")?.as_str();
            }
            name = Ident {
                name: full.into(),
                span: self.span_from(start),
            };
        }
        self.expect("(", "expected `(` after the function name")?;
        Ok(name)
    }

    fn arguments(&mut self, name: Ident) -> Parsed<ExprKind> {
        let mut call = Box::new(Call {
            name,
            args: Vec::new(),
            expand_last: false,
        });
        while !self.eat(")") {
            call.args.push(self.expression()?);
            if self.eat("...") {
                call.expand_last = true;
                self.expect(")", "expected `)` after the expanded argument")?;
                break;
            }
            if !self.peek().starts_with(')') {
                self.expect(",", "expected `,` or `)` after the argument")?;
            }
        }
        Ok(ExprKind::Call(call))
    }
}
