//! Collects the settings, variables and files that are needed to request a plan for a directory of
//! `.tf` files.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anneal_proto::v1::{self, variable_source::Kind};
use anneal_tf_modules::address::{InstanceAddress, Target};
use anneal_tf_modules::{InputSource, Loaded};
use anneal_tf_plan_io::files::Phase;
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::{Value, json};

use super::session::Session;
use super::tasks::check;
use crate::backend::StateLocation;
use crate::caller_inputs;
use crate::encryption;
use crate::environment::Environment;
use crate::identity::StackIdentity;
use crate::inputs::{Listing, LoadedRoot};
use crate::load::{Inputs, VariableOption, reader, variable_sources};
use crate::upload::{InputFiles, Layout};
use crate::usage::Usage;

/// The options of [`prepare`](super::prepare).
#[derive(Debug)]
pub struct RequestOptions<'a> {
    /// Whether the files are uploaded, instead of being read in place by a member on this machine.
    pub is_upload: bool,
    /// Whether another command, which has its own environment, may run the local state's member.
    pub has_other_member: bool,
    pub is_destroy: bool,
    /// The arguments of `-target`.
    pub targets: &'a [String],
    /// The arguments of `-replace`.
    pub replace: &'a [String],
    /// The absolute paths of files that the upload must omit: a state to import, and credentials.
    pub private_files: Vec<PathBuf>,
    /// Replaces the selected workspace.
    pub workspace: Option<&'a str>,
}

/// A Terraform configuration that has been loaded from disk, with all the data needed to request a
/// plan.
#[derive(Debug)]
pub struct Prepared {
    pub configuration: v1::Configuration,
    pub stack: StackIdentity,
    /// The non-ephemeral variables, which may be written to a saved plan. `None` if no variable is
    /// ephemeral, in which case all variables may be written.
    pub storable_variables: Option<StorableVariables>,
    /// The name and contents of each file to upload.
    pub files: Vec<(String, Vec<u8>)>,
    /// Describes an existing Terraform state that may already track objects of this configuration,
    /// such as "the state stored in the Terraform backend".
    pub terraform_state: Option<String>,
    pub state_location: StateLocation,
    pub usage: Usage,
    /// Names the setting that asks for OpenTofu's encryption of plans, if any.
    pub encryption: Option<&'static str>,
}

