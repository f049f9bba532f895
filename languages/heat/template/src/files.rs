//! Finds the files that a document includes, so that the caller can fetch them. Performs no I/O.

mod scan;

use std::sync::Arc;

use crate::eval::function::Function;
use anneal_definition::problem::Collector;
use anneal_definition::{Files, Limits, Problems, SourceText};

use crate::environment::is_template_file;
use crate::source::is_blank;
use crate::tree::{Entry, NodeRef, SyntaxError, Tree};

pub use scan::scan_files;

/// The resource type whose `template` property contains a whole template.
pub(crate) const STACK: &str = "OS::Heat::Stack";

/// A reference to an included file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileReference {
    /// The path as written, relative to the including document.
    pub path: String,
    /// Line number, starting at 1.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
    /// Whether the file is used as a resource type, and so may include further files.
    pub is_template: bool,
}

/// Returns every use of a file in a template, patch or environment, in source order. A file is used
/// through `get_file` or as a resource type. Only the document's syntax is checked.
pub fn files_used(text: SourceText<'_>, limits: &Limits) -> Result<Vec<FileReference>, Problems> {
    files_in(text, Tree::read(text.text, limits), limits)
}

fn files_in(
    text: SourceText<'_>,
    tree: Result<Tree, SyntaxError>,
    limits: &Limits,
) -> Result<Vec<FileReference>, Problems> {
    let mut collector = Collector::new(limits.problems);
    let source = collector.source(text.name);
    let mut found = Vec::new();
    match tree {
        // A blank document includes no files. Ignore the parse error here, because the compiler
        // reports it later.
        Err(_) if is_blank(text.text) => {}
        Err(error) => {
            collector.error(source, error.position, String::new(), error.message);
        }
        Ok(tree) => {
            let mut open = vec![tree.root()];
            while let Some(node) = open.pop() {
                open.extend(node.items().into_iter().flatten());
                for entry in node.entries().into_iter().flatten() {
                    open.push(entry.value);
                    found.extend(templates_in(entry));
                    if node.len() > 1 || entry.name() != Function::GetFile.name() {
                        continue;
                    }
                    let position = entry.value.position();
                    match entry.value.text() {
                        Some(path) => {
                            let (line, column) = (position.line, position.column);
                            found.push(FileReference {
                                path: path.to_owned(),
                                line,
                                column,
                                is_template: false,
                            });
                        }
                        None => {
                            let message = format!(
                                "get_file requires a literal path, not {}",
                                entry.value.describe_type()
                            );
                            collector.error(source, position, String::new(), message);
                        }
                    }
                }
            }
        }
    }
    collector.finish()?;
    // Sort by source position. A single reference can count both as a nested template and as a
    // `get_file`. In that case, the template entry comes first.
    found.sort_by_key(|file| (file.line, file.column, file.path.clone(), !file.is_template));
    Ok(found)
}

/// Returns the nested templates that `entry` names: in a resource's `type`, the list of a
/// `ResourceChain`, a `resource_registry`, or the `template` of an `OS::Heat::Stack`.
fn templates_in(entry: Entry<'_>) -> Vec<FileReference> {
    let mut named = Vec::new();
    match entry.name() {
        // CloudFormation spells the key `Type`.
        "type" | "Type" => named.push(entry.value),
        "resources" => named.extend(entry.value.items().into_iter().flatten()),
        "resource_registry" => {
            let mut open = vec![entry.value];
            while let Some(node) = open.pop() {
                open.extend(
                    node.entries()
                        .into_iter()
                        .flatten()
                        .map(|entry| entry.value),
                );
                named.push(node);
            }
        }
        _ => {
            let within = entry.value.get("type").and_then(|name| name.text());
            let properties = entry
                .value
                .get("properties")
                .filter(|_| within == Some(STACK));
            let template =
                properties.and_then(|it| it.get("template")?.get(Function::GetFile.name()));
            named.extend(template);
        }
    }
    let template = |node: NodeRef<'_>| {
        let path = node.text().filter(|name| is_template_file(name))?;
        let position = node.position();
        Some(FileReference {
            path: path.to_owned(),
            line: position.line,
            column: position.column,
            is_template: true,
        })
    };
    named.into_iter().filter_map(template).collect()
}

