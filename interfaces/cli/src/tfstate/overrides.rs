//! Terraform's override files, whose blocks change those of the other files instead of standing beside them.

use std::path::Path;

use anneal_terraform::language::{Block, Body};

pub(super) fn is_override(path: &Path) -> bool {
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    stem.is_some_and(|stem| stem == "override" || stem.ends_with("_override"))
}

pub(super) fn merge(bodies: &mut Vec<Body>, overriding: Body) {
    let mut rest = Body::default();
    for block in overriding.blocks {
        let mut all = bodies.iter_mut().flat_map(|body| &mut body.blocks);
        // Locals may stand in several blocks, of which the last counts.
        match all.rfind(|known| is_same(known, &block)) {
            Some(known) => merge_body(&mut known.body, block.body),
            None => rest.blocks.push(block),
        }
    }
    bodies.push(rest);
}

fn is_same(one: &Block, other: &Block) -> bool {
    let [alias, others] = [one, other].map(|it| it.body.arguments.get("alias"));
    one.kind == other.kind
        && one.labels == other.labels
        && (one.kind != "provider" || alias == others)
}

/// Nested blocks take the place of all of their kind; `lifecycle` alone is merged in turn.
fn merge_body(known: &mut Body, overriding: Body) {
    let is_merged = |block: &Block| block.kind == "lifecycle";
    let is_replaced = |known: &Block| overriding.blocks.iter().any(|it| is_same(it, known));
    known.blocks.retain(|it| is_merged(it) || !is_replaced(it));
    known.arguments.extend(overriding.arguments);
    for block in overriding.blocks {
        let mut all = known.blocks.iter_mut();
        match all.find(|it| is_merged(it) && is_merged(&block)) {
            Some(known) => merge_body(&mut known.body, block.body),
            None => known.blocks.push(block),
        }
    }
}
