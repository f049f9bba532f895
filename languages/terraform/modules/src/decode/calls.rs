//! Decodes `module` blocks.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_syntax::{Block, Expr};

use super::Decoder;
use crate::module::{ModuleCall, PassedProvider};

impl Decoder {
    pub(super) fn module_call(&mut self, block: &Block) -> Option<ModuleCall> {
        let attributes = [
            "source",
            "version",
            "count",
            "for_each",
            "depends_on",
            "providers",
        ];
        let blocks = [("lifecycle", 0), ("_", 0)];
        let (content, rest) =
            (block.body).decode_partial(&attributes, &blocks, &mut self.diagnostics);
        let lifecycle = self.single(&content, "lifecycle");
        let lifecycle =
            lifecycle.map(|it| it.body.decode(&["enabled"], &[], &mut self.diagnostics));
        let enabled = lifecycle.as_ref().and_then(|it| it.attribute("enabled"));
        let mut arguments = BTreeMap::new();
        for argument in self
            .with_escaped(&content, rest)
            .attributes(&mut self.diagnostics)
        {
            let key = argument.name.name.clone();
            self.insert("argument", &mut arguments, key, argument, |it| {
                &it.name.span
            });
        }
        let providers = content.expr("providers");
        Some(ModuleCall {
            name: self.name("module name", &block.labels[0]),
            version: content.expr("version").cloned(),
            repetition: self.repetition(&content, enabled),
            depends_on: self.traversals(&content, "depends_on"),
            providers: providers.map_or_else(Vec::new, |expr| self.passed_providers(expr)),
            arguments,
            source: self.required(block, &content, "source")?,
            span: block.span.clone(),
        })
    }

    fn passed_providers(&mut self, expr: &Expr) -> Vec<PassedProvider> {
        let Some(items) = expr.as_map() else {
            let detail = "Write the entries in braces, as in `providers = { aws = aws.west }`.";
            self.error(expr.span(), "`providers` must be a static map", detail);
            return Vec::new();
        };
        let mut seen = BTreeSet::new();
        let mut passed = Vec::new();
        for item in items {
            let references = (self.provider_ref(&item.key), self.provider_ref(&item.value));
            let (Some(in_child), Some(in_parent)) = references else {
                continue;
            };
            let local = &in_child.local;
            if in_child.key.is_some() {
                let summary = "the left side of a `providers` entry cannot have an instance key";
                let detail = "Put the instance key after the `=` instead, as in `aws = \
                     aws.by_region[each.key]`.";
                self.error(&in_child.span, summary, detail);
            } else if !seen.insert(local.clone()) {
                let summary = format!("provider `{local}` is passed twice");
                self.error(&in_child.span, summary, "Remove one of the entries.");
            }
            passed.push(PassedProvider {
                in_child,
                in_parent,
            });
        }
        passed
    }
}
