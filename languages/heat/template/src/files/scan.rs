//! Finds the files that a large template references. To save time, a substring search selects the
//! resources that are worth parsing.

use anneal_definition::{Limits, Problems, SourceText};

use super::{FileReference, files_in, files_used};
use crate::tree::{Tree, split};

/// Minimum document size for the fast scan. Smaller documents are parsed in full, which takes only
/// milliseconds and reports syntax errors early.
const MIN_SCANNED_BYTES: usize = 1 << 20;

/// Substrings that indicate a possible file reference in a template's source. Text without any of
/// them references no file, unless the reference is written with escape sequences.
const MARKERS: [&str; 5] = ["get_file", ".yaml", ".yml", ".template", ".json"];

/// Like [`files_used`], but faster, and may leave syntax errors for the compiler to report.
pub fn scan_files(text: SourceText<'_>, limits: &Limits) -> Result<Vec<FileReference>, Problems> {
    let is_large = (MIN_SCANNED_BYTES..=limits.text_bytes).contains(&text.text.len());
    let found = is_large.then(|| scan(text, limits)).flatten();
    found.map_or_else(|| files_used(text, limits), Ok)
}

fn scan(text: SourceText<'_>, limits: &Limits) -> Option<Vec<FileReference>> {
    if !may_name_file(text.text) {
        return Some(Vec::new());
    }
    let layout = split(text.text, "resources", &[], limits)?;
    let entries = layout.entries.iter().enumerate();
    let included = entries.filter(|(_, it)| it.is_required || may_name_file(it.text));
    let included = Vec::from_iter(included.map(|(index, _)| index));
    let tree = Tree::read(&layout.excerpt(&included), limits).ok()?;
    let keys = tree.root().get("resources")?.entries()?;
    if !layout.matches(&included, keys.map(|it| (it.name(), it.key.position()))) {
        return None;
    }
    files_in(text, Ok(tree), limits).ok()
}

fn may_name_file(text: &str) -> bool {
    let hides_text = |escaped: &str| escaped.starts_with(['u', 'U', 'x', '\n', '\r']);
    MARKERS.iter().any(|marker| text.contains(marker)) || text.split('\\').skip(1).any(hides_text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(resource: &str) -> String {
        format!(
            "description: &path a.sh\nresources:\n  a: {{}}\n  b: {{}}\n  c: {resource}\n  d: {{}}\n  e: {{}}\n"
        )
    }

    #[test]
    fn scan_finds_the_same_references_as_the_parser() {
        let resources = [
            "{metadata: {get_file: *path}}",
            r#"{metadata: {"get\x5ffile": a.sh}}"#,
            "{type: \"a.ya\\\n    ml\"}",
            "{type: a.yaml}",
            "{type: a.yml}",
            "{type: a.template}",
            "{type: a.json}",
        ];
        let json = r#"{"resources": {"a": 1, "b": "é", "c": {"type": "a\u002ejson"}, "d": 1}}"#;
        for text in resources
            .map(template)
            .iter()
            .map(String::as_str)
            .chain([json])
        {
            let (text, limits) = (SourceText { name: "t", text }, Limits::default());
            let expected = files_used(text, &limits).unwrap();
            assert_eq!(expected.len(), 1, "{text:?}");
            assert_eq!(scan(text, &limits), Some(expected), "{text:?}");
        }
    }

    #[test]
    fn only_large_documents_skip_resources_without_files() {
        let small = template("{type: a.yaml}").replace("b: {}", "b: }");
        let large = format!("{small}#{}", " ".repeat(MIN_SCANNED_BYTES));
        let files = |text| scan_files(SourceText { name: "t", text }, &Limits::default());
        assert!(files(&small).is_err());
        assert_eq!(files(&large).unwrap()[0].path, "a.yaml");
    }
}
