//! Loads a configuration from its working directory. Modules are never downloaded here.

use std::path::Path;

use anneal_proto::v1::{self, variable_source::Kind};
use anneal_provider_core::Sandbox;
use anneal_terraform::FileAccess;
use anneal_tf_functions::Host;
use anneal_tf_modules::{
    InputSource, Loaded, ModuleLoader, ModuleLocation, ModuleRequest, select_files,
};
use anneal_tf_plan_io::sources::Reader;
use anneal_tf_syntax::{Diagnostic, Diagnostics, Source};

use crate::namespace;

/// Returns the value of `terraform.workspace`.
pub(crate) fn workspace(configuration: &v1::Configuration) -> &str {
    match configuration.workspace.as_str() {
        "" => "default",
        workspace => workspace,
    }
}

/// Loads the root module in `root` and the modules that it calls. Returns `None` after an error.
pub(crate) fn load(
    root: &Path,
    files: &FileAccess,
    configuration: &v1::Configuration,
    host: &dyn Host,
    diagnostics: &mut Diagnostics,
) -> Option<Loaded> {
    let sources: Result<Vec<_>, _> = configuration.variables.iter().map(input_source).collect();
    let sources = sources.map_err(|error| diagnostics.push(error)).ok()?;
    let mut loader = Loader {
        reader: Reader::new(root).with_access(files.clone()),
        sandbox: files.sandbox(),
        modules: &configuration.modules,
        generated: configuration.generated_config.as_ref(),
    };
    let workspace = workspace(configuration);
    let mut loaded = anneal_tf_modules::load(&mut loader, &sources, host, workspace, diagnostics)?;
    // No block was generated for an import that `-target` or `-exclude` leaves out. An apply could
    // not do without those blocks, because it may load the stored files again.
    if configuration.generated_config.is_some()
        && configuration.is_partial()
        && configuration.is_discarded
    {
        loaded.config.drop_undeclared_imports();
    }
    Some(loaded)
}

fn input_source(source: &v1::VariableSource) -> Result<InputSource, Diagnostic> {
    let (name, text) = (source.name.clone(), source.text.clone());
    match source.kind() {
        Kind::Environment => Ok(InputSource::Environment { name, text }),
        Kind::File => Ok(InputSource::File(Source::new(name, text))),
        Kind::Flag => Ok(InputSource::Flag { name, text }),
        Kind::Unspecified => Err(Diagnostic::error(format!(
            "invalid request: input `{name}` has no source type (environment variable, variable \
             file or -var flag)"
        ))),
    }
}

struct Loader<'a> {
    reader: Reader<'a>,
    sandbox: &'a Sandbox,
    modules: &'a [v1::InstalledModule],
    generated: Option<&'a v1::GeneratedConfig>,
}

impl ModuleLoader for Loader<'_> {
    fn read(&mut self, directory: &str) -> Result<Vec<Source>, Diagnostic> {
        let mut sources = self.reader.module(directory)?;
        let generated = self.generated.filter(|file| !file.text.is_empty());
        if let Some(file) = generated.filter(|_| directory == ".") {
            if file.name.contains('/') || select_files([file.name.as_str()]).is_empty() {
                let summary = "invalid request: `generated_config` needs the name of a .tf file";
                return Err(Diagnostic::error(summary));
            }
            // Whether the directory has the file already must not change the plan's id.
            sources.retain(|source| source.name() != file.name);
            sources.push(Source::new(file.name.clone(), file.text.clone()));
        }
        Ok(sources)
    }

    fn secret(&self, variable: &str) -> Option<&str> {
        namespace::secret(self.sandbox, variable)
    }

    fn resolve_local(
        &mut self,
        request: &ModuleRequest<'_>,
        _directory: &str,
        _package: Option<&str>,
    ) -> Option<String> {
        let key = request.path.manifest_key();
        let linked = self.modules.iter().find(|module| module.key == key);
        linked.map(|module| module.directory.clone())
    }

    fn install(&mut self, request: &ModuleRequest<'_>) -> Result<ModuleLocation, Diagnostic> {
        let key = request.path.manifest_key();
        let module = self.modules.iter().find(|module| module.key == key);
        let module = module.ok_or_else(|| {
            Diagnostic::error(format!("module `{key}` is not installed"))
                .with_detail("Run `anneal init`, and try again.")
        })?;
        Ok(ModuleLocation {
            directory: module.directory.clone(),
            package: module.package.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use anneal_provider_core::SandboxSettings;
    use anneal_tf_plan_io::files::{LocalHost, Phase};

    use super::*;

    #[test]
    fn module_outside_the_upload_needs_host_access() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("configurations/c/team/stack/plan");
        fs::create_dir_all(&root).unwrap();
        fs::write(root.join("main.tf"), "module \"m\" { source = \"../\" }").unwrap();
        fs::write(root.join("../main.tf"), "locals {}").unwrap();
        for is_denied in [false, true] {
            let mut settings = SandboxSettings::default();
            (settings.namespace, settings.deny_host_access) = ("team".to_owned(), is_denied);
            let files = FileAccess::new(Sandbox::new(settings), directory.path(), &[&root]);
            let (host, mut errors) = (LocalHost::new(&root, Phase::Plan), Vec::new());
            let loaded = load(
                &root,
                &files,
                &v1::Configuration::default(),
                &host,
                &mut errors,
            );
            assert_eq!(loaded.is_none(), is_denied, "{errors:?}");
            assert_eq!(format!("{errors:?}").contains("host-access"), is_denied);
        }
    }
}
