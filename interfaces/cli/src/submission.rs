//! Gathers what a template needs from this machine: its text, environments, and the files that it includes, and
//! makes the submission.
//!
//! Paths are relative to the document that names them. Knows nothing of what the texts mean.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use anneal_client::{StackName, Submission, Text, v1};
use anneal_template::{Limits, Problem, Severity, SourceText};
use bytes::Bytes;
use percent_encoding::percent_decode_str;

use self::files::Files;
use crate::cli::Inputs;
use crate::exit::{Failure, Outcome, REFUSED};
use crate::output;
use crate::output::problems;
use crate::output::problems::Sources;

/// What was gathered: everything that the cluster (or `validate`) compiles.
#[derive(Debug)]
pub(crate) struct Gathered {
    /// The template, or the patch document.
    pub(crate) document: Text,
    /// In order; a later one wins.
    pub(crate) environments: Vec<Text>,
    /// What `get_file` refers to, under the names that the template uses.
    pub(crate) files: Vec<Text>,
    /// Name and value.
    pub(crate) parameters: Vec<(String, String)>,
}

/// What was gathered, and what could not be.
#[derive(Debug)]
pub(crate) struct Found {
    /// All that there is. A file that is missing is in it as an empty one.
    pub(crate) gathered: Gathered,
    /// Problems of the document as text, of the files that it includes, and of the parameters beside it.
    pub(crate) problems: Vec<v1::Problem>,
    /// The document or an environment is no text at all: there is nothing to compile.
    pub(crate) is_no_text: bool,
}

impl Gathered {
    /// Reads everything, or tells all that cannot be read, each where it is named.
    pub(crate) fn read(document: &Path, inputs: &Inputs) -> Outcome<Self> {
        Self::look(document, inputs)?.complete()
    }

    /// Reads what can be read.
    pub(crate) fn look(document: &Path, inputs: &Inputs) -> Outcome<Found> {
        let limits = inputs.limits.limits();
        let text = read_document(document, &limits)?;
        Self::around(text, &base_of(document), inputs)
    }

    /// The same around a document that is in memory, with the directory that its paths are relative to.
    pub(crate) fn around(document: Text, base: &Path, inputs: &Inputs) -> Outcome<Found> {
        let limits = inputs.limits.limits();
        let environments = inputs
            .environments
            .iter()
            .map(|path| read_document(path, &limits))
            .collect::<Outcome<Vec<_>>>()?;
        let texts = std::iter::once(&document).chain(&environments);
        let mut problems: Vec<v1::Problem> = texts
            .filter_map(|text| text_of(text).err())
            .map(|problem| *problem)
            .collect();
        let is_no_text = !problems.is_empty();
        let mut files = Files::new(&limits);
        let bases = inputs.environments.iter().map(|path| base_of(path));
        let bases = std::iter::once(base.to_owned()).chain(bases);
        for (text, base) in std::iter::once(&document).chain(&environments).zip(bases) {
            files.read_all(text, &base);
        }
        let (files, found) = files.end();
        if !is_no_text {
            problems = found;
        }
        problems.extend(given_twice(&inputs.parameters));
        let gathered = Self {
            document,
            environments,
            files,
            parameters: inputs.parameters.clone(),
        };
        Ok(Found {
            gathered,
            problems,
            is_no_text,
        })
    }

    /// The texts, for excerpts of what is wrong with them.
    pub(crate) fn sources(&self) -> Sources {
        let mut sources = Sources::default();
        for text in std::iter::once(&self.document).chain(&self.environments) {
            sources.add(&text.name, &text.data);
        }
        sources
    }

    /// The submission of it.
    pub(crate) fn submission(self, verb: v1::Verb, stack: StackName) -> Submission {
        let mut submission = Submission::new(verb, stack, self.document);
        submission.environments = self.environments;
        submission.files = self.files;
        submission.parameters = self.parameters;
        submission
    }
}

