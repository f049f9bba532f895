//! Reloads a Terraform configuration from the source files and variable values saved with the
//! stack.

use anneal_definition::{Files, ParameterValues};
use anneal_provider_core::Sandbox;
use anneal_tf_modules::{InputSource, ModuleLoader, ModuleLocation, ModuleRequest, select_files};
use anneal_tf_syntax::{Diagnostic, Source};
use serde_json::{Map, Value as Json};

use super::LateSettings;
use crate::namespace;

pub(super) struct StoredLoader<'a> {
    pub(super) files: &'a Files,
    pub(super) settings: &'a LateSettings,
    pub(super) sandbox: &'a Sandbox,
}

impl ModuleLoader for StoredLoader<'_> {
    fn read(&mut self, directory: &str) -> Result<Vec<Source>, Diagnostic> {
        let prefix = match directory {
            "." => String::new(),
            _ => format!("{directory}/"),
        };
        let names = self.files.keys().filter_map(|it| it.strip_prefix(&prefix));
        let selected = select_files(names.filter(|name| !name.contains('/')));
        let sources = selected.into_iter().filter_map(|name| {
            let path = format!("{prefix}{name}");
            let text = String::from_utf8_lossy(self.files.get(&path)?).into_owned();
            Some(Source::new(path, text))
        });
        Ok(sources.collect())
    }

    /// Returns the value of `variable` from the namespace's secrets. Returns `None` if the plan did
    /// not use a secret for this variable: a secret added later must not override the variable's
    /// default.
    fn secret(&self, variable: &str) -> Option<&str> {
        let was_planned = self.settings.secret_variables.contains(variable);
        namespace::secret(self.sandbox, variable).filter(|_| was_planned)
    }

    fn resolve_local(
        &mut self,
        request: &ModuleRequest<'_>,
        _directory: &str,
        _package: Option<&str>,
    ) -> Option<String> {
        let (directory, _) = self.settings.modules.get(&request.path.manifest_key())?;
        Some(directory.clone())
    }

    fn install(&mut self, request: &ModuleRequest<'_>) -> Result<ModuleLocation, Diagnostic> {
        let key = request.path.manifest_key();
        let module = self.settings.modules.get(&key).cloned();
        let (directory, package) = module.ok_or_else(|| {
            Diagnostic::error(format!(
                "module `{key}` is missing from the configuration saved with the stack; run \
                 `anneal apply` again"
            ))
        })?;
        Ok(ModuleLocation { directory, package })
    }
}

/// Builds a `.tfvars.json` source from the stored values of the root variables that were set
/// explicitly.
pub(super) fn variables(parameters: &ParameterValues) -> InputSource {
    let given = (parameters.iter()).filter(|(name, it)| it.given && !name.starts_with('$'));
    let values: Map<_, _> = given
        .map(|(name, it)| (name.clone(), it.value.clone()))
        .collect();
    let text = Json::Object(values).to_string();
    InputSource::File(Source::new("stored.tfvars.json", text))
}
