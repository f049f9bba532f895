//! Tuples, objects and `for` expressions.

use std::sync::Arc;

use super::cursor::{Parsed, Parser};
use crate::{
    diagnostic::Diagnostic,
    expr::{Expr, ExprKind, For, ObjectItem, Origin},
};

/// The `k, v in collection` part of a `for` expression or a `%{for}` directive.
pub(super) struct ForHeader {
    key_var: Option<Arc<str>>,
    value_var: Arc<str>,
    collection: Expr,
}

impl ForHeader {
    /// Builds `[for ... in ... : value]` from this header and `value`, without an `if` condition.
    pub(super) fn yielding(self, value: Expr) -> Box<For> {
        Box::new(For {
            key_var: self.key_var,
            value_var: self.value_var,
            collection: self.collection,
            key: None,
            value,
            condition: None,
            group: false,
        })
    }
}

/// Converts an unquoted object key such as `a` to a string. A key such as `a.b` could be a
/// reference or a literal name, so evaluating that key fails.
fn object_key(written: Expr) -> Expr {
    let kind = match written.kind() {
        ExprKind::Null => ExprKind::String("null".into()),
        ExprKind::Bool(value) => ExprKind::String(value.to_string().into()),
        ExprKind::Traversal(traversal) if traversal.steps.is_empty() => {
            ExprKind::String(traversal.root.name.clone())
        }
        ExprKind::Traversal(_) => {
            let error = Diagnostic::error("ambiguous object key").with_detail(
                "Put the key in parentheses to use its value, or in quotes to use its text.",
            );
            ExprKind::Invalid(Box::new(error.at(written.span())))
        }
        _ => return written,
    };
    Expr::with_origin(kind, written.span().clone(), Origin::BareKey(written))
}

impl Parser<'_> {
    pub(super) fn tuple(&mut self) -> Parsed<ExprKind> {
        self.at += 1;
        if self.eat_keyword("for") {
            return self.for_tuple();
        }
        let mut elements = Vec::new();
        while !self.eat("]") {
            elements.push(self.expression()?);
            if !self.peek().starts_with(']') {
                self.expect(",", "expected `,` or `]` after the element")?;
            }
        }
        Ok(ExprKind::Tuple(elements))
    }

    pub(super) fn object(&mut self) -> Parsed<ExprKind> {
        self.at += 1;
        self.skip_lines();
        if self.eat_keyword("for") {
            self.multiline = true;
            return self.for_object();
        }
        let mut items = Vec::new();
        while !self.eat("}") {
            let key = object_key(self.expression()?);
            if !self.eat_equals() {
                self.expect(":", "expected `=` after the object key")?;
            }
            let value = self.expression()?;
            items.push(ObjectItem { key, value });
            if !self.at_line_end() && !self.peek().starts_with('}') {
                self.expect(",", "expected `,`, `}` or a new line after the value")?;
            }
            if self.skip_lines() == self.text.len() {
                return Err(self.expected("expected `}` to close the object"));
            }
        }
        Ok(ExprKind::Object(items))
    }

    /// Parses `k, v in collection`, after the keyword `for`.
    pub(super) fn for_header(&mut self) -> Parsed<ForHeader> {
        let mut key_var = None;
        let mut value_var = self.ident("expected a variable name after `for`")?.name;
        if self.eat(",") {
            let second = self.ident("expected a variable name after `,`")?.name;
            key_var = Some(std::mem::replace(&mut value_var, second));
        }
        if !self.eat_keyword("in") {
            return Err(self.expected("expected `in` after the variables of `for`"));
        }
        Ok(ForHeader {
            key_var,
            value_var,
            collection: self.expression()?,
        })
    }

    fn for_tuple(&mut self) -> Parsed<ExprKind> {
        let header = self.for_header()?;
        self.expect(":", "expected `:` after the collection")?;
        let mut each = header.yielding(self.expression()?);
        each.condition = self.for_condition()?;
        if self.peek().starts_with("=>") || self.peek().starts_with("...") {
            let start = self.start();
            let summary = "a `for` expression in brackets cannot have keys or groups";
            return Err(self.error(start, start + 2, summary, "Use braces to build an object."));
        }
        self.expect("]", "expected `]` to close the `for` expression")?;
        Ok(ExprKind::For(each))
    }

    fn for_object(&mut self) -> Parsed<ExprKind> {
        let header = self.for_header()?;
        self.expect(":", "expected `:` after the collection")?;
        let key = self.expression()?;
        self.expect("=>", "expected `=>` between the key and the value")?;
        let mut each = header.yielding(self.expression()?);
        each.key = Some(key);
        each.group = self.eat("...");
        each.condition = self.for_condition()?;
        self.expect("}", "expected `}` to close the `for` expression")?;
        Ok(ExprKind::For(each))
    }

    fn for_condition(&mut self) -> Parsed<Option<Expr>> {
        let present = self.eat_keyword("if");
        present.then(|| self.expression()).transpose()
    }
}
