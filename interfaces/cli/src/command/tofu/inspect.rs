//! The commands that change no stack, such as `show`, `state list`, `graph` and `providers`.

use std::fs::File;
use std::path::Path;

use anneal_client::{Read, StackName};
use anneal_tf_compatible_cli::command::{Inspect, Shown};
use anneal_tf_modules::address::InstanceAddress;
use anneal_tf_state_export::{ExportedConfiguration, is_configuration};
use anneal_tf_workdir::run::is_configuration as is_root_module;
use anneal_tf_workdir::run::state::{self, Format, StateFile};
use anneal_tf_workdir::run::{Invocation, modules, providers, state_location};
use tokio::task::block_in_place;

use super::{Tofu, print, write};
use crate::client_error::failure;
use crate::command::stack::to_tfstate::export_failure;
use crate::context::Session;
use crate::embedded::Purpose;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::output::{self, Out};
use crate::terminal::saved;

pub(super) async fn run(tofu: &Tofu<'_>, command: Inspect, json_file: Option<File>) -> Outcome {
    match command {
        Inspect::Show {
            shown,
            show_sensitive,
        } => {
            let mut views = vec![(format(tofu, show_sensitive), Out::new())];
            views.extend(json_file.map(|file| (Format::Json, Out::of_file(file.into()))));
            show(tofu, shown, views).await
        }
        Inspect::StateList { addresses, id } => {
            let (file, data_sources) = match with_data_sources(tofu).await? {
                // A destroy deletes the stack, whereas OpenTofu keeps an empty state.
                None if addresses.is_empty() => return Ok(()),
                file => file.ok_or_else(no_state)?,
            };
            let listed = state::list(&file, &data_sources, &addresses, id.as_deref());
            print(&listed.map_err(Failure::new)?)
        }
        Inspect::StateShow {
            address,
            show_sensitive,
        } => {
            let (file, data_sources) = with_data_sources(tofu).await?.ok_or_else(no_state)?;
            if let Some(found) = address.parse().ok().filter(|it| data_sources.contains(it)) {
                return print(&anneal_tf_compatible_cli::text::data_source(&found));
            }
            let view = (format(tofu, show_sensitive), Out::new());
            show_state(tofu, &file, Some(&address), view)
        }
        Inspect::Get { .. } if !is_root_module(Path::new(".")) => Ok(()),
        Inspect::Get { update } => locally(tofu, |invocation| modules::get(invocation, update)),
        Inspect::Graph => print(&locally(tofu, modules::graph)?),
        Inspect::Providers => print(&locally(tofu, modules::providers)?),
        Inspect::StatePull => pull(tofu).await,
        Inspect::ProvidersSchema => print_bytes(locally(tofu, providers::schemas)?.as_bytes()),
        Inspect::ProvidersLock {
            providers,
            platforms,
            fs_mirror,
            net_mirror,
        } => {
            let origin =
                providers::origin(fs_mirror, net_mirror.as_deref()).map_err(Failure::Usage)?;
            print(&locally(tofu, |invocation| {
                providers::lock(invocation, &providers, origin.as_ref(), &platforms)
            })?)
        }
    }
}

/// A format, and the place to which it is written.
type View = (Format, Out);

fn format(tofu: &Tofu<'_>, shows_sensitive: bool) -> Format {
    if tofu.mode.json {
        Format::Json
    } else {
        Format::Text { shows_sensitive }
    }
}

async fn show(tofu: &Tofu<'_>, shown: Shown, views: Vec<View>) -> Outcome {
    let state = match shown {
        Shown::State => recorded(tofu).await?,
        Shown::Review(id) => return show_review(tofu, &id, views).await,
        Shown::File(path) => match std::fs::read(&path).map(|data| StateFile::read(&data)) {
            Ok(Ok(file)) => Some(file),
            _ => return show_plan(tofu, &path, views).await,
        },
        Shown::Plan(path) => return show_plan(tofu, &path, views).await,
    };
    views.into_iter().try_for_each(|view| match (&state, view) {
        (Some(file), view) => show_state(tofu, file, None, view),
        (None, (Format::Json, out)) => write(out, "{\"format_version\":\"1.0\"}\n"),
        (None, (Format::Text { .. }, out)) => write(out, "No state.\n"),
    })
}

async fn show_review(tofu: &Tofu<'_>, id: &str, views: Vec<View>) -> Outcome {
    if !tofu.ctx.has_endpoints() {
        return Err(Failure::Usage(
            "a review needs a cluster: set ANNEAL_ENDPOINTS".into(),
        ));
    }
    let session = tofu.ctx.open(Purpose::RequestOnly).await?;
    let outcome = async {
        for (format, out) in views {
            let is_json = matches!(format, Format::Json);
            saved::review(tofu.ctx, &session, id, is_json, out).await?;
        }
        Ok(())
    }
    .await;
    session.close().await;
    outcome
}

async fn show_plan(tofu: &Tofu<'_>, path: &Path, views: Vec<View>) -> Outcome {
    anneal_tf_compatible_cli::plan_file::check(tofu.mode.program, path)?;
    let has_color = tofu.mode.color && output::is_interactive();
    for (format, out) in views {
        saved::plan(tofu.ctx, path, format, has_color, out).await?;
    }
    Ok(())
}

