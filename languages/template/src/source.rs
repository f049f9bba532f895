//! Parses a source text and collects its problems: the first and last step of every compilation.

use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{Limits, Problem, Problems};

use crate::tree::Tree;

/// Reads a text into a tree; its syntax error is told.
pub(crate) fn read(
    text: &str,
    source: SourceId,
    limits: &Limits,
    collector: &mut Collector,
) -> Option<Tree> {
    match Tree::read(text, limits) {
        Ok(tree) => {
            for fault in tree.faults() {
                collector.error(source, fault.position, String::new(), fault.message.clone());
            }
            for doubt in tree.doubts() {
                collector.warning(source, doubt.position, String::new(), doubt.message.clone());
            }
            (!tree.is_misshapen()).then_some(tree)
        }
        Err(error) => {
            collector.error(source, error.position, String::new(), error.message);
            None
        }
    }
}

/// Whether there is nothing in an environment but comments.
pub(crate) fn says_nothing(text: &str) -> bool {
    let text = text.trim_start_matches('\u{feff}');
    let mut lines = text.lines().map(str::trim);
    lines.all(|line| line.is_empty() || line == "---" || line.starts_with('#'))
}

/// The result, if nothing was wrong.
pub(crate) fn finish<T>(
    collector: Collector,
    result: Option<T>,
    put_warnings: impl FnOnce(&mut T, Vec<Problem>),
) -> Result<T, Problems> {
    let warnings = collector.finish()?;
    let mut result = result.expect("a compilation that gives nothing tells why");
    put_warnings(&mut result, warnings);
    Ok(result)
}
