//! Attributes, indexes and splats that follow a value.

use super::cursor::{Parsed, Parser, within_limit};
use crate::expr::{Accessor, AccessorKind, Expr, ExprKind, Step, StepKind};

/// Returns the accessor as a step of a traversal, unless its key is computed.
fn static_step(accessor: &Accessor) -> Option<Step> {
    let kind = match &accessor.kind {
        AccessorKind::Attr(name) => StepKind::Attr(name.clone()),
        AccessorKind::Index(key) => match key.kind() {
            ExprKind::Number(number) => StepKind::Index(number.clone()),
            ExprKind::String(key) => StepKind::Key(key.clone()),
            _ => return None,
        },
        AccessorKind::Splat(_) => return None,
    };
    let span = accessor.span.clone();
    Some(Step { kind, span })
}

impl Parser<'_> {
    /// Parses any `.name`, `[index]` or splat suffixes, and attaches them to `kind`, the expression
    /// that was just parsed. `start` is the byte offset of that expression.
    pub(super) fn with_accessors(&mut self, start: usize, kind: ExprKind) -> Parsed<Expr> {
        let span = self.span_from(start);
        let mut accessors = self.accessors()?;
        let base = match kind {
            ExprKind::Traversal(mut traversal) => {
                traversal.steps = accessors.iter().map_while(static_step).collect();
                accessors.drain(..traversal.steps.len());
                let span = traversal.span();
                Expr::new(ExprKind::Traversal(traversal), span)
            }
            kind => Expr::new(kind, span),
        };
        if accessors.is_empty() {
            return within_limit(base);
        }
        self.node(start, ExprKind::Access { base, accessors })
    }

    fn at_dot(&self) -> bool {
        self.peek().starts_with('.') && !self.peek().starts_with("...")
    }

    fn accessors(&mut self) -> Parsed<Vec<Accessor>> {
        let mut accessors = Vec::new();
        while self.at_dot() || self.peek().starts_with('[') {
            let start = self.start();
            let kind = if self.eat("[") {
                self.bracket_accessor()
            } else {
                self.dot_accessor()
            }?;
            let span = self.span_from(start);
            accessors.push(Accessor { kind, span });
        }
        Ok(accessors)
    }

    fn bracket_accessor(&mut self) -> Parsed<AccessorKind> {
        if self.eat("*") {
            self.expect("]", "expected `]` after `[*`")?;
            let each = self.nested(self.multiline, Self::accessors)?;
            return Ok(AccessorKind::Splat(each));
        }
        self.nested(true, |parser| {
            let key = parser.expression()?;
            parser.expect("]", "expected `]` after the index")?;
            Ok(AccessorKind::Index(key))
        })
    }

    fn dot_accessor(&mut self) -> Parsed<AccessorKind> {
        self.eat(".");
        if !self.eat("*") {
            return self.attribute_or_legacy_index();
        }
        let mut each = Vec::new();
        while self.at_dot() {
            let start = self.start();
            self.eat(".");
            if self.eat("*") {
                let summary = "`.*` cannot follow another `.*`";
                return Err(self.error(start, self.at, summary, "Use `[*]` for both splats."));
            }
            let kind = self.attribute_or_legacy_index()?;
            let span = self.span_from(start);
            each.push(Accessor { kind, span });
        }
        Ok(AccessorKind::Splat(each))
    }

    fn attribute_or_legacy_index(&mut self) -> Parsed<AccessorKind> {
        let start = self.start();
        if !self.rest().starts_with(|c: char| c.is_ascii_digit()) {
            let name = self.ident("expected an attribute name after `.`")?;
            return Ok(AccessorKind::Attr(name.name));
        }
        let number = self.number()?;
        if number.contains('.') {
            let summary = "indexes written with `.` cannot be chained";
            return Err(self.error(start, self.at, summary, "Use brackets, as in `[0][1]`."));
        }
        let key = self.node(start, ExprKind::Number(number))?;
        Ok(AccessorKind::Index(key))
    }
}
