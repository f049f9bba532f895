//! Builds the inputs of a plan from a directory.

use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

use anneal_hcl_config::address::{InstanceAddress, Target};
use anneal_hcl_config::{Config, InputSource};
use anneal_hcl_host::files::{LocalHost, Phase};
use anneal_hcl_syntax::{Diagnostic, Diagnostics};
use anneal_proto::v1::{self, variable_source::Kind};

use super::session::{ROOT, Session, ignored_arguments};
use super::tasks::check;
use crate::upload::Layout;

/// The options of [`prepare`](super::prepare).
#[derive(Debug)]
pub struct RequestOptions<'a> {
    /// Whether the files are uploaded, instead of being read in place by a member on this machine.
    pub is_upload: bool,
    /// The arguments of `-target`.
    pub targets: &'a [String],
    /// The arguments of `-replace`.
    pub replace: &'a [String],
    /// The absolute path of a state file to import, which is not uploaded with the directory.
    pub state_file: Option<PathBuf>,
}

/// The inputs of a plan.
#[derive(Debug)]
pub struct Prepared {
    pub configuration: v1::Configuration,
    /// The name and contents of each file to upload.
    pub files: Vec<(String, Vec<u8>)>,
    /// Describes the state in which Terraform may have recorded objects, if any.
    pub terraform_state: Option<String>,
}

pub(super) fn prepare(
    session: &Session<'_>,
    options: &RequestOptions<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Prepared, Diagnostics> {
    check_addresses::<Target>("--target", options.targets)?;
    check_addresses::<InstanceAddress>("--replace", options.replace)?;
    let host = LocalHost::new(ROOT, Phase::Plan);
    let (loaded, inputs, _) = session.load(&host, false, diagnostics)?;
    check(diagnostics)?;
    // The plan repeats the warnings about the configuration.
    *diagnostics = ignored_arguments().collect();
    let (config, identity) = (&loaded.config, &session.identity);
    let layout = Layout::new(&identity.directory, config, &inputs.modules);
    let (top, root) = layout.top();
    let variables = inputs.variables.into_iter();
    let mut configuration = v1::Configuration {
        root,
        location: identity.location(),
        workspace: identity.workspace.clone(),
        modules: inputs.modules,
        variables: variables.filter_map(|it| encode(it, config)).collect(),
        targets: options.targets.to_vec(),
        ..Default::default()
    };
    let mut files = Vec::new();
    if options.is_upload {
        let mut private = session.variable_files();
        private.extend(options.state_file.clone());
        for file in layout.read(&private, session.invocation.limits.scalar_bytes)? {
            let executable = file.is_executable.then(|| file.name.clone());
            configuration.executables.extend(executable);
            files.push((file.name, file.data));
        }
    } else {
        configuration.local_directory = top.display().to_string();
        configuration.cwd.clone_from(&session.cwd);
    }
    Ok(Prepared {
        configuration,
        files,
        terraform_state: session.unused_state(config),
    })
}

/// Omits the environment variables of other configurations, which may hold unrelated secrets.
fn encode(source: InputSource, config: &Config) -> Option<v1::VariableSource> {
    let declared = &config.root().module.variables;
    let (kind, name, text) = match source {
        InputSource::Environment { name, .. } if !declared.contains_key(name.as_str()) => {
            return None;
        }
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