pub(super) fn prepare(
    session: &Session<'_>,
    options: &RequestOptions<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Prepared, Diagnostics> {
    check_addresses::<Target>("--target", options.targets)?;
    check_addresses::<InstanceAddress>("--replace", options.replace)?;
    let (loaded, inputs) = load(session, diagnostics)?;
    let root = &loaded.config.root().module;
    let stack = session.stack_identity(root, &loaded.inputs, !options.is_upload)?;
    let (config, identity) = (&loaded.config, &session.identity);
    let environment = &session.environment;
    let layout = Layout::new(environment, &identity.directory, config, &inputs.modules);
    let (top, root) = layout.top();
    let listing =
        (options.is_upload).then(|| list_inputs(session, &loaded, &inputs, &layout, &stack));
    let variables = inputs.variables.into_iter();
    let is_declared = |name: &str| config.root().module.variables.contains_key(name);
    let mut configuration = v1::Configuration {
        root,
        location: identity.location(),
        backend: stack.reference.clone(),
        workspace: identity.workspace.clone(),
        modules: inputs.modules,
        variables: variables.filter_map(|it| encode(it, is_declared)).collect(),
        targets: options.targets.to_vec(),
        destroy: options.is_destroy,
        requires_encryption: config.root().module.encrypts_state
            || encryption::encrypts_state(environment),
        ..Default::default()
    };
    let cwd = Path::new(&session.cwd);
    let limits = &session.invocation.limits;
    let mut files = Vec::new();
    if let Some(listing) = listing {
        let inputs = InputFiles {
            variable_files: session.variable_files(),
            private_files: options.private_files.clone(),
        };
        files = layout.read(
            &loaded,
            cwd,
            &inputs,
            limits,
            &mut configuration,
            diagnostics,
        )?;
        listing.describe_upload(&mut configuration, &files);
    } else {
        configuration.local_directory = top.display().to_string();
        configuration.cwd.clone_from(&session.cwd);
    }
    if options.is_upload || options.has_other_member {
        let upload = caller_inputs::Upload {
            loaded: &loaded,
            layout: &layout,
            cwd,
            settings: &configuration,
            files: &files,
        };
        configuration.caller_inputs = caller_inputs::list(environment, &upload, limits);
    }
    Ok(Prepared {
        configuration,
        stack,
        storable_variables: storable_variables(&loaded),
        files,
        terraform_state: session.unused_state(config),
        usage: Usage::of_config(config),
        encryption: plan_encryption(environment, &loaded),
        state_location: session.state_location(&config.root().module, &loaded.inputs),
    })
}

pub(super) fn root_inputs(
    session: &Session<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<v1::RootInputs, Diagnostics> {
    let (loaded, inputs) = load(session, diagnostics)?;
    let config = &loaded.config;
    let stack = session.stack_identity(&config.root().module, &loaded.inputs, false)?;
    let root = &session.identity.directory;
    let layout = Layout::new(&session.environment, root, config, &inputs.modules);
    Ok(list_inputs(session, &loaded, &inputs, &layout, &stack).inputs)
}

fn load(
    session: &Session<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<(Loaded, Inputs), Diagnostics> {
    let host = session.host(Phase::Plan);
    let (loaded, inputs, _) = session.load(&host, false, diagnostics)?;
    check(diagnostics)?;
    // Discard the warnings from loading the configuration, because the plan will report the same
    // warnings.
    diagnostics.clear();
    session.check_last_init(&loaded.config.root().module)?;
    Ok((loaded, inputs))
}

fn list_inputs(
    session: &Session<'_>,
    loaded: &Loaded,
    inputs: &Inputs,
    layout: &Layout<'_>,
    stack: &StackIdentity,
) -> Listing {
    Listing::new(&LoadedRoot {
        loaded,
        layout,
        identity: &session.identity,
        stack,
        sources: &inputs.variables,
        options: &session.variables,
        cwd: Path::new(&session.cwd),
        limits: &session.invocation.limits,
    })
}

fn plan_encryption(environment: &Environment, loaded: &Loaded) -> Option<&'static str> {
    if loaded.config.root().module.encrypts_plans {
        return Some("the `encryption` block");
    }
    encryption::encrypts_plans(environment).then_some("TF_ENCRYPTION")
}

/// A plan's variables, split into those that may be saved to a plan file and the ephemeral
/// variables that must not be.
#[derive(Clone, Debug)]
pub struct StorableVariables {
    /// The values of the non-ephemeral variables, which may be written to the plan file.
    pub source: v1::VariableSource,
    /// The names of the ephemeral variables.
    pub ephemeral: Vec<String>,
}

fn storable_variables(loaded: &Loaded) -> Option<StorableVariables> {
    let declared = loaded.config.root().module.variables.values();
    let ephemeral = declared
        .filter(|it| it.ephemeral)
        .map(|it| it.name.to_string());
    let ephemeral: Vec<_> = ephemeral.collect();
    let inputs = loaded.inputs.iter();
    let storable = inputs.filter(|(name, _)| !ephemeral.iter().any(|it| **it == ***name));
    let values = Value::object(storable.map(|(name, input)| (name.clone(), input.value.clone())));
    let source = v1::VariableSource {
        kind: Kind::File.into(),
        name: "saved.tfvars.json".to_owned(),
        // If the variables cannot be encoded, save an empty set. This fails safely: the saved plan
        // is later rejected as stale.
        text: json::encode(&values).unwrap_or_else(|_| "{}".to_owned()),
    };
    (!ephemeral.is_empty()).then_some(StorableVariables { source, ephemeral })
}

/// Adds the values of the `ephemeral` variables to the variables of a saved plan. Reads these
/// values from `environment`, the variable files in its directory, and `options`.
///
/// # Errors
///
/// Returns a message if a source cannot be read.
pub fn add_ephemeral_variables(
    environment: &Environment,
    variables: &mut Vec<v1::VariableSource>,
    ephemeral: &[String],
    options: &[VariableOption],
) -> Result<(), String> {
    let root = environment.path(".");
    let sources = variable_sources(&mut reader(&root), options, environment);
    let mut sources = sources.map_err(|errors| {
        let summaries = errors.iter().map(|error| &*error.summary);
        Vec::from_iter(summaries).join("\n")
    })?;
    let is_ephemeral = |name: &str| ephemeral.iter().any(|it| it == name);
    let explicit = sources.split_off(sources.len().saturating_sub(options.len()));
    if ephemeral.is_empty() {
        sources.clear();
    }
    // Later entries take precedence. Put the environment and the automatically loaded files before
    // the saved values, and `-var` and `-var-file` after them. An option that conflicts with a
    // saved value is therefore not silently ignored: the inputs change, and the plan is rejected as
    // stale.
    variables.splice(
        ..0,
        sources
            .into_iter()
            .filter_map(|it| encode(it, is_ephemeral)),
    );
    variables.extend(
        explicit
            .into_iter()
            .filter_map(|it| encode(it, is_ephemeral)),
    );
    Ok(())
}

/// Converts a variable source to its API message. Returns `None` for a `TF_VAR_*` variable that is
/// not declared, because its value may be a secret of an unrelated configuration.
fn encode(source: InputSource, is_declared: impl Fn(&str) -> bool) -> Option<v1::VariableSource> {
    let (kind, name, text) = match source {
        InputSource::Environment { name, .. } if !is_declared(&name) => return None,
        InputSource::Environment { name, text } => (Kind::Environment, name, text),
        InputSource::File(file) => (Kind::File, file.name().into(), file.text().into()),
        InputSource::Flag { name, text } => (Kind::Flag, name, text),
    };
    let kind = kind.into();
    Some(v1::VariableSource { kind, name, text })
}

fn check_addresses<T: FromStr<Err: Display>>(
    flag: &str,
    arguments: &[String],
) -> Result<(), Diagnostic> {
    let invalid = |error| Diagnostic::error(format!("invalid value for {flag}: {error}"));
    let mut arguments = arguments.iter();
    arguments.try_for_each(|text| text.parse::<T>().map(drop).map_err(invalid))
}
