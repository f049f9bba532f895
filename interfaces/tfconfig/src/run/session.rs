//! The environment of a task: directories, workspace and variables.

use std::ffi::OsString;
use std::path::{self, Path, PathBuf};
use std::{env, fs, io};

use anneal_hcl_config::{Config, Loaded};
use anneal_hcl_plan::Context;
use anneal_hcl_syntax::{Diagnostic, Diagnostics, printable};

use super::{Invocation, report};
use crate::install::{self, Installer};
use crate::load::{self, VariableOption};
use anneal_hcl_host::files::LocalHost;
use anneal_hcl_host::providers::Plugins;

/// The root module, once [`Session::enter`] has changed the working directory.
pub(super) const ROOT: &str = ".";

const DEFAULT_WORKSPACE: &str = "default";

pub(super) struct Session<'a> {
    invocation: &'a Invocation,
    variables: Vec<VariableOption>,
    /// The value of `path.cwd`.
    cwd: String,
    data_dir: PathBuf,
    workspace: String,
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
        let data_dir = setting("TF_DATA_DIR").map(PathBuf::from);
        let data_dir = data_dir.unwrap_or(install::Options::default().data_dir);
        Ok(Self {
            invocation,
            variables,
            cwd: cwd.display().to_string(),
            workspace: selected_workspace(&data_dir),
            data_dir,
        })
    }

    /// Loads the configuration, and installs missing modules, or all modules with `upgrade`.
    pub(super) fn load(
        &self,
        host: &LocalHost,
        upgrade: bool,
        diagnostics: &mut Diagnostics,
    ) -> Result<(Loaded, Installer), Diagnostics> {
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
            workspace: &self.workspace,
            host,
        };
        let loaded = load::load(&request, &mut installer, diagnostics);
        for module in installer.installed() {
            report::note(&module.to_string());
        }
        Ok((loaded.ok_or_else(Diagnostics::new)?, installer))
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
            workspace: &self.workspace,
            cwd: &self.cwd,
        }
    }

    /// Describes the state that Terraform would use and Anneal does not, if any.
    pub(super) fn unused_state(&self, config: &Config) -> Option<String> {
        // `terraform init` records the backend here, also if a wrapper generates the block.
        let has_backend = self.data_dir.join("terraform.tfstate").exists();
        if has_backend || config.root().module.backend.is_some() {
            return Some("the state in the backend".into());
        }
        let file = match self.workspace.as_str() {
            DEFAULT_WORKSPACE => "terraform.tfstate".to_owned(),
            workspace => format!("terraform.tfstate.d/{workspace}/terraform.tfstate"),
        };
        let exists = Path::new(&file).exists();
        exists.then(|| format!("the state in {}", printable(&file)))
    }
}

/// Returns a warning for each environment variable that adds flags to Terraform's `plan`.
pub(super) fn ignored_arguments() -> impl Iterator<Item = Diagnostic> {
    let names = ["TF_CLI_ARGS", "TF_CLI_ARGS_plan"].into_iter();
    names.filter(|name| setting(name).is_some()).map(|name| {
        Diagnostic::warning(format!("the environment variable {name} is ignored"))
            .with_detail("Pass its flags on the command line.")
    })
}

fn setting(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Returns the workspace from `TF_WORKSPACE`, or else from `terraform workspace select`.
fn selected_workspace(data_dir: &Path) -> String {
    let from_environment = setting("TF_WORKSPACE").map(|name| name.display().to_string());
    from_environment
        .or_else(|| fs::read_to_string(data_dir.join("environment")).ok())
        .map(|name| name.trim().to_owned())
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| DEFAULT_WORKSPACE.into())
}