/// Resolves `path` relative to `folder`, giving the key under which the file is supplied. Absolute
/// paths and URLs are unchanged.
pub fn resolve_path(folder: &str, path: &str) -> String {
    if folder.is_empty() || path.starts_with('/') || path.contains("://") {
        return path.to_owned();
    }
    let mut steps: Vec<&str> = folder.split('/').collect();
    for step in path.split('/') {
        match (step, steps.last()) {
            (".", _) => {}
            ("..", Some(last)) if !matches!(*last, ".." | "") => {
                steps.pop();
            }
            _ => steps.push(step),
        }
    }
    steps.join("/")
}

/// Returns the directory part of `path`, which is empty for a bare file name.
pub fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Looks up a file referenced from a document in `folder`. Returns the file's key and contents.
pub(crate) fn find<'f>(
    files: &'f Files,
    folder: &str,
    path: &str,
) -> Option<(&'f String, &'f Arc<[u8]>)> {
    let found = files.get_key_value(&resolve_path(folder, path));
    // The client may already have prefixed `path` with the including document's directory, so also
    // try `path` unchanged.
    found.or_else(|| files.get_key_value(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(text: &str) -> Result<Vec<String>, String> {
        let text = SourceText {
            name: "t.yaml",
            text,
        };
        let files =
            files_used(text, &Limits::default()).map_err(|problems| problems.to_string())?;
        Ok(files
            .into_iter()
            .map(|file| format!("{}:{}:{}", file.line, file.column, file.path))
            .collect())
    }

    #[test]
    fn finds_every_file_use_with_its_position() {
        let text = "a:\n  - {get_file: x}\nb: {if: [c, {get_file: y}, {get_file: x}]}\nc: {get_file: z, other: 1}\n";
        assert_eq!(used(text).unwrap(), ["2:16:x", "3:24:y", "3:39:x"]);
    }

    #[test]
    fn finds_templates_used_as_types() {
        let text = "resources:
  a: {type: web.yaml}
  b: {type: OS::Heat::ResourceGroup, properties: {resource_def: {type: lib/db.yaml}}}
  c: {type: OS::Heat::ResourceChain, properties: {resources: [OS::Heat::None, c.template]}}
resource_registry: {My::Own: own.yaml, resources: {d: {X: d.yaml}}}
";
        let places = ["2:13:web.yaml", "3:72:lib/db.yaml", "4:79:c.template"];
        let registry = ["5:30:own.yaml", "5:59:d.yaml"];
        assert_eq!(used(text).unwrap(), [&places[..], &registry].concat());
    }

    #[test]
    fn stack_template_is_listed_as_template_and_file() {
        let text = "a: {type: OS::Heat::Stack, properties: {template: {get_file: far.yaml}}}\n";
        let text = SourceText {
            name: "t.yaml",
            text,
        };
        let found = files_used(text, &Limits::default()).unwrap();
        let found: Vec<(&str, bool)> = found
            .iter()
            .map(|file| (file.path.as_str(), file.is_template))
            .collect();
        assert_eq!(found, [("far.yaml", true), ("far.yaml", false)]);
    }

    #[test]
    fn relative_path_is_resolved_against_the_including_folder() {
        assert_eq!(resolve_path("", "./x"), "./x");
        assert_eq!(resolve_path("lib", "./x"), "lib/x");
        assert_eq!(resolve_path("lib/web", "../x"), "lib/x");
        assert_eq!(resolve_path("../lib", "../../x"), "../../x");
        assert_eq!(resolve_path("lib", "/x"), "/x");
        assert_eq!(resolve_path("file:///srv/lib", "../x"), "file:///srv/x");
        assert_eq!(resolve_path("lib", "file:///x"), "file:///x");
        assert_eq!((folder_of("lib/web/x"), folder_of("x")), ("lib/web", ""));
    }

    #[test]
    fn computed_path_is_rejected() {
        let error = used("a: {get_file: {get_param: p}}\n").unwrap_err();
        assert_eq!(
            error,
            "t.yaml:1:15: get_file requires a literal path, not a map\n"
        );
    }
}