impl Found {
    /// All of it, or the problems told. Warnings are told, and stop nothing.
    pub(crate) fn complete(self) -> Outcome<Gathered> {
        if self.problems.is_empty() {
            return Ok(self.gathered);
        }
        output::note(problems::show(&self.problems, &self.gathered.sources()).trim_end());
        let is_warning = |problem: &v1::Problem| problem.severity == "warning";
        if self.problems.iter().all(is_warning) {
            return Ok(self.gathered);
        }
        output::note(&format!(
            "error: {}",
            problems::sum_by_text(&self.problems, 0)
        ));
        Err(Failure::Silent(REFUSED))
    }
}

/// The compiler's problems in the client's words.
pub(crate) fn problems_of(found: impl IntoIterator<Item = Problem>) -> Vec<v1::Problem> {
    found
        .into_iter()
        .map(|problem| v1::Problem {
            severity: match problem.severity {
                Severity::Error => "error".into(),
                Severity::Warning => "warning".into(),
            },
            source: problem.source.to_string(),
            line: problem.line,
            column: problem.column,
            field: problem.path,
            message: problem.message,
            suggestion: problem.suggestion.unwrap_or_default(),
            within: problem.within,
            code: problem.code.to_string(),
            arguments: problem.arguments,
            omitted: 0,
        })
        .collect()
}

/// The text of a document, if it is text at all.
pub(crate) fn text_of(text: &Text) -> Result<SourceText<'_>, Box<v1::Problem>> {
    match std::str::from_utf8(&text.data) {
        Ok(content) => Ok(SourceText {
            name: &text.name,
            text: content,
        }),
        Err(error) => {
            let (before, wrong) = text.data.split_at(error.valid_up_to());
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            let in_line = before.rsplit(|byte| *byte == b'\n').next();
            let column = 1 + String::from_utf8_lossy(in_line.unwrap_or_default())
                .chars()
                .count();
            let byte = wrong.first().copied().unwrap_or_default();
            let message =
                format!("the byte 0x{byte:02X} is no text in UTF-8: save the file as UTF-8");
            let bounded = |number: usize| number.try_into().unwrap_or(0);
            Err(Box::new(problem_at(
                &text.name,
                bounded(line),
                bounded(column),
                message,
            )))
        }
    }
}

