//! The result of converting a state file.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anneal_template::TemplateRenderer;
use anneal_tf_syntax::printable;
use serde_json::{Map, Value as Json, json};

use crate::Error;

/// A generated template with its secrets and notes.
#[derive(Debug, Default)]
pub struct GeneratedTemplate {
    /// The template as YAML.
    pub text: String,
    pub(crate) secrets: Secrets,
    /// Notes for the user about omitted items and values that must be supplied.
    pub notes: Vec<String>,
}

/// The values of a template's hidden parameters, by name.
#[derive(Debug, Default)]
pub(crate) struct Secrets(pub(crate) Map<String, Json>);

impl Secrets {
    /// Records a secret under a name that is derived from `path`. Returns the `get_param` call that
    /// replaces the value.
    pub(crate) fn add(&mut self, path: &str, value: Json) -> Json {
        let name = parameter_name(path);
        let (mut unique, mut number) = (name.clone(), 1);
        while self.0.contains_key(&unique) {
            number += 1;
            unique = format!("{name}_{number}");
        }
        let call = json!({ "get_param": unique });
        self.0.insert(unique, value);
        call
    }
}

pub(crate) fn parameter_name(path: &str) -> String {
    path.replace(|character: char| !character.is_alphanumeric(), "_")
}

impl GeneratedTemplate {
    /// Returns an environment that sets the hidden parameters.
    pub(crate) fn environment(&self) -> Json {
        json!({ "parameters": self.secrets.0 })
    }

    /// Writes the template to `path` and its secrets next to it, and returns the created files. A
    /// comment at the top of the template shows the `anneal apply` command for `stack` and
    /// `environments`.
    ///
    /// # Errors
    ///
    /// Returns an error, and leaves no file, if a file exists or cannot be written.
    pub fn write(
        &self,
        path: &Path,
        stack: &str,
        environments: &[PathBuf],
    ) -> Result<Vec<PathBuf>, Error> {
        let secrets = (!self.secrets.0.is_empty()).then(|| path.with_extension("secrets.yaml"));
        let mut command = "anneal apply".to_owned();
        for file in environments.iter().chain(&secrets) {
            command += &format!(" -e {}", file.display());
        }
        if path.file_stem().is_none_or(|stem| stem != stack) {
            command += &format!(" --stack {stack} -f");
        }
        let command = printable(&format!("{command} {}", path.display()));
        let text = format!(
            "# Imported from Terraform. Apply with `{command}`.\n{}",
            self.text
        );
        let mut files = vec![(path.to_owned(), text, 0o666)];
        if let Some(path) = secrets {
            let mut text = String::new();
            TemplateRenderer::begin(&self.environment().to_string(), &mut text)
                .map_err(|error| Error::new(error.to_string()))?;
            files.push((path, text, 0o600));
        }
        create_all(&files)
    }
}

/// Creates files, each with its text and mode.
fn create_all(files: &[(PathBuf, String, u32)]) -> Result<Vec<PathBuf>, Error> {
    let mut created = Vec::new();
    for (path, text, mode) in files {
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(*mode).open(path);
        created.extend(file.is_ok().then(|| path.clone()));
        if let Err(error) = file.and_then(|mut file| file.write_all(text.as_bytes())) {
            created.iter().for_each(|file| drop(fs::remove_file(file)));
            return Err(Error::with_hint(
                format!("cannot write {}: {error}", path.display()),
                "no resources were imported; to write the generated template to another path, \
                 pass --template FILE",
            ));
        }
    }
    Ok(created)
}
