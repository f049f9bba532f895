//! Collects the sources of the root module's variables.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{self, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anneal_tf_modules::InputSource;
use anneal_tf_syntax::{Diagnostic, Diagnostics, Source};

use anneal_tf_plan_io::sources::Reader;

const ENVIRONMENT_PREFIX: &str = "TF_VAR_";
const DEFAULT_FILES: [&str; 2] = ["terraform.tfvars", "terraform.tfvars.json"];
const AUTOMATIC_SUFFIXES: [&str; 2] = [".auto.tfvars", ".auto.tfvars.json"];

/// A command-line option that sets variables.
#[derive(Clone, Debug)]
pub enum VariableOption {
    /// The argument of `-var`: `NAME=VALUE`.
    Assignment(String),
    /// The argument of `-var-file`.
    File(PathBuf),
}

/// Collects the sources of Terraform variable values: `TF_VAR_*` variables, variable files and
/// command-line options. Later entries override earlier entries.
pub(crate) fn sources(
    reader: &mut Reader<'_>,
    options: &[VariableOption],
    environment: &[(OsString, OsString)],
) -> Result<Vec<InputSource>, Diagnostics> {
    let mut results: Vec<_> = environment.iter().filter_map(from_environment).collect();
    let names = reader.list(".")?;
    let is_default = |name: &&String| DEFAULT_FILES.contains(&name.as_str());
    let is_automatic = |name: &&String| AUTOMATIC_SUFFIXES.iter().any(|it| name.ends_with(it));
    for name in (names.iter().filter(is_default)).chain(names.iter().filter(is_automatic)) {
        results.push(reader.regular_file(name).map(InputSource::File));
    }
    results.extend(options.iter().map(|option| match option {
        VariableOption::Assignment(assignment) => from_flag(assignment),
        VariableOption::File(path) => read_once(reader, path).map(InputSource::File),
    }));
    let errors: Diagnostics = results
        .iter()
        .filter_map(|it| it.as_ref().err().cloned())
        .collect();
    if errors.is_empty() {
        Ok(results.into_iter().flatten().collect())
    } else {
        Err(errors)
    }
}

/// Reads the argument of `-var-file`, or repeats the result of this process's first read.
///
/// One command loads its variables several times. A second read of a pipe, such as the shell's
/// `<(...)`, would succeed with no content, and the plan would then use the variables' defaults.
fn read_once(reader: &mut Reader<'_>, file: &Path) -> Result<Source, Diagnostic> {
    static RESULTS: Mutex<BTreeMap<PathBuf, Result<Source, Diagnostic>>> =
        Mutex::new(BTreeMap::new());
    let key = path::absolute(reader.root().join(file))
        .map_err(|error| Diagnostic::error(format!("cannot read {}: {error}", file.display())))?;
    let mut results = RESULTS.lock().unwrap_or_else(PoisonError::into_inner);
    results
        .entry(key)
        .or_insert_with(|| reader.file(file))
        .clone()
}

fn from_environment(
    (key, value): &(OsString, OsString),
) -> Option<Result<InputSource, Diagnostic>> {
    let key = key.to_str()?;
    let name = key.strip_prefix(ENVIRONMENT_PREFIX)?.to_owned();
    let text = value.to_str().map(str::to_owned);
    let source = text.map(|text| InputSource::Environment { name, text });
    Some(source.ok_or_else(|| Diagnostic::error(format!("{key} is not valid UTF-8"))))
}

/// Parses the `NAME=VALUE` argument of `-var`. The error does not quote the argument, because the
/// user may have passed a secret and forgotten `NAME=`.
fn from_flag(assignment: &str) -> Result<InputSource, Diagnostic> {
    match assignment.split_once('=') {
        Some((name, text)) if !name.is_empty() && name.trim() == name => Ok(InputSource::Flag {
            name: name.to_owned(),
            text: text.to_owned(),
        }),
        _ => Err(Diagnostic::error("-var requires NAME=VALUE").with_detail(
            "Write the name, `=` and the value without spaces between them, as in `-var zone=a`. \
             To read a file, use -var-file.",
        )),
    }
}
