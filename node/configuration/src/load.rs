//! Loads a configuration from its working directory. Modules are never downloaded here.

use std::path::Path;

use anneal_hcl_config::{InputSource, Loaded, ModuleLoader, ModuleLocation, ModuleRequest};
use anneal_hcl_functions::Host;
use anneal_hcl_host::sources::Reader;
use anneal_hcl_syntax::{Diagnostic, Diagnostics, Source};
use anneal_proto::v1::{self, variable_source::Kind};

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
    configuration: &v1::Configuration,
    host: &dyn Host,
    diagnostics: &mut Diagnostics,
) -> Option<Loaded> {
    let sources: Result<Vec<_>, _> = configuration.variables.iter().map(input_source).collect();
    let sources = sources.map_err(|error| diagnostics.push(error)).ok()?;
    let mut loader = Loader {
        reader: Reader::new(root),
        modules: &configuration.modules,
    };
    let workspace = workspace(configuration);
    anneal_hcl_config::load(&mut loader, &sources, host, workspace, diagnostics)
}

fn input_source(source: &v1::VariableSource) -> Result<InputSource, Diagnostic> {
    let (name, text) = (source.name.clone(), source.text.clone());
    match source.kind() {
        Kind::Environment => Ok(InputSource::Environment { name, text }),
        Kind::File => Ok(InputSource::File(Source::new(name, text))),
        Kind::Flag => Ok(InputSource::Flag { name, text }),
        Kind::Unspecified => Err(Diagnostic::error(format!(
            "the variable source `{name}` has no kind"
        ))),
    }
}

struct Loader<'a> {
    reader: Reader<'a>,
    modules: &'a [v1::InstalledModule],
}

impl ModuleLoader for Loader<'_> {
    fn read(&mut self, directory: &str) -> Result<Vec<Source>, Diagnostic> {
        self.reader.module(directory)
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
