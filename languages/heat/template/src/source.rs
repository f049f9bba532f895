//! Helpers for the first and last steps of every compilation: parsing the source, and returning the
//! collected problems.

use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{Limits, Problem, Problems};

use crate::tree::Tree;

/// Parses a document and reports its syntax errors and warnings.
pub(crate) fn read(
    text: &str,
    source: SourceId,
    limits: &Limits,
    collector: &mut Collector,
) -> Option<Tree> {
    match Tree::read(text, limits) {
        Ok(tree) => {
            for fault in tree.errors() {
                collector.error(source, fault.position, String::new(), fault.message.clone());
            }
            for doubt in tree.warnings() {
                collector.warning(source, doubt.position, String::new(), doubt.message.clone());
            }
            (!tree.is_malformed()).then_some(tree)
        }
        Err(error) => {
            collector.error(source, error.position, String::new(), error.message);
            None
        }
    }
}

/// Returns whether a document contains only comments, blank lines and `---`.
pub(crate) fn is_blank(text: &str) -> bool {
    let text = text.trim_start_matches('\u{feff}');
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    lines.all(|line| line.is_empty() || line == "---" || line.starts_with('#'))
}

/// Returns `result` with the collected warnings attached. If `collector` holds an error, returns
/// the collected problems instead.
pub(crate) fn finish<T>(
    collector: Collector,
    result: Option<T>,
    put_warnings: impl FnOnce(&mut T, Vec<Problem>),
) -> Result<T, Problems> {
    let warnings = collector.finish()?;
    let mut result = result.expect("a compilation without a result must have reported an error");
    put_warnings(&mut result, warnings);
    Ok(result)
}
