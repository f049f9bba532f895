//! Decodes the `lifecycle` block of a resource.

use anneal_tf_syntax::{Attribute, Block, Content, Expr, ExprKind, StepKind, Traversal};

use super::Decoder;
use crate::address::ResourceMode;
use crate::module::{IgnoreChanges, Lifecycle};

const ARGUMENTS: [&str; 6] = [
    "enabled",
    "destroy",
    "create_before_destroy",
    "prevent_destroy",
    "ignore_changes",
    "replace_triggered_by",
];

/// A reference that starts with any of these names, such as `var.x`, does not refer to a resource.
const OTHER_ROOTS: [&str; 9] = [
    "var",
    "local",
    "module",
    "path",
    "terraform",
    "tofu",
    "self",
    "count",
    "each",
];

impl Decoder {
    /// Decodes a `lifecycle` block. The `enabled` argument is returned separately, because like
    /// `count`, that argument determines the resource's instances.
    pub(super) fn lifecycle(
        &mut self,
        block: &Block,
        mode: ResourceMode,
    ) -> (Lifecycle, Option<Attribute>) {
        let blocks = [("precondition", 0), ("postcondition", 0)];
        let content = block
            .body
            .decode(&ARGUMENTS, &blocks, &mut self.diagnostics);
        for Attribute { name, .. } in &content.attributes {
            if mode != ResourceMode::Managed && name.as_str() != "enabled" {
                let summary = format!("`{name}` is not allowed in `{}` blocks", mode.block_type());
                self.error(
                    &name.span,
                    summary,
                    "The setting applies only to `resource` blocks.",
                );
            }
        }
        let triggers = self.list(&content, "replace_triggered_by").iter();
        let lifecycle = Lifecycle {
            replace_triggered_by: triggers.filter_map(|expr| self.trigger(expr)).collect(),
            create_before_destroy: self
                .flag(&content, "create_before_destroy")
                .unwrap_or(false),
            prevent_destroy: self.prevent_destroy(&content),
            skip_destroy: self.flag(&content, "destroy") == Some(false),
            ignore_changes: self.ignore_changes(&content),
            preconditions: self.conditions(&content, "precondition"),
            postconditions: self.conditions(&content, "postcondition"),
        };
        (lifecycle, content.attribute("enabled").cloned())
    }

    fn prevent_destroy(&mut self, content: &Content) -> Option<Expr> {
        let expr = content.expr("prevent_destroy")?;
        for traversal in expr.traversals() {
            if matches!(traversal.root.as_str(), "count" | "each") {
                self.error(
                    &traversal.span(),
                    format!("`prevent_destroy` cannot refer to `{traversal}`"),
                    "The setting also protects the instances that `count` or `for_each` no longer \
                     declares, so it must be the same for all instances.",
                );
            }
        }
        Some(expr.clone())
    }

    fn ignore_changes(&mut self, content: &Content) -> IgnoreChanges {
        let Some(expr) = content.expr("ignore_changes") else {
            return IgnoreChanges::default();
        };
        if expr.as_keyword().as_deref() == Some("all") {
            return IgnoreChanges::All;
        }
        let elements = expr.as_list().unwrap_or_default();
        if let Some(wildcard) = elements.iter().find(|it| it.as_str() == Some("*")) {
            let summary = "`ignore_changes` does not accept a wildcard";
            self.error(wildcard.span(), summary, "Write `ignore_changes = all`.");
            return IgnoreChanges::All;
        }
        let path = |traversal: Traversal| {
            let span = traversal.span();
            let steps = traversal.steps.into_iter().map(|step| step.kind);
            let first = StepKind::Attr(traversal.root.name);
            ([first].into_iter().chain(steps).collect(), span)
        };
        let traversals = self.traversals(content, "ignore_changes");
        IgnoreChanges::Paths(traversals.into_iter().map(path).collect())
    }

    fn trigger(&mut self, expr: &Expr) -> Option<Expr> {
        let expr = self.report(expr.to_static())?;
        let is_reference = matches!(
            expr.kind(),
            ExprKind::Traversal(_) | ExprKind::Access { .. }
        );
        let is_resource = |it: &Traversal| !OTHER_ROOTS.contains(&it.root.as_str());
        let is_own_key = |it: &&Traversal| {
            let names = (it.root.as_str(), it.attr(0));
            matches!(names, ("count", Some("index")) | ("each", Some("key")))
        };
        let is_valid = matches!(
            &expr.traversals()[..],
            [first, keys @ ..] if is_reference && is_resource(first) && keys.iter().all(is_own_key)
        );
        if !is_valid {
            self.error(
                expr.span(),
                "`replace_triggered_by` requires a reference to a resource",
                "Refer to a resource, an instance or an attribute. Indexes may use only \
                 constants, `count.index` and `each.key`. To trigger replacement from any other \
                 value, store the value in the `input` of a `terraform_data` resource and refer \
                 to that resource.",
            );
        }
        is_valid.then_some(expr)
    }
}
