//! Parses `anneal-roots.toml`. Every error names the file and the line.

use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anneal_report::exit::{Failure, Outcome};
use anneal_tf_modules::backend::normalized;
use toml_edit::{Document, Item, Key, TableLike, Value};

use super::{DIRECTORY, Entry, Pattern, RootsFile, WORKSPACE};

const FILE_KEYS: [&str; 2] = ["exclude", "roots"];
const ENTRY_KEYS: [&str; 5] = ["path", "workspaces", "var-files", "namespace", "stack"];
const WILDCARDS: [char; 3] = ['*', '?', '['];

/// A range of bytes in the file.
type Span = Option<Range<usize>>;

struct Parser<'a> {
    name: &'a str,
    /// The offset of each line feed.
    line_ends: Vec<usize>,
}

/// Parses the file `name`, which is in the directory `base`.
pub(super) fn parse(name: String, base: &Path, text: &str) -> Outcome<RootsFile> {
    let parser = Parser {
        name: &name,
        line_ends: text.match_indices('\n').map(|(at, _)| at).collect(),
    };
    let document = Document::parse(text)
        .map_err(|error| parser.error(error.span(), error.message().replace('\n', ", ")))?;
    parser.check_keys(document.as_table(), &FILE_KEYS)?;
    let exclude = parser.list(document.as_table(), "exclude", |text, span| {
        pattern(text, parser.line(span))
    })?;
    let file = RootsFile {
        base: base.to_owned(),
        exclude: exclude.unwrap_or_default(),
        entries: parser.entries(document.get("roots"))?,
        name,
    };
    for Entry { path, .. } in &file.entries {
        if file.excludes(&base.join(&path.start)) && !path.start.as_os_str().is_empty() {
            let origin = file.origin(path.line);
            return Err(Failure::with_hint(
                format!("{origin}: {:?} is also excluded", path.glob.as_str()),
                "remove the entry, or narrow `exclude`",
            ));
        }
    }
    Ok(file)
}

impl Parser<'_> {
    fn entries(&self, roots: Option<&Item>) -> Outcome<Vec<Entry>> {
        let expected = |span| self.error(span, "start each entry of `roots` with [[roots]]");
        let inline = |value: &Value| match value.as_inline_table() {
            Some(table) => self.entry(table, value.span()),
            None => Err(expected(value.span())),
        };
        match roots {
            None => Ok(Vec::new()),
            Some(Item::ArrayOfTables(tables)) => {
                tables.iter().map(|it| self.entry(it, it.span())).collect()
            }
            Some(Item::Value(Value::Array(values))) => values.iter().map(inline).collect(),
            Some(other) => Err(expected(other.span())),
        }
    }

    fn entry(&self, table: &dyn TableLike, span: Span) -> Outcome<Entry> {
        self.check_keys(table, &ENTRY_KEYS)?;
        let path = self.string(table, "path", |text, span| pattern(text, self.line(span)))?;
        let workspaces = self.list(table, "workspaces", |text, _| workspace(text))?;
        if workspaces.as_ref().is_some_and(Vec::is_empty) {
            let span = table.get("workspaces").and_then(Item::span);
            return Err(self.error(span, "`workspaces` is empty; list one, or omit the key"));
        }
        Ok(Entry {
            path: path.ok_or_else(|| self.error(span, "this entry has no `path`"))?,
            workspaces: workspaces.unwrap_or_default(),
            variable_files: self.list(table, "var-files", |text, _| variable_file(text))?,
            namespace: self.string(table, "namespace", |text, _| namespace(text))?,
            stack: self.string(table, "stack", |text, _| stack(text))?,
        })
    }

    fn check_keys(&self, table: &dyn TableLike, known: &[&str]) -> Outcome {
        let Some((name, item)) = table.iter().find(|(name, _)| !known.contains(name)) else {
            return Ok(());
        };
        let span = table.key(name).and_then(Key::span).or_else(|| item.span());
        let advice = if FILE_KEYS.contains(&name) {
            "put it before the first [[roots]]".to_owned()
        } else {
            format!("the keys here are {}", known.join(", "))
        };
        Err(self.error(span, format!("unknown key {name:?}; {advice}")))
    }

    fn string<T>(
        &self,
        table: &dyn TableLike,
        key: &str,
        convert: impl Fn(&str, Span) -> Result<T, String>,
    ) -> Outcome<Option<T>> {
        let Some(item) = table.get(key) else {
            return Ok(None);
        };
        let expected = || self.error(item.span(), format!("`{key}` must be a string"));
        let text = item.as_str().ok_or_else(expected)?;
        let value = self.convert(key, text, item.span(), &convert)?;
        Ok(Some(value))
    }

    fn list<T>(
        &self,
        table: &dyn TableLike,
        key: &str,
        convert: impl Fn(&str, Span) -> Result<T, String>,
    ) -> Outcome<Option<Vec<T>>> {
        let Some(item) = table.get(key) else {
            return Ok(None);
        };
        let expected = |span| self.error(span, format!("`{key}` must be a list of strings"));
        let mut values = Vec::new();
        for value in item.as_array().ok_or_else(|| expected(item.span()))? {
            let text = value.as_str().ok_or_else(|| expected(value.span()))?;
            values.push(self.convert(key, text, value.span(), &convert)?);
        }
        Ok(Some(values))
    }

    fn convert<T>(
        &self,
        key: &str,
        text: &str,
        span: Span,
        convert: impl Fn(&str, Span) -> Result<T, String>,
    ) -> Outcome<T> {
        let value = if text.is_empty() {
            Err("is empty".to_owned())
        } else if text.contains(|c: char| c == '\\' || c.is_control()) {
            Err("has a backslash or a control character; separate directories with /".to_owned())
        } else {
            convert(text, span.clone())
        };
        value.map_err(|reason| self.error(span, format!("{text:?} in `{key}` {reason}")))
    }

    fn line(&self, span: Span) -> usize {
        let start = span.map_or(0, |span| span.start);
        1 + self.line_ends.partition_point(|end| *end < start)
    }

    fn error(&self, span: Span, message: impl Display) -> Failure {
        Failure::new(format!("{}:{}: {message}", self.name, self.line(span)))
    }
}

