//! Loads a template, its environments and its included files from disk, and builds the submission.
//!
//! Paths are resolved relative to the document that contains them. This module does not interpret
//! the documents beyond finding their includes.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use anneal_client::{StackName, Submission, Text, v1};
use anneal_report::exit::{FAILURE, Failure, Outcome};
use anneal_report::problems;
use anneal_report::problems::Sources;
use anneal_template::{Limits, Problem, Severity, SourceText};
use bytes::Bytes;
use percent_encoding::percent_decode_str;

use self::files::IncludedFiles;
use crate::context::Context;
use crate::local_state::Inputs;
use crate::options::TemplateInputs;

/// All inputs that the cluster or `anneal validate` needs to compile a template.
#[derive(Debug)]
pub struct TemplateBundle {
    /// The template or patch document.
    pub document: Text,
    /// Environments in command-line order. Later environments take precedence.
    pub environments: Vec<Text>,
    /// Files referenced by `get_file`, under the names that the template uses.
    pub files: Vec<Text>,
    /// Parameter names and values from the command line.
    pub parameters: Vec<(String, String)>,
}

/// The inputs that were loaded, and the problems found while loading.
#[derive(Debug)]
pub struct LoadedInputs {
    /// The loaded inputs. A missing file is included with empty contents.
    pub bundle: TemplateBundle,
    /// Problems with the documents' encoding or syntax, the included files and the parameters.
    pub problems: Vec<v1::Problem>,
    /// Whether the document or an environment is not valid UTF-8, which makes compilation
    /// impossible.
    pub has_invalid_encoding: bool,
}

impl TemplateBundle {
    /// Loads all inputs, or reports every problem with its location and fails.
    pub fn read(ctx: &Context<'_>, document: &Path, inputs: &TemplateInputs) -> Outcome<Self> {
        Self::load(ctx, document, inputs)?.into_bundle(ctx)
    }

    /// Loads the environments and parameters for a change that keeps the stack's template.
    pub(crate) fn without_template(ctx: &Context<'_>, inputs: &TemplateInputs) -> Outcome<Self> {
        Self::without_includes(ctx, Text::new("(no template)", ""), inputs)
    }

    /// Bundles `document` with the environments and parameters in `inputs`, without searching the
    /// document for included files. Use this for a document that is not a template.
    pub fn without_includes(
        ctx: &Context<'_>,
        document: Text,
        inputs: &TemplateInputs,
    ) -> Outcome<Self> {
        let empty = Text::new(document.name.clone(), "{}");
        let bundle =
            Self::load_for_document(ctx, empty, Path::new("."), inputs)?.into_bundle(ctx)?;
        Ok(Self { document, ..bundle })
    }

    /// Loads as many inputs as possible and collects the problems.
    pub fn load(
        ctx: &Context<'_>,
        document: &Path,
        inputs: &TemplateInputs,
    ) -> Outcome<LoadedInputs> {
        let limits = &inputs.limits;
        let text = read_document(ctx, document, limits)?;
        Self::load_for_document(ctx, text, &base_directory(document), inputs)
    }

    /// Loads the inputs for an in-memory document whose paths are relative to `base`.
    pub fn load_for_document(
        ctx: &Context<'_>,
        document: Text,
        base: &Path,
        inputs: &TemplateInputs,
    ) -> Outcome<LoadedInputs> {
        let limits = &inputs.limits;
        let environments = inputs
            .environments
            .iter()
            .map(|path| read_document(ctx, path, limits))
            .collect::<Outcome<Vec<_>>>()?;
        let texts = std::iter::once(&document).chain(&environments);
        let mut problems: Vec<v1::Problem> = texts
            .filter_map(|text| decode_utf8(text).err())
            .map(|problem| *problem)
            .collect();
        let has_invalid_encoding = !problems.is_empty();
        let mut files = IncludedFiles::new(ctx.environment, limits);
        let bases = inputs.environments.iter().map(|path| base_directory(path));
        let bases = std::iter::once(base.to_owned()).chain(bases);
        for (text, base) in std::iter::once(&document).chain(&environments).zip(bases) {
            files.read_all(text, &base);
        }
        let (files, found) = files.finish();
        if !has_invalid_encoding {
            problems = found;
        }
        let parameters = inputs.parameter_pairs()?;
        problems.extend(duplicate_parameter_warnings(&parameters));
        let bundle = Self {
            document,
            environments,
            files,
            parameters,
        };
        Ok(LoadedInputs {
            bundle,
            problems,
            has_invalid_encoding,
        })
    }

    /// Returns the source text for excerpts in error messages. Omits the environments, which may hold
    /// the values of hidden parameters.
    pub fn sources(&self) -> Sources {
        let mut sources = Sources::default();
        sources.add(&self.document.name, &self.document.data);
        sources
    }

    /// Converts the inputs into a submission for `stack`.
    pub fn submission(self, verb: v1::Verb, stack: StackName) -> Submission {
        let mut submission = Submission::new(verb, stack, self.document);
        submission.environments = self.environments;
        submission.files = self.files;
        submission.parameters = self.parameters;
        submission
    }
}

