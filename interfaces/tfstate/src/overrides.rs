//! Merges Terraform override files, whose blocks modify the matching blocks in other files.

use std::path::Path;

use crate::outline::{Block, Body};

pub(crate) fn is_override(path: &Path) -> bool {
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    stem.is_some_and(|stem| stem == "override" || stem.ends_with("_override"))
}

pub(crate) fn merge(bodies: &mut Vec<Body>, overriding: Body) {
    let mut rest = Body::default();
    for block in overriding.blocks {
        let mut all = bodies.iter_mut().flat_map(|body| &mut body.blocks);
        // Locals may be defined in several blocks, and the last block takes precedence.
        match all.rfind(|base| is_same(base, &block)) {
            Some(base) => merge_body(&mut base.body, block.body),
            None => rest.blocks.push(block),
        }
    }
    bodies.push(rest);
}

fn is_same(one: &Block, other: &Block) -> bool {
    let [alias, others] = [one, other].map(|it| it.body.text("alias"));
    one.kind == other.kind
        && one.labels == other.labels
        && (one.kind != "provider" || alias == others)
}

/// Merges an override into a block body. Nested blocks replace all blocks of the same type, except
/// that `lifecycle` is merged recursively.
fn merge_body(base: &mut Body, overriding: Body) {
    let is_merged = |block: &Block| block.kind == "lifecycle";
    let is_replaced = |base: &Block| overriding.blocks.iter().any(|it| is_same(it, base));
    base.blocks.retain(|it| is_merged(it) || !is_replaced(it));
    base.arguments.extend(overriding.arguments);
    for block in overriding.blocks {
        let mut all = base.blocks.iter_mut();
        match all.find(|it| is_merged(it) && is_merged(&block)) {
            Some(base) => merge_body(&mut base.body, block.body),
            None => base.blocks.push(block),
        }
    }
}
