//! Merges the blocks of override files into the blocks that they override.

use std::collections::BTreeMap;

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Block, Body, Content, Span};

use super::Decoder;

const CONDITIONS: [&str; 3] = ["validation", "precondition", "postcondition"];

impl Decoder {
    /// Merges the blocks of override files into the matching blocks in `primary`. Skips `terraform`
    /// and `locals` blocks, which are merged separately, argument by argument.
    pub(super) fn apply_overrides(&mut self, primary: &mut Vec<Block>, overrides: &[Block]) {
        if overrides.is_empty() {
            return;
        }
        let mut positions: BTreeMap<_, _> = primary.iter().map(identity).zip(0..).collect();
        for block in overrides {
            let kind = block.kind.as_str();
            if matches!(kind, "terraform" | "locals") {
                continue;
            }
            if matches!(kind, "moved" | "import" | "removed" | "check" | "language") {
                let summary = format!("`{kind}` blocks are not allowed in override files");
                self.error(
                    &block.span,
                    summary,
                    "Move the block to a file that is not an override file, such as main.tf.",
                );
                continue;
            }
            let identity = identity(block);
            match positions.get(&identity) {
                Some(&position) => primary[position].body = self.merge(&primary[position], block),
                // An override normally needs an existing block. A `provider` block without an alias
                // is exempt, because a provider's default configuration always exists implicitly.
                None if kind == "provider" && alias(block).is_none() => {
                    positions.insert(identity, primary.len());
                    primary.push(block.clone());
                }
                None => self.missing_base(&block.span, &identity),
            }
        }
    }

    pub(super) fn missing_base(&mut self, span: &Span, identity: &str) {
        self.error(
            span,
            format!("cannot override `{identity}`: the module has no such declaration"),
            "An override file can change only blocks and values that are already declared in one \
             of the module's non-override files.",
        );
    }

    fn merge(&mut self, base: &Block, block: &Block) -> Body {
        let (content, _) = (block.body).decode_partial(&["depends_on"], &[], &mut Vec::new());
        let depends_on = content.expr("depends_on").and_then(|expr| expr.as_list());
        if let Some([first, ..]) = depends_on {
            self.cannot_override(first.span(), "depends_on");
        }
        let (base_lifecycle, base_rest) = self.split_lifecycle(&base.body);
        let (lifecycle, rest) = self.split_lifecycle(&block.body);
        if matches!(block.kind.as_str(), "variable" | "output") {
            self.reject_conditions(&rest);
        }
        let mut blocks = base_lifecycle;
        for lifecycle in lifecycle {
            self.reject_conditions(&lifecycle.body);
            match blocks.first_mut() {
                Some(base) => base.body = base.body.overridden_by(&lifecycle.body),
                None => blocks.push(lifecycle),
            }
        }
        let attributes = Vec::new();
        let lifecycle = Body::new(Content { attributes, blocks }, base.body.span().clone());
        base_rest.overridden_by(&rest).concat(&lifecycle)
    }

    /// Returns the `lifecycle` blocks of `body`, and the rest of `body`. An override file replaces
    /// other nested blocks entirely, but merges `lifecycle` blocks argument by argument.
    fn split_lifecycle(&mut self, body: &Body) -> (Vec<Block>, Body) {
        let (content, rest) = body.decode_partial(&[], &[("lifecycle", 0)], &mut self.diagnostics);
        (content.blocks, rest)
    }

    fn reject_conditions(&mut self, body: &Body) {
        for name in body.names().filter(|it| CONDITIONS.contains(&it.as_str())) {
            self.cannot_override(&name.span, name.as_str());
        }
    }

    fn cannot_override(&mut self, span: &Span, name: &str) {
        let summary = format!("`{name}` cannot be overridden");
        self.error(
            span,
            summary,
            "Make this change in the original block, not in the override file.",
        );
    }
}

/// Returns a string that identifies a block: its type and labels, plus the alias for a `provider`
/// block. For example, `provider aws west`.
fn identity(block: &Block) -> String {
    let words = [&block.kind].into_iter().chain(&block.labels);
    let words: Vec<_> = words.map(ToString::to_string).chain(alias(block)).collect();
    words.join(" ")
}

fn alias(block: &Block) -> Option<String> {
    if block.kind.as_str() != "provider" {
        return None;
    }
    let (content, _) = block.body.decode_partial(&["alias"], &[], &mut Vec::new());
    let alias = evaluate_constant(content.expr("alias")?).ok()?;
    alias.as_str().map(str::to_owned)
}