impl LoadedInputs {
    /// Reports the warnings and errors found while loading. Fails if any error was found, and
    /// otherwise returns the loaded inputs.
    pub fn into_bundle(self, ctx: &Context<'_>) -> Outcome<TemplateBundle> {
        if self.problems.is_empty() {
            return Ok(self.bundle);
        }
        ctx.note(problems::show(&self.problems, &self.bundle.sources()).trim_end());
        let is_warning = |problem: &v1::Problem| problem.severity == "warning";
        if self.problems.iter().all(is_warning) {
            return Ok(self.bundle);
        }
        ctx.note(&format!(
            "error: {}",
            problems::summarize_with_source(&self.problems, 0)
        ));
        Err(Failure::Silent(FAILURE))
    }
}

/// Reads `inputs`, by which a command finds the local state of a template.
pub(crate) fn read_inputs(ctx: &Context<'_>, inputs: &TemplateInputs) -> Inputs {
    match TemplateBundle::without_template(ctx, inputs) {
        Ok(bundle) => Inputs::of(&bundle.parameters, &bundle.environments),
        Err(_) => Inputs::Unreadable,
    }
}

/// Converts compiler problems to the client API's type.
pub(crate) fn problems_of(found: impl IntoIterator<Item = Problem>) -> Vec<v1::Problem> {
    found
        .into_iter()
        .map(|problem| v1::Problem {
            rendered: String::new(),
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

/// Decodes a document as UTF-8, or returns a problem at the first invalid byte.
pub(crate) fn decode_utf8(text: &Text) -> Result<SourceText<'_>, Box<v1::Problem>> {
    match std::str::from_utf8(&text.data) {
        Ok(content) => Ok(SourceText {
            name: &text.name,
            text: content,
        }),
        Err(error) => {
            let (before, invalid) = text.data.split_at(error.valid_up_to());
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            let in_line = before.rsplit(|byte| *byte == b'\n').next();
            let column = 1 + String::from_utf8_lossy(in_line.unwrap_or_default())
                .chars()
                .count();
            let byte = invalid.first().copied().unwrap_or_default();
            let message = format!("invalid UTF-8 byte 0x{byte:02X}; save the file as UTF-8");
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

/// Converts a file reference to a path. Templates exported by Heat use URLs such as
/// `file:///srv/my%20page.html`.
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

/// Warns about each parameter that was given several times with different values. Anneal uses the
/// last value, whereas the OpenStack Heat client would combine the values into a list.
fn duplicate_parameter_warnings(parameters: &[(String, String)]) -> Vec<v1::Problem> {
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
            "specified more than once, so the last value is used; to pass a list, use \
             {name}=ONE,OTHER"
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

/// Returns the directory against which a document's paths are resolved.
fn base_directory(document: &Path) -> PathBuf {
    match document.parent() {
        Some(parent) => parent.to_path_buf(),
        None => PathBuf::new(),
    }
}

/// Reads a document from a file, or from standard input if `path` is `-`.
pub(crate) fn read_document(ctx: &Context<'_>, path: &Path, limits: &Limits) -> Outcome<Text> {
    let name = path.display().to_string();
    let read = if path == Path::new("-") {
        read_bounded(ctx.terminal.input(), limits.text_bytes)
    } else {
        File::open(ctx.path(path)).and_then(|file| read_bounded(file, limits.text_bytes))
    };
    match read {
        Ok(Some(data)) => Ok(Text::decoded(name, data)),
        Ok(None) => Err(Failure::new(format!(
            "{name}: larger than {} bytes",
            limits.text_bytes
        ))),
        Err(error) => Err(Failure::new(format!("cannot read {name}: {error}"))),
    }
}

/// Reads `source` to the end, or returns `None` after `limit` bytes. A device or pipe may be
/// endless.
fn read_bounded(source: impl Read, limit: usize) -> io::Result<Option<Bytes>> {
    let mut data = Vec::new();
    let read_limit = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    source.take(read_limit).read_to_end(&mut data)?;
    Ok((data.len() <= limit).then(|| data.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_utf_8_is_reported_with_its_position() {
        let text = Text::new("web.yaml", &b"a: 1\nb: K\xf6ln\n"[..]);
        let problem = decode_utf8(&text).expect_err("not text");
        assert_eq!((problem.line, problem.column), (2, 5));
        assert!(problem.message.contains("0xF6"), "{}", problem.message);
    }

    #[test]
    fn utf_16_documents_are_converted() {
        let text = "b: Zürich 😀\n";
        let as_utf8 = |data: Bytes| Text::decoded("web.yaml", data).data;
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
    fn endless_input_stops_at_the_limit() {
        let endless = std::io::repeat(b'a');
        assert_eq!(read_bounded(endless, 1_000).expect("readable"), None);
        let whole = read_bounded(&b"abc"[..], 3).expect("readable");
        assert_eq!(whole.as_deref(), Some(&b"abc"[..]));
    }
}
