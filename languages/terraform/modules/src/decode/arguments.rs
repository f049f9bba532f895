//! Decodes the constant arguments and the nested blocks that several block types share.

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Attribute, Block, Body, Content, Expr, Ident, is_identifier};
use anneal_tf_value::{Type, Value, convert};

use super::Decoder;
use crate::address::Name;
use crate::module::{Condition, Repetition};

impl Decoder {
    /// Checks that a label can be used in references.
    pub(super) fn name(&mut self, noun: &str, label: &Ident) -> Name {
        if !is_identifier(label.as_str()) {
            self.error(
                &label.span,
                format!("invalid {noun} `{label}`"),
                "A name starts with a letter or an underscore, and contains only letters, digits, \
                 underscores and dashes.",
            );
        }
        label.name.clone()
    }

    pub(super) fn required(
        &mut self,
        block: &Block,
        content: &Content,
        name: &str,
    ) -> Option<Expr> {
        let expr = content.expr(name).cloned();
        if expr.is_none() {
            let summary = format!("missing argument `{name}`");
            let detail = format!("Every `{}` block requires this argument.", block.kind);
            self.error(&block.span, summary, detail);
        }
        expr
    }

    /// Evaluates an argument that must be a non-null constant of a primitive type.
    pub(super) fn constant(&mut self, name: &str, expr: &Expr, ty: &Type) -> Option<Value> {
        let value = self.report(evaluate_constant(expr))?;
        let converted = convert(&value, ty).ok().filter(|value| !value.is_null());
        if converted.is_none() {
            self.error(expr.span(), format!("`{name}` must be a {ty}"), "");
        }
        converted
    }

    pub(super) fn flag(&mut self, content: &Content, name: &str) -> Option<bool> {
        self.constant(name, content.expr(name)?, &Type::Bool)?
            .as_bool()
    }

    pub(super) fn text(&mut self, content: &Content, name: &str) -> Option<String> {
        let value = self.constant(name, content.expr(name)?, &Type::String)?;
        value.as_str().map(str::to_owned)
    }

    /// Returns the first block of a type, and reports any further blocks of that type.
    pub(super) fn single<'a>(&mut self, content: &'a Content, kind: &'a str) -> Option<&'a Block> {
        let mut blocks = content.blocks_of(kind);
        let first = blocks.next()?;
        for block in blocks {
            let detail = format!(
                "Only one block of this type is allowed. The first \
                 block is at {}.",
                first.span
            );
            self.error(&block.span, format!("duplicate `{kind}` block"), detail);
        }
        Some(first)
    }

    /// Reports the arguments and blocks whose names are reserved for future use in `parent`.
    pub(super) fn reject_reserved(&mut self, parent: &Block, content: &Content, names: &[&str]) {
        let attributes = content.attributes.iter().map(|attribute| &attribute.name);
        let used = attributes.chain(content.blocks.iter().map(|block| &block.kind));
        for name in used.filter(|name| names.contains(&name.as_str())) {
            self.error(
                &name.span,
                format!("`{name}` is not allowed in a `{}` block", parent.kind),
                "The name is reserved. To set an argument of this name, put the argument in a \
                 nested `_` block.",
            );
        }
    }

    /// Appends the contents of the escape block `_ { ... }` to `rest`. Inside that block, names
    /// such as `count` are ordinary arguments instead of meta-arguments.
    pub(super) fn with_escaped(&mut self, content: &Content, rest: Body) -> Body {
        match self.single(content, "_") {
            Some(escaped) => rest.concat(&escaped.body),
            None => rest,
        }
    }

    pub(super) fn repetition(
        &mut self,
        content: &Content,
        enabled: Option<&Attribute>,
    ) -> Repetition {
        let (count, for_each) = (content.attribute("count"), content.attribute("for_each"));
        let used: Vec<_> = [count, for_each, enabled].into_iter().flatten().collect();
        if let [first, second, ..] = used[..] {
            let summary = format!("`{}` and `{}` cannot be combined", first.name, second.name);
            let detail = "Both arguments control how many instances are created. Remove one of \
                 them.";
            self.error(&first.name.span, summary, detail);
        }
        match (count, for_each, enabled) {
            (Some(count), _, _) => Repetition::Count(count.expr.clone()),
            (_, Some(for_each), _) => Repetition::ForEach(for_each.expr.clone()),
            (_, _, Some(enabled)) => Repetition::Enabled(enabled.expr.clone()),
            _ => Repetition::Single,
        }
    }

    pub(super) fn conditions(&mut self, content: &Content, kind: &str) -> Vec<Condition> {
        let blocks = content.blocks_of(kind);
        blocks.filter_map(|block| self.condition(block)).collect()
    }

    fn condition(&mut self, block: &Block) -> Option<Condition> {
        let names = ["condition", "error_message"];
        let content = block.body.decode(&names, &[], &mut self.diagnostics);
        let [condition, error_message] = names.map(|name| self.required(block, &content, name));
        let condition = condition?;
        if condition.traversals().is_empty() {
            self.error(
                condition.span(),
                "`condition` must refer to at least one object in the configuration",
                "A constant condition always has the same result. Refer to the variable, resource \
                 or other object that you want to check.",
            );
            return None;
        }
        Some(Condition {
            condition,
            error_message: error_message?,
            span: block.span.clone(),
        })
    }
}
