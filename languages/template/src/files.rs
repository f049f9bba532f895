//! Which files a text includes, so that the caller can fetch them. Knows no files.

use std::sync::Arc;

use anneal_definition::problem::Collector;
use anneal_definition::{Files, Limits, Problems, SourceText};

use crate::environment::is_template_file;
use crate::function::Function;
use crate::source::says_nothing;
use crate::tree::{Entry, NodeRef, Tree};

/// The resource type whose `template` property contains a whole template.
pub(crate) const STACK: &str = "OS::Heat::Stack";

/// A file that a text includes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileReference {
    /// The path as the text has it: relative to the text's own place.
    pub path: String,
    /// Line, from 1.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// It is named as a resource type, and may include files itself.
    pub is_template: bool,
}

/// Every file that a template, patch or environment includes by `get_file` or names as a type, in the order of the text, each use. Only the
/// text's syntax is checked.
pub fn files_used(text: SourceText<'_>, limits: &Limits) -> Result<Vec<FileReference>, Problems> {
    let mut collector = Collector::new(limits.problems);
    let source = collector.source(text.name);
    let mut found = Vec::new();
    match Tree::read(text.text, limits) {
        // Whoever compiles it says so.
        Err(_) if says_nothing(text.text) => {}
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
                                "get_file takes a path as it is, not {}",
                                entry.value.in_words()
                            );
                            collector.error(source, position, String::new(), message);
                        }
                    }
                }
            }
        }
    }
    collector.finish()?;
    // A file that is both is a template first.
    found.sort_by_key(|file| (file.line, file.column, file.path.clone(), !file.is_template));
    Ok(found)
}

/// Templates that stand for types: as the `type` of a resource, in the list of a chain, and in an environment; and that of an
/// `OS::Heat::Stack`.
fn templates_in(entry: Entry<'_>) -> Vec<FileReference> {
    let mut named = Vec::new();
    match entry.name() {
        // So it is called in CloudFormation's form.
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

/// The path under which a file is supplied that a text in this folder names: relative ones lead from there.
pub fn path_from(folder: &str, path: &str) -> String {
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

/// The folder of a file, empty if its path names none.
pub fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// The supplied file that a text in this folder names, and the path under which it is supplied.
pub(crate) fn find<'f>(
    files: &'f Files,
    folder: &str,
    path: &str,
) -> Option<(&'f String, &'f Arc<[u8]>)> {
    let found = files.get_key_value(&path_from(folder, path));
    // A client may have written out where each file is.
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
    fn every_use_of_a_file_is_found_with_its_place() {
        let text = "a:\n  - {get_file: x}\nb: {if: [c, {get_file: y}, {get_file: x}]}\nc: {get_file: z, other: 1}\n";
        assert_eq!(used(text).unwrap(), ["2:16:x", "3:24:y", "3:39:x"]);
    }

    #[test]
    fn templates_are_found_wherever_they_stand_for_a_type() {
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
    fn the_template_of_a_stack_is_read_for_what_it_names_itself() {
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
    fn a_relative_path_leads_from_the_folder_of_its_text() {
        assert_eq!(path_from("", "./x"), "./x");
        assert_eq!(path_from("lib", "./x"), "lib/x");
        assert_eq!(path_from("lib/web", "../x"), "lib/x");
        assert_eq!(path_from("../lib", "../../x"), "../../x");
        assert_eq!(path_from("lib", "/x"), "/x");
        assert_eq!(path_from("file:///srv/lib", "../x"), "file:///srv/x");
        assert_eq!(path_from("lib", "file:///x"), "file:///x");
        assert_eq!((folder_of("lib/web/x"), folder_of("x")), ("lib/web", ""));
    }

    #[test]
    fn a_path_that_is_computed_cannot_be_fetched_beforehand() {
        let error = used("a: {get_file: {get_param: p}}\n").unwrap_err();
        assert_eq!(
            error,
            "t.yaml:1:15: get_file takes a path as it is, not a map\n"
        );
    }
}
