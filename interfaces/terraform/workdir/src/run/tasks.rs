//! Implements the commands that run locally on a configuration directory, such as `init` and
//! `validate`.

use std::fs::File;
use std::io::Write as _;
use std::mem;

use anneal_budget as budget;
use anneal_tf_modules::Config;
use anneal_tf_plan::Options;
use anneal_tf_syntax::{Diagnostic, Diagnostics, has_errors, printable};

use super::session::Session;
use super::state::{StateFile, for_console};
use super::{Invocation, Status, report};
use crate::console;
use crate::identity::BackendOptions;
use crate::identity::INCOMPLETE_BACKEND;
use anneal_tf_plan_io::files::Phase;
use anneal_tf_plan_io::providers::{self, LOCK_FILE, PluginOptions, Plugins};

pub(super) fn init(
    session: &Session<'_>,
    upgrade: bool,
    read_only_lock_file: bool,
    backend: Option<&BackendOptions>,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    if let Some(backend) = backend {
        session.remember_backend(backend)?;
    }
    let host = session.host(Phase::Validate);
    let (loaded, _, installer) = session.load(&host, upgrade, diagnostics)?;
    installer.save()?;
    let options = PluginOptions {
        read_only_lock_file,
        ..session.plugin_options()
    };
    let installed = providers::init(&loaded.config.provider_requirements(), &options, upgrade)?;
    diagnostics.extend(installed.warnings);
    conclude(diagnostics)?;
    if backend.is_some() {
        session.complete_init(&loaded.config.root().module)?;
    }
    // The backend may need variables that only `plan` receives, so an error is left to `plan`.
    let stack = session.stack_identity(&loaded.config.root().module, &loaded.inputs, true);
    let is_incomplete = stack.as_ref().is_ok_and(|stack| stack.is_incomplete());
    report::output(|out| {
        if let Some(state) = stack.ok().and_then(|stack| stack.backend) {
            writeln!(out, "Using the stack for the state {}", printable(&state))?;
        }
        for provider in &installed.providers {
            let version = provider.version.as_deref().unwrap_or("(dev_overrides)");
            writeln!(out, "Using provider {} {version}", provider.address)?;
        }
        if installed.lock_file_changed {
            writeln!(out, "Recorded the provider versions in {LOCK_FILE}")?;
        }
        if is_incomplete {
            return writeln!(out, "{INCOMPLETE_BACKEND}");
        }
        if session.invocation.is_compatible {
            return Ok(());
        }
        writeln!(out, "The configuration is ready for `anneal plan`.")
    })?;
    Ok(Status::Succeeded)
}

pub(super) fn validate(
    session: &Session<'_>,
    json: bool,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let host = session.host(Phase::Validate);
    let (loaded, ..) = session.load(&host, false, diagnostics)?;
    let plugins = plugins(session, &loaded.config, diagnostics)?;
    plugins.start_all();
    let context = session.context(&loaded.config, &plugins, &host);
    diagnostics.extend(anneal_tf_plan::validate(context));
    if json {
        check(diagnostics)?;
    } else {
        conclude(diagnostics)?;
        print_valid(session.invocation)?;
    }
    Ok(Status::Succeeded)
}

fn print_valid(invocation: &Invocation) -> Result<(), Diagnostic> {
    let start = if invocation.is_compatible {
        "Success! "
    } else {
        ""
    };
    report::output(|out| writeln!(out, "{start}The configuration is valid."))
}

/// Writes the result of a validation to `file` as JSON, and prints it as text.
pub(super) fn report_validation(
    invocation: &Invocation,
    mut file: &File,
    mut diagnostics: Diagnostics,
) -> Status {
    if let Err(error) = anneal_tf_render::json::write_validation(&mut file, &diagnostics) {
        let summary = format!("cannot write the file of -json-into: {error}");
        diagnostics.push(Diagnostic::error(summary));
    }
    report::print(&diagnostics);
    if has_errors(&diagnostics) {
        return Status::Failed;
    }
    match print_valid(invocation) {
        Ok(()) => Status::Succeeded,
        Err(error) => {
            report::print(&[error]);
            Status::Failed
        }
    }
}

pub(super) fn console(
    session: &Session<'_>,
    file: Option<&StateFile>,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let host = session.host(Phase::Console);
    let (loaded, ..) = session.load(&host, false, diagnostics)?;
    let plugins = plugins(session, &loaded.config, diagnostics)?;
    let required = loaded.config.provider_requirements();
    let state = file
        .map(|file| for_console(file, &required, &plugins))
        .transpose()?;
    // A compatible command has already looked for every state.
    let unused = session
        .unused_state(&loaded.config)
        .filter(|_| !session.invocation.is_compatible);
    diagnostics.extend(unused.map(|state| {
        Diagnostic::warning(format!("`anneal console` does not use {state}"))
            .with_detail("Resource attributes evaluate to unknown values in this console.")
    }));
    conclude(diagnostics)?;
    let options = Options {
        variables: loaded.inputs,
        ..Options::default()
    };
    let context = session.context(&loaded.config, &plugins, &host);
    match console::run(context, &options, &state.unwrap_or_default()) {
        Ok(true) => Ok(Status::Succeeded),
        Ok(false) => Ok(Status::Failed),
        Err(error) => Err(Diagnostic::error(format!("the console failed: {error}")).into()),
    }
}

fn plugins(
    session: &Session<'_>,
    config: &Config,
    diagnostics: &mut Diagnostics,
) -> Result<Plugins, Diagnostics> {
    let options = session.plugin_options();
    let plugins = Plugins::new(&config.provider_requirements(), &options)?;
    diagnostics.extend_from_slice(plugins.warnings());
    Ok(plugins)
}

/// Fails if `diagnostics` contains an error. Also fails if evaluation hit its work or memory limit,
/// because evaluation then stops early and may return incomplete results.
pub(super) fn check(diagnostics: &Diagnostics) -> Result<(), Diagnostics> {
    match budget::exhausted() {
        _ if has_errors(diagnostics) => Err(Diagnostics::new()),
        Some(exhausted) => Err(Diagnostic::error(exhausted.to_string()).into()),
        None => Ok(()),
    }
}

/// Ends a phase of a command. Fails if [`check`] finds errors. Otherwise prints and clears the
/// warnings, so that they appear before the command's later output.
fn conclude(diagnostics: &mut Diagnostics) -> Result<(), Diagnostics> {
    check(diagnostics)?;
    report::print(&mem::take(diagnostics));
    Ok(())
}