fn show_state(
    tofu: &Tofu<'_>,
    file: &StateFile,
    address: Option<&str>,
    (format, mut out): View,
) -> Outcome {
    let shown = locally(tofu, |invocation| {
        state::show(invocation, file, address, format)
    })?;
    match format {
        Format::Json => out.bytes(&shown)?,
        Format::Text { .. } => out.text(&String::from_utf8_lossy(&shown))?,
    }
    out.finish()
}

/// Like [`export_of`], but returns `None` if the configuration has no stack.
async fn export(tofu: &Tofu<'_>) -> Outcome<Option<(Vec<u8>, u64)>> {
    let export = async |session: &Session, stack: &StackName| export_of(session, stack).await;
    tofu.with_stack(Purpose::RequestOnly, export).await
}

/// Returns the export of `stack`, and a serial in case the member is too old to report one.
pub(super) async fn export_of(session: &Session, stack: &StackName) -> Outcome<(Vec<u8>, u64)> {
    let (client, mut read) = (&session.client, Read::default());
    read.show_secrets = true;
    let exported = client.export_stack(stack, read).await.map_err(failure)?;
    if !is_configuration(&exported) {
        return Err(Failure::new(format!(
            "stack {stack} was applied from a template"
        )));
    }
    // Log indexes only grow. The cluster's own index exceeds that of every discarded event.
    let serial = match client.newest_event(stack).await.map_err(failure)? {
        Some(event) => event.index,
        None => {
            let status = client.cluster_status(false).await.map_err(failure)?;
            status.applied_index
        }
    };
    Ok((exported, serial))
}

/// Returns the objects whose state is known, and warns about the others.
pub(super) async fn recorded(tofu: &Tofu<'_>) -> Outcome<Option<StateFile>> {
    Ok(with_data_sources(tofu).await?.map(|(file, _)| file))
}

/// Like [`recorded`], and also returns the addresses of the data sources.
async fn with_data_sources(tofu: &Tofu<'_>) -> Outcome<Option<(StateFile, Vec<InstanceAddress>)>> {
    let Some((exported, _)) = export(tofu).await? else {
        return Ok(None);
    };
    let (mut stack, pending) =
        ExportedConfiguration::read_recorded(&exported).map_err(export_failure)?;
    for address in pending {
        output::note(&format!(
            "warning: {address} is omitted, because the result of its creation is not known yet"
        ));
    }
    let data_sources = std::mem::take(&mut stack.data_sources);
    warn_about_outputs(&stack);
    Ok(Some((stack.into_state(None), data_sources)))
}

/// Unlike [`recorded`], fails rather than omit an object, because the file may replace a state.
async fn pull(tofu: &Tofu<'_>) -> Outcome {
    let Some((exported, serial)) = export(tofu).await? else {
        return Ok(());
    };
    let stack = ExportedConfiguration::read(&exported).map_err(export_failure)?;
    let before = predecessor(tofu, &stack).await.unwrap_or_else(|reason| {
        output::note(&format!(
            "warning: this state has its own lineage, so `state push` cannot replace Terraform's \
             state without -force: {reason}"
        ));
        None
    });
    warn_about_outputs(&stack);
    let serial = stack.version.map_or(serial, |version| version.serial);
    let file = stack.into_pulled_state(before, serial);
    let text = file
        .write()
        .map_err(|error| Failure::new(error.to_string()))?;
    print_bytes(text.as_bytes())
}

/// Returns Terraform's state, whose lineage the pulled state continues. Fails if replacing that
/// state would lose objects, because `state push` trusts the lineage and the serial.
async fn predecessor(
    tofu: &Tofu<'_>,
    stack: &ExportedConfiguration,
) -> Result<Option<StateFile>, String> {
    if stack.version.is_some_and(|version| version.is_pushed) {
        return Ok(None);
    }
    let location = block_in_place(|| state_location(&tofu.invocation()));
    let Some(state) = location.ok_or("the backend is unknown")?.peek().await? else {
        return Ok(None);
    };
    let before = StateFile::read(&state.bytes).map_err(|error| error.to_string())?;
    stack
        .overwrite_conflict(&before)
        .map_or(Ok(Some(before)), Err)
}

fn warn_about_outputs(stack: &ExportedConfiguration) {
    if !stack.unknown_outputs.is_empty() {
        let names = stack.unknown_outputs.join(", ");
        output::note(&format!(
            "warning: these outputs have no value yet: {names}"
        ));
    }
}

fn no_state() -> Failure {
    Failure::with_hint(
        "No state file was found: this configuration and workspace have no stack",
        "apply the configuration first, or select its cluster with ANNEAL_ENDPOINTS",
    )
}

/// Runs a `task` that reads the configuration, and prints its own errors.
fn locally<T>(tofu: &Tofu<'_>, task: impl FnOnce(&Invocation) -> Option<T>) -> Outcome<T> {
    let invocation = tofu.invocation();
    block_in_place(|| task(&invocation)).ok_or(Failure::Silent(FAILURE))
}

fn print_bytes(json: &[u8]) -> Outcome {
    let mut out = Out::new();
    out.bytes(json).and_then(|()| out.finish())
}