/// UTF-16, which some editors save as "Unicode", as UTF-8; anything else as it is.
pub(crate) fn as_utf8(data: Bytes) -> Bytes {
    let pair = |bytes: &[u8]| [bytes[0], bytes[1]];
    let read: Option<fn([u8; 2]) -> u16> = match *data {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        // Without a mark the first characters tell: they are ASCII.
        [1..=0xff, 0, 1..=0xff, 0, ..] => Some(u16::from_le_bytes),
        [0, 1..=0xff, 0, 1..=0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    };
    let Some(read) = read.filter(|_| data.len().is_multiple_of(2)) else {
        return data;
    };
    let units = data.chunks_exact(2).map(|bytes| read(pair(bytes)));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    match text {
        Ok(text) => text.trim_start_matches('\u{feff}').to_owned().into(),
        Err(_) => data,
    }
}

/// Where a file that is included lies. In templates that Heat has shown it is `file:///srv/my%20page.html`.
fn path_of(reference: &str) -> PathBuf {
    match reference.strip_prefix("file://") {
        Some(url) => OsString::from_vec(percent_decode_str(url).collect()).into(),
        None => reference.into(),
    }
}

fn is_remote(reference: &str) -> bool {
    let schemes = ["http://", "https://"];
    schemes.iter().any(|scheme| reference.starts_with(scheme))
}

/// Warns of parameters that have two values: to Heat's client such a one is a list.
fn given_twice(parameters: &[(String, String)]) -> Vec<v1::Problem> {
    let mut last = BTreeMap::new();
    let mut twice = BTreeSet::new();
    for (name, value) in parameters {
        let before = last.insert(name, value);
        if before.is_some_and(|before| before != value) {
            twice.insert(name);
        }
    }
    let warning = |name: &String| v1::Problem {
        severity: "warning".into(),
        field: format!("parameters.{name}"),
        code: anneal_template::ProblemCode::RepeatedParameter.to_string(),
        arguments: [("name".to_owned(), name.clone())].into(),
        message: format!(
            "it is given more than once, and the last value counts; a list is given as {name}=ONE,OTHER"
        ),
        ..Default::default()
    };
    twice.into_iter().map(warning).collect()
}

fn problem_at(source: &str, line: u32, column: u32, message: String) -> v1::Problem {
    v1::Problem {
        severity: "error".into(),
        source: source.into(),
        line,
        column,
        message,
        code: anneal_template::ProblemCode::InvalidDocument.to_string(),
        ..Default::default()
    }
}

/// The directory that a document's paths are relative to.
fn base_of(document: &Path) -> PathBuf {
    match document.parent() {
        Some(parent) => parent.to_path_buf(),
        None => PathBuf::new(),
    }
}

/// The text of a file, `-` for standard input.
pub(crate) fn read_document(path: &Path, limits: &Limits) -> Outcome<Text> {
    let name = path.display().to_string();
    let read = if path == Path::new("-") {
        read_bounded(io::stdin().lock(), limits.text_bytes)
    } else {
        File::open(path).and_then(|file| read_bounded(file, limits.text_bytes))
    };
    match read {
        Ok(Some(data)) => Ok(Text::new(name, as_utf8(data))),
        Ok(None) => Err(Failure::refused(format!(
            "{name}: larger than {} bytes",
            limits.text_bytes
        ))),
        Err(error) => Err(Failure::refused(format!("cannot read {name}: {error}"))),
    }
}

/// What can be read, or none if it is more than `limit` bytes: a device or a pipe may have no end.
fn read_bounded(source: impl Read, limit: usize) -> io::Result<Option<Bytes>> {
    let mut data = Vec::new();
    let most = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    source.take(most).read_to_end(&mut data)?;
    Ok((data.len() <= limit).then(|| data.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::TemplateLimits;

    fn look(template: &str, files: &[(&str, &[u8])]) -> Found {
        look_with(template, files, &[])
    }

    fn look_with(template: &str, files: &[(&str, &[u8])], parameters: &[(&str, &str)]) -> Found {
        let directory = tempfile::tempdir().expect("a directory");
        let document = directory.path().join("web.yaml");
        std::fs::write(&document, template).expect("a template");
        for (name, content) in files {
            std::fs::write(directory.path().join(name), content).expect("a file");
        }
        let parameters = parameters.iter();
        let inputs = Inputs {
            environments: Vec::new(),
            parameters: parameters
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            limits: TemplateLimits::default(),
        };
        Gathered::look(&document, &inputs).expect("the template can be read")
    }

    #[test]
    fn a_file_that_is_included_twice_is_sent_once() {
        let found = look(
            "a: { get_file: page.html }\nb: [{ get_file: page.html }, { get_file: style.css }]\n",
            &[("page.html", b"\xff\x00"), ("style.css", b"")],
        );
        assert_eq!(found.problems, []);
        let names: Vec<_> = found.gathered.files.iter().map(|file| &file.name).collect();
        assert_eq!(names, ["page.html", "style.css"]);
        assert_eq!(found.gathered.files[0].data, &b"\xff\x00"[..]);
    }

    #[test]
    fn what_a_template_includes_that_stands_for_a_type_is_found_beside_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).expect("a file");
        };
        std::fs::create_dir(directory.path().join("lib")).expect("a directory");
        write("web.yaml", "resources: { a: { type: lib/a.yaml } }\n");
        write(
            "lib/a.yaml",
            "b: { get_file: x.sh }\nc: { type: ../c.yaml }\n",
        );
        write("lib/x.sh", "x");
        write("c.yaml", "c: { type: lib/a.yaml }\n");
        let inputs = Inputs {
            environments: Vec::new(),
            parameters: Vec::new(),
            limits: TemplateLimits::default(),
        };
        let found = Gathered::look(&directory.path().join("web.yaml"), &inputs);
        let found = found.expect("the template can be read");
        assert_eq!(found.problems, []);
        let names: Vec<_> = found.gathered.files.iter().map(|file| &file.name).collect();
        assert_eq!(names, ["c.yaml", "lib/a.yaml", "lib/x.sh"]);
    }

    #[test]
    fn every_missing_file_is_told_where_it_is_named() {
        let found = look("a: { get_file: one }\nb:\n  get_file: two\n", &[]);
        let places: Vec<_> = found
            .problems
            .iter()
            .map(|problem| {
                (
                    problem.line,
                    problem.message.contains("cannot read the file"),
                )
            })
            .collect();
        assert_eq!(places, [(1, true), (3, true)]);
    }

    #[test]
    fn a_file_is_found_by_its_url_and_one_of_another_host_is_not_fetched() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("my page.html"), "<p>").expect("a file");
        let url = format!("file://{}/my%20page.html", directory.path().display());
        let found = look(&format!("a: {{ get_file: \"{url}\" }}\n"), &[]);
        assert_eq!(found.problems, []);
        let file = &found.gathered.files[0];
        assert_eq!((&*file.name, &file.data[..]), (&*url, &b"<p>"[..]));

        let found = look("a: { get_file: \"http://example.com/x.sh\" }\n", &[]);
        let told = &found.problems[0].message;
        assert!(
            told.starts_with("http://example.com/x.sh is not fetched"),
            "{told}"
        );
    }

    #[test]
    fn a_parameter_with_two_values_is_told_and_stops_nothing() {
        let given = [("l", "x"), ("m", "x"), ("l", "y"), ("m", "x")];
        let found = look_with("a: 1\n", &[], &given);
        let told: Vec<_> = found.problems.iter().map(|told| &*told.field).collect();
        assert_eq!(told, ["parameters.l"]);
        let gathered = found.complete().expect("a warning only");
        assert_eq!(gathered.parameters.len(), 4);
    }

    #[test]
    fn what_is_not_text_is_told_with_its_line() {
        let text = Text::new("web.yaml", &b"a: 1\nb: K\xf6ln\n"[..]);
        let problem = text_of(&text).expect_err("not text");
        assert_eq!((problem.line, problem.column), (2, 5));
        assert!(problem.message.contains("0xF6"), "{}", problem.message);
    }

    #[test]
    fn what_was_saved_as_utf_16_is_read_all_the_same() {
        let text = "b: Zürich 😀\n";
        let saved = |mark: &str, bytes: fn(u16) -> [u8; 2]| -> Bytes {
            let units = mark.encode_utf16().chain(text.encode_utf16());
            units.flat_map(bytes).collect::<Vec<u8>>().into()
        };
        for mark in ["\u{feff}", ""] {
            assert_eq!(as_utf8(saved(mark, u16::to_le_bytes)), text);
            assert_eq!(as_utf8(saved(mark, u16::to_be_bytes)), text);
        }
        for other in [&b"\xff\xfea"[..], b"a: 1", b"", b"\xff\xfe\x00\xd8"] {
            assert_eq!(as_utf8(Bytes::from_static(other)), other);
        }
    }

    #[test]
    fn a_text_without_an_end_is_not_read_to_its_end() {
        let endless = std::io::repeat(b'a');
        assert_eq!(read_bounded(endless, 1_000).expect("readable"), None);
        let whole = read_bounded(&b"abc"[..], 3).expect("readable");
        assert_eq!(whole.as_deref(), Some(&b"abc"[..]));
    }
}
