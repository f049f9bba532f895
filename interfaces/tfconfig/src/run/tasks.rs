//! The steps of each task.

use std::fmt::Display;
use std::io::Write as _;
use std::mem;
use std::path::Path;
use std::str::FromStr;

use anneal_definition::budget;
use anneal_hcl_config::Config;
use anneal_hcl_plan::{Options, State};
use anneal_hcl_syntax::{Diagnostic, Diagnostics, has_errors};

use super::session::{ROOT, Session, ignored_arguments};
use super::{PlanTask, Status, report};
use crate::console;
use anneal_hcl_host::files::{LocalHost, Phase};
use anneal_hcl_host::providers::{self, LOCK_FILE, PluginOptions, Plugins};
use anneal_tfplan::{json, render};

const EMPTY_STATE: &str = "Existing objects appear as new, and no deletions are shown.";

pub(super) fn init(
    session: &Session<'_>,
    upgrade: bool,
    read_only_lock_file: bool,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let host = LocalHost::new(ROOT, Phase::Validate);
    let (loaded, installer) = session.load(&host, upgrade, diagnostics)?;
    installer.save()?;
    let options = PluginOptions {
        read_only_lock_file,
        ..PluginOptions::for_directory(Path::new(ROOT))
    };
    let installed = providers::init(&loaded.config.provider_requirements(), &options, upgrade)?;
    diagnostics.extend(installed.warnings);
    conclude(diagnostics)?;
    report::output(|out| {
        for provider in &installed.providers {
            let version = provider.version.as_deref().unwrap_or("(dev_overrides)");
            writeln!(out, "Using provider {} {version}", provider.address)?;
        }
        if installed.lock_file_changed {
            writeln!(out, "Recorded the provider versions in {LOCK_FILE}")?;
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
    let host = LocalHost::new(ROOT, Phase::Validate);
    let (loaded, _) = session.load(&host, false, diagnostics)?;
    let plugins = plugins(&loaded.config, None, diagnostics)?;
    plugins.start_all();
    let context = session.context(&loaded.config, &plugins, &host);
    diagnostics.extend(anneal_hcl_plan::validate(context));
    if json {
        check(diagnostics)?;
    } else {
        conclude(diagnostics)?;
        report::output(|out| writeln!(out, "The configuration is valid."))?;
    }
    Ok(Status::Succeeded)
}

pub(super) fn plan(
    session: &Session<'_>,
    task: &PlanTask,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let targets = parse_addresses("--target", &task.targets)?;
    let replace = parse_addresses("--replace", &task.replace)?;
    let host = LocalHost::new(ROOT, Phase::Plan);
    let (loaded, _) = session.load(&host, false, diagnostics)?;
    let plugins = plugins(&loaded.config, task.parallelism, diagnostics)?;
    plugins.start_all();
    diagnostics.extend(ignored_arguments());
    let options = Options {
        variables: loaded.inputs,
        targets,
        replace,
        destroy: task.destroy,
        skip_refresh: task.skip_refresh,
        ..Options::default()
    };
    let context = session.context(&loaded.config, &plugins, &host);
    let (plan, found) = anneal_hcl_plan::plan(context, &options, &State::default());
    diagnostics.extend(found);
    check(diagnostics)?;
    let plan = plan.ok_or_else(Diagnostics::new)?;
    let style = render::Options {
        color: task.color,
        destroy: task.destroy,
    };
    let unused_state = session.unused_state(&loaded.config);
    if task.json {
        let warning = |state| Diagnostic::warning(format!("the plan does not use {state}"));
        diagnostics.extend(unused_state.map(|state| warning(state).with_detail(EMPTY_STATE)));
        report::output(|out| json::write_plan(out, &plan, context, &options.variables))?;
    } else {
        report::output(|out| {
            render::write_plan(out, &plan, style)?;
            // The note is part of the text, because pipelines publish only standard output.
            unused_state.map_or(Ok(()), |state| {
                writeln!(out, "\nNote: the plan does not use {state}.\n{EMPTY_STATE}")
            })
        })?;
        // Warnings follow the plan, where a long plan does not push them off the screen.
        if !diagnostics.is_empty() {
            report::note("");
        }
    }
    check(diagnostics)?;
    Ok(match plan.has_changes() {
        true => Status::HasChanges,
        false => Status::Succeeded,
    })
}

pub(super) fn console(
    session: &Session<'_>,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let host = LocalHost::new(ROOT, Phase::Console);
    let (loaded, _) = session.load(&host, false, diagnostics)?;
    let plugins = plugins(&loaded.config, None, diagnostics)?;
    diagnostics.extend(session.unused_state(&loaded.config).map(|state| {
        Diagnostic::warning(format!("the console does not use {state}"))
            .with_detail("The attributes of resources are unknown.")
    }));
    conclude(diagnostics)?;
    let options = Options {
        variables: loaded.inputs,
        ..Options::default()
    };
    let context = session.context(&loaded.config, &plugins, &host);
    match console::run(context, &options, &State::default()) {
        Ok(true) => Ok(Status::Succeeded),
        Ok(false) => Ok(Status::Failed),
        Err(error) => Err(Diagnostic::error(format!("the console failed: {error}")).into()),
    }
}

fn plugins(
    config: &Config,
    parallelism: Option<u32>,
    diagnostics: &mut Diagnostics,
) -> Result<Plugins, Diagnostics> {
    let mut options = PluginOptions::for_directory(Path::new(ROOT));
    // For a stack, `--parallelism 0` selects the default.
    if let Some(parallelism @ 1..) = parallelism {
        options.parallelism = parallelism as usize;
    }
    let plugins = Plugins::new(&config.provider_requirements(), &options)?;
    diagnostics.extend_from_slice(plugins.warnings());
    Ok(plugins)
}

fn parse_addresses<T: FromStr<Err: Display>>(
    flag: &str,
    arguments: &[String],
) -> Result<Vec<T>, Diagnostic> {
    let invalid = |error| Diagnostic::error(format!("invalid value for {flag}: {error}"));
    let addresses = arguments.iter().map(|text| text.parse().map_err(invalid));
    addresses.collect()
}

/// Fails if `diagnostics` has errors, or if the budget is exhausted, because results may then be
/// incomplete.
fn check(diagnostics: &Diagnostics) -> Result<(), Diagnostics> {
    match budget::exhausted() {
        _ if has_errors(diagnostics) => Err(Diagnostics::new()),
        Some(exhausted) => Err(Diagnostic::error(exhausted.to_string()).into()),
        None => Ok(()),
    }
}

/// Fails like [`check`], or else prints the warnings, so that they precede further output.
fn conclude(diagnostics: &mut Diagnostics) -> Result<(), Diagnostics> {
    check(diagnostics)?;
    report::print(&mem::take(diagnostics));
    Ok(())
}
