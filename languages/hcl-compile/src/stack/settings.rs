//! Translates `lifecycle` settings.

use anneal_definition::{Meta, ReplacementPolicy, push_pointer};
use anneal_hcl_config::{IgnoreChanges, Resource};
use anneal_hcl_syntax::StepKind;

/// Converts a block's `lifecycle` settings to `Meta`, starting from the stack-wide settings `base`.
pub(super) fn meta(block: &Resource, creates_first: bool, base: &Meta) -> Meta {
    let pointer = |steps: &[StepKind]| {
        let mut pointer = String::new();
        for StepKind::Attr(name) | StepKind::Index(name) | StepKind::Key(name) in steps {
            push_pointer(&mut pointer, name);
        }
        pointer.into()
    };
    Meta {
        replacement_policy: if creates_first {
            ReplacementPolicy::CreateFirst
        } else {
            ReplacementPolicy::DeleteFirst
        },
        // For `prevent_destroy`, set `stateful` and `allow_destructive_repair` so that automatic
        // drift repair cannot replace the object.
        //
        // Planned deletions are checked by the planner instead. A stored setting would be wrong for
        // those, because the protection must end when the block is removed from the configuration.
        stateful: block.lifecycle.prevent_destroy.then_some(true),
        allow_destructive_repair: block.lifecycle.prevent_destroy.then_some(false),
        ignore_changes: match &block.lifecycle.ignore_changes {
            IgnoreChanges::All => [pointer(&[])].into(),
            IgnoreChanges::Paths(paths) => paths.iter().map(|(steps, _)| pointer(steps)).collect(),
        },
        ..base.clone()
    }
}
