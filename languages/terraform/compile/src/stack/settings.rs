//! Translates `lifecycle` settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::{DeletionPolicy, Meta, ReplacementPolicy, push_pointer};
use anneal_tf_modules::{IgnoreChanges, Resource};
use anneal_tf_syntax::StepKind;

/// Converts a block's `lifecycle` settings to `Meta`, starting from the stack-wide settings `base`.
/// `prevents_destroy` is the evaluated `prevent_destroy`.
pub(super) fn meta(
    block: &Resource,
    creates_first: bool,
    prevents_destroy: bool,
    base: &Meta,
) -> Meta {
    let is_protected = prevents_destroy && !block.lifecycle.skip_destroy;
    Meta {
        deletion_policy: if block.lifecycle.skip_destroy {
            DeletionPolicy::Retain
        } else {
            DeletionPolicy::Delete
        },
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
        stateful: is_protected.then_some(true),
        allow_destructive_repair: is_protected.then_some(false),
        ignore_changes: ignored_pointers(&block.lifecycle.ignore_changes),
        ..base.clone()
    }
}

/// Converts `ignore_changes` to the JSON pointers that a definition stores.
pub fn ignored_pointers(ignored: &IgnoreChanges) -> BTreeSet<Arc<str>> {
    let pointer = |steps: &[StepKind]| {
        let mut pointer = String::new();
        for StepKind::Attr(name) | StepKind::Index(name) | StepKind::Key(name) in steps {
            push_pointer(&mut pointer, name);
        }
        pointer.into()
    };
    match ignored {
        IgnoreChanges::All => [pointer(&[])].into(),
        IgnoreChanges::Paths(paths) => paths.iter().map(|(steps, _)| pointer(steps)).collect(),
    }
}
