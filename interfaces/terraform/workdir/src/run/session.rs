//! The context in which a command such as `validate` runs on `.tf` files: its directories, the
//! Terraform workspace and the variables.

use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

use anneal_tf_modules::{Config, InputValues, Loaded, Module, decode_module, resolve_inputs};
use anneal_tf_plan::Context;
use anneal_tf_syntax::{Diagnostic, Diagnostics, has_errors, printable};

use super::{Invocation, report};
use crate::backend::StateLocation;
use crate::identity::{
    self, BackendOptions, DEFAULT_WORKSPACE, Identity, LastInit, StackIdentity, setting,
};
use crate::install::{self, Installer};
use crate::load::{self, Inputs, VariableOption};
use anneal_tf_plan_io::files::{LocalHost, Phase};
use anneal_tf_plan_io::providers::Plugins;
use anneal_tf_plan_io::sources::Reader;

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

    /// Records the backend arguments of `init`. Reads only the root module, so that the arguments
    /// take effect even if a module or a provider cannot be installed.
    pub(super) fn remember_backend(&self, options: &BackendOptions) -> Result<(), Diagnostics> {
        if !options.selects_backend() {
            return Ok(());
        }
        LastInit::Failed.write(&self.data_dir)?;
        let (root, mut diagnostics) = (Path::new(ROOT), Diagnostics::new());
        let module = decode_module(Reader::new(root).module(ROOT)?, &mut diagnostics);
        if has_errors(&diagnostics) {
            return Err(diagnostics);
        }
        identity::remember(&self.data_dir, &module, options)?;
        Ok(LastInit::Unknown.write(&self.data_dir)?)
    }

    /// Records that `init` has succeeded for `root`.
    pub(super) fn complete_init(&self, root: &Module) -> Result<(), Diagnostic> {
        match root.backend {
            Some(_) => LastInit::Configured.write(&self.data_dir),
            None => LastInit::Unknown.write(&self.data_dir),
        }
    }

    /// Fails if the backend of `root` may select another stack than the last `init` asked for.
    pub(super) fn check_last_init(&self, root: &Module) -> Result<(), Diagnostic> {
        if root.backend.is_none() || LastInit::read(&self.data_dir) != LastInit::Failed {
            return Ok(());
        }
        let summary = "cannot select a stack, because the last `init` failed";
        let detail = "Run `anneal init` with the -backend-config arguments of your environment.";
        Err(Diagnostic::error(summary).with_detail(detail))
    }

    /// Identifies the stack without loading the whole configuration. Ignores errors outside the
    /// backend block, so that a stack's outputs can be read while its files are being edited.
    pub(super) fn identify(&self, is_local: bool) -> Result<StackIdentity, Diagnostics> {
        let (root, inputs) = self.root()?;
        Ok(self.stack_identity(&root, &inputs, is_local)?)
    }

    /// Reads the root module and its variables. Returns `None` if they have errors.
    pub(super) fn valid_root(&self) -> Option<(Module, InputValues)> {
        let (mut reader, mut diagnostics) = (Reader::new(Path::new(ROOT)), Diagnostics::new());
        let root = decode_module(reader.module(ROOT).ok()?, &mut diagnostics);
        let environment: Vec<_> = env::vars_os().collect();
        let sources = load::variable_sources(&mut reader, &self.variables, &environment).ok()?;
        let inputs = resolve_inputs(&root, &sources, &mut diagnostics);
        (!has_errors(&diagnostics)).then_some((root, inputs))
    }

    /// Reads the root module, and ignores its errors.
    pub(super) fn root_module(&self) -> Result<Arc<Module>, Diagnostics> {
        let files = Reader::new(Path::new(ROOT)).module(ROOT)?;
        Ok(Arc::new(decode_module(files, &mut Diagnostics::new())))
    }

    /// Reads the root module, and its variables if a backend may use them. Ignores their errors.
    pub(super) fn root(&self) -> Result<(Arc<Module>, InputValues), Diagnostics> {
        let (mut reader, mut ignored) = (Reader::new(Path::new(ROOT)), Diagnostics::new());
        let root = self.root_module()?;
        let mut inputs = InputValues::new();
        if root.backend.is_some() {
            let environment: Vec<_> = env::vars_os().collect();
            let sources = load::variable_sources(&mut reader, &self.variables, &environment)?;
            inputs = resolve_inputs(&root, &sources, &mut ignored);
        }
        Ok((root, inputs))
    }

    pub(super) fn stack_identity(
        &self,
        root: &Arc<Module>,
        inputs: &InputValues,
        is_local: bool,
    ) -> Result<StackIdentity, Diagnostic> {
        let host = LocalHost::new(ROOT, Phase::Plan);
        StackIdentity::new(&self.request(root, inputs, &host, is_local))
    }

    pub(super) fn state_location(&self, root: &Arc<Module>, inputs: &InputValues) -> StateLocation {
        let host = LocalHost::new(ROOT, Phase::Plan);
        StateLocation::new(&self.request(root, inputs, &host, false), self.state_file())
    }

    fn request<'b>(
        &'b self,
        root: &'b Arc<Module>,
        inputs: &'b InputValues,
        host: &'b LocalHost,
        is_local: bool,
    ) -> identity::Request<'b> {
        identity::Request {
            module: &self.identity,
            root,
            inputs,
            host,
            data_dir: &self.data_dir,
            environment: &setting,
            // A state directory holds many configurations, as a cluster does.
            is_local: is_local && identity::state_directory().is_none(),
        }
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
        self.state_file()
    }

    /// Describes the workspace's default state file, if that file may have objects.
    fn state_file(&self) -> Option<String> {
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
    // A state of format 4 may omit an empty list.
    if state["version"] == 4 && state.get("resources").is_none() {
        return false;
    }
    let resources = state["resources"].as_array();
    resources.is_none_or(|resources| resources.iter().any(is_managed))
}
