//! The context in which a command such as `validate` runs on `.tf` files: its directories, the
//! Terraform workspace and the variables.

use std::path::{self, Path, PathBuf};
use std::{env, fs, io};

use anneal_hcl_config::{Config, Loaded};
use anneal_hcl_plan::Context;
use anneal_hcl_syntax::{Diagnostic, Diagnostics, printable};

use super::{Invocation, report};
use crate::identity::{self, DEFAULT_WORKSPACE, Identity, setting};
use crate::install::{self, Installer};
use crate::load::{self, Inputs, VariableOption};
use anneal_hcl_host::files::LocalHost;
use anneal_hcl_host::providers::Plugins;

/// Path of the root module's directory. Valid after [`Session::enter`] has made that directory the
/// working directory.
pub(super) const ROOT: &str = ".";

pub(super) struct Session<'a> {
    pub(super) invocation: &'a Invocation,
    variables: Vec<VariableOption>,
    /// The value of `path.cwd`.
    pub(super) cwd: String,
    data_dir: PathBuf,
    pub(super) identity: Identity,
    pub(super) checks_required_version: bool,
}

impl<'a> Session<'a> {
    /// Changes the working directory to the root module, and reads Terraform's settings.
    pub(super) fn enter(invocation: &'a Invocation) -> io::Result<Self> {
        let mut variables = invocation.variables.clone();
        for variable in &mut variables {
            match variable {
                VariableOption::File(file) if invocation.directory != Path::new(ROOT) => {
                    *file = path::absolute(&file)?;
                }
                _ => {}
            }
        }
        env::set_current_dir(&invocation.directory)?;
        let original = invocation.original_directory.clone();
        let cwd = original.map_or_else(env::current_dir, Ok)?;
        Ok(Self {
            invocation,
            variables,
            cwd: cwd.display().to_string(),
            identity: Identity::of(Path::new(ROOT))?,
            data_dir: identity::data_dir(),
            checks_required_version: true,
        })
    }

    /// Loads the configuration, and installs missing modules. If `upgrade` is set, reinstalls all
    /// modules.
    pub(super) fn load(
        &self,
        host: &LocalHost,
        upgrade: bool,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Loaded, Inputs, Installer), Diagnostics> {
        let options = install::Options {
            upgrade,
            data_dir: self.data_dir.clone(),
        };
        let runtime = self.invocation.runtime.clone();
        let mut installer = Installer::new(Path::new(ROOT), runtime, options);
        let environment: Vec<_> = env::vars_os().collect();
        let request = load::Request {
            root: Path::new(ROOT),
            variables: &self.variables,
            environment: &environment,
            workspace: &self.identity.workspace,
            host,
        };
        let checks_version = self.checks_required_version;
        let loaded = load::load_with_inputs(&request, &mut installer, checks_version, diagnostics);
        for module in installer.installed() {
            report::note(&module.to_string());
        }
        let (loaded, inputs) = loaded.ok_or_else(Diagnostics::new)?;
        Ok((loaded, inputs, installer))
    }

    /// Returns the arguments of `-var-file`.
    pub(super) fn variable_files(&self) -> Vec<PathBuf> {
        let file = |option: &VariableOption| match option {
            VariableOption::File(path) => Some(path.clone()),
            VariableOption::Assignment(_) => None,
        };
        self.variables.iter().filter_map(file).collect()
    }

    pub(super) fn context<'b>(
        &'b self,
        config: &'b Config,
        providers: &'b Plugins,
        host: &'b LocalHost,
    ) -> Context<'b> {
        Context {
            config,
            providers,
            host,
            workspace: &self.identity.workspace,
            cwd: &self.cwd,
        }
    }

    /// Describes an existing Terraform state that may already track objects of this configuration:
    /// a backend or a local state file. Returns `None` if neither is found.
    pub(super) fn unused_state(&self, config: &Config) -> Option<String> {
        // `terraform init` records the backend in this file. Checking the file also detects a
        // `backend` block that a wrapper tool generates.
        let has_backend = self.data_dir.join("terraform.tfstate").exists();
        if has_backend || config.root().module.backend.is_some() {
            return Some("the state stored in the Terraform backend".into());
        }
        let file = match self.identity.workspace.as_str() {
            DEFAULT_WORKSPACE => "terraform.tfstate".to_owned(),
            workspace => format!("terraform.tfstate.d/{workspace}/terraform.tfstate"),
        };
        may_have_objects(Path::new(&file)).then(|| format!("the state in {}", printable(&file)))
    }
}

/// Returns `false` only if the state file is known to record no managed object.
fn may_have_objects(path: &Path) -> bool {
    let data = match fs::read(path) {
        Ok(data) if !data.is_empty() => data,
        Ok(_) => return false,
        Err(error) => return error.kind() != io::ErrorKind::NotFound,
    };
    let state: serde_json::Value = serde_json::from_slice(&data).unwrap_or_default();
    let is_managed = |it: &serde_json::Value| it["mode"] != "data" && !it["instances"][0].is_null();
    let resources = state["resources"].as_array();
    resources.is_none_or(|resources| resources.iter().any(is_managed))
}

/// Returns a warning for each `TF_CLI_ARGS*` environment variable that is set. Terraform reads
/// extra flags from these variables, but Anneal ignores them.
pub(super) fn ignored_arguments() -> impl Iterator<Item = Diagnostic> {
    let names = [
        "TF_CLI_ARGS",
        "TF_CLI_ARGS_plan",
        "TF_CLI_ARGS_apply",
        "TF_CLI_ARGS_destroy",
    ]
    .into_iter();
    names.filter(|name| setting(name).is_some()).map(|name| {
        Diagnostic::warning(format!("the environment variable {name} is ignored"))
            .with_detail("Pass the flags on the command line instead.")
    })
}
