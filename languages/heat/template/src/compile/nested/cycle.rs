//! Describes include cycles for error messages.
//!
//! A template may include itself, as long as a condition or a zero count ends the recursion. That
//! depends on parameter values, so cycles cannot be rejected up front.
//!
//! Instead, an endless recursion runs into the depth limit, which happens quickly because expansion
//! is depth-first. Expansion then stops, and this module finds the cycle in the chain of enclosing
//! templates.

use anneal_definition::Files;

use super::{CompositeKind, IncludeChain, MAX_NESTING_DEPTH};
use crate::compile::fold::Scope;

/// Returns the error for a resource that is nested too deeply to be expanded.
pub(super) fn depth_error(nest: &CompositeKind, scope: Scope<'_>) -> String {
    let cycle = match (nest, scope.level.include_chain) {
        (CompositeKind::Template(loaded), around) => {
            include_cycle(around, &loaded.path, scope.files)
        }
        (_, Some(around)) => include_cycle(around.outer, around.path, scope.files),
        (_, None) => None,
    };
    match cycle {
        Some(cycle) => format!(
            "include cycle {cycle}: remove one of these includes, or end the recursion within \
             {MAX_NESTING_DEPTH} levels with a condition or a zero count"
        ),
        None => {
            format!("templates and groups are nested more than {MAX_NESTING_DEPTH} levels deep")
        }
    }
}

/// Describes the include cycle, if any, that results from including `path` in the chain of
/// templates `around`. The format is `a.yaml → b.yaml → a.yaml`.
///
/// Files are compared by content as well as by path, because symbolic links can give one file many
/// paths.
pub(crate) fn include_cycle(
    around: Option<&IncludeChain<'_>>,
    path: &str,
    files: &Files,
) -> Option<String> {
    let enclosing = std::iter::successors(around, |around| around.outer);
    let mut chain: Vec<&str> = enclosing.map(|around| around.path).collect();
    chain.reverse();
    chain.push(path);
    let same = |a: &str, b: &str| a == b || files.get(a).is_some_and(|a| Some(a) == files.get(b));
    // The chain can contain several cycles, but only the last is endless. Find that cycle, then
    // rewind to its first occurrence. For the chain `root, a, b, a, b`, report `a → b → a`.
    let previous = |end: usize| (0..end).rfind(|start| same(chain[*start], chain[end]));
    let mut ends = (1..chain.len()).rev();
    let (mut start, mut end) = ends.find_map(|end| Some((previous(end)?, end)))?;
    while start > 0 && same(chain[start - 1], chain[end - 1]) {
        (start, end) = (start - 1, end - 1);
    }
    Some(chain[start..=end].join(" → "))
}