fn pattern(text: &str, line: usize) -> Result<Pattern, String> {
    if text.starts_with('/') || text.split('/').any(|part| part == "..") {
        return Err("must be a relative path below the directory of this file".to_owned());
    }
    if text.starts_with('!') || text.contains(['{', '}']) {
        return Err("is not a valid pattern: only *, **, ? and [...] are supported".to_owned());
    }
    let parts = Vec::from_iter(text.split('/').filter(|part| !matches!(*part, "" | ".")));
    let glob = glob::Pattern::new(&parts.join("/"))
        .map_err(|error| format!("is not a valid pattern: {}", error.msg))?;
    let start = parts.iter().take_while(|part| !part.contains(WILDCARDS));
    Ok(Pattern {
        glob,
        start: PathBuf::from_iter(start),
        line,
    })
}

fn workspace(text: &str) -> Result<String, String> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.~$&+=:@".contains(c);
    if !text.chars().all(is_valid) || matches!(text, "." | "..") {
        return Err("is not the name of a workspace".to_owned());
    }
    Ok(text.to_owned())
}

fn variable_file(text: &str) -> Result<String, String> {
    if text.replace(WORKSPACE, "").contains(['{', '}']) {
        return Err(format!("has another placeholder than {WORKSPACE}"));
    }
    if text.starts_with('/') {
        return Err("must be relative to the root's directory".to_owned());
    }
    Ok(normalized(Path::new(text)).display().to_string())
}

fn namespace(text: &str) -> Result<String, String> {
    anneal_request::check_namespace(text).map_err(|error| format!("is not valid: {error}"))?;
    Ok(text.to_owned())
}

fn stack(text: &str) -> Result<String, String> {
    let example = text.replace(WORKSPACE, "a").replace(DIRECTORY, "a");
    if example.contains(['{', '}']) {
        return Err(format!(
            "has another placeholder than {DIRECTORY} and {WORKSPACE}"
        ));
    }
    anneal_request::check_name("stack name", &example)
        .map_err(|error| format!("is not valid: {error}"))?;
    Ok(text.to_owned())
}
