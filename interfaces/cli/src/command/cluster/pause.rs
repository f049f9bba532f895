//! `anneal cluster pause` and `resume`: stop all changes cluster-wide, and resume after refreshing
//! every stack.

use std::collections::BTreeMap;
use std::time::Duration;

use anneal_client::{Client, Read, RequestId, StackName, v1};
use anneal_operations::follow::note_unfinished_stacks;
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::listing::Listing;
use crate::output::{Out, note, text};

/// Maximum number of stacks that are refreshed concurrently.
const CONCURRENT_REFRESHES: usize = 8;

/// The pauses between two listings of a stack while the objects of interrupted actions are read.
const PROBE_PAUSES_MS: [u64; 5] = [250, 500, 1_000, 2_000, 4_000];

const NOT_CHECKED: &str = "the stack was not refreshed";

/// Arguments of `anneal cluster pause`.
#[derive(Debug, Args)]
#[command(
    after_help = "Running actions finish, and Anneal still reads resources whose state is \
    unknown. New changes are accepted, but wait until the cluster is resumed. To pause a single \
    stack, use `anneal stack pause`."
)]
pub(crate) struct Pause {
    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

/// Arguments of `anneal cluster resume`.
#[derive(Debug, Args)]
#[command(
    after_help = "Every stack is refreshed first, as with `anneal stack check`, so that the actual state \
     is known before any action starts. The command lists the pending actions and then \
     resumes. It asks for confirmation only if an action may duplicate or delete an object of \
     a lost cluster. To review the actions first, use --preview."
)]
pub(crate) struct Resume {
    /// Show the pending actions without resuming
    #[arg(long)]
    preview: bool,

    /// Resume immediately, without refreshing the stacks
    #[arg(long, conflicts_with = "preview")]
    no_refresh: bool,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

#[derive(Serialize)]
struct PauseJson {
    paused: bool,
    changed: bool,
}

/// The action that will run for a resource once the cluster resumes.
#[derive(Serialize)]
struct PendingAction {
    namespace: String,
    stack: String,
    resource: String,
    action: &'static str,
    because: String,
    /// Whether the action may create a duplicate of an existing object. A cluster restored from a
    /// backup may be unable to find the objects that were created after the backup.
    may_duplicate: bool,
    /// Whether a stateful object awaits deletion, which a user may have cancelled since the backup.
    #[serde(skip)]
    loses_data: bool,
}

const PENDING_COLUMNS: &[&str] = &["stack", "resource", "action", "reason"];

pub(super) async fn pause(ctx: &CliContext, client: &Client) -> Outcome {
    let reply = client.pause_cluster(&RequestId::fresh()).await;
    print_pause_state(ctx, true, reply.map_err(failure)?.changed)?;
    let engines = client.engines(false).await.map_err(failure)?;
    match engines
        .iter()
        .map(|engine| u64::from(engine.in_flight))
        .sum()
    {
        0 => {}
        running => note(&format!(
            "{} still running or queued on engines; to interrupt a stack's actions, run `anneal stack cancel NAME`",
            text::pluralize(running, "action")
        )),
    }
    Ok(())
}

impl Resume {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let session = ctx.open(Purpose::ReadObjects).await?;
        let outcome = session.unless_interrupted(self.refresh_and_resume(ctx, &session));
        let outcome = outcome.await;
        if !self.preview && matches!(outcome, Ok(Ok(()))) {
            note_unfinished_stacks(&ctx.operations(), &session, None).await;
        }
        session.close().await;
        outcome?
    }

    async fn refresh_and_resume(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let client = &session.client;
        let restored = is_paused_since_restore(client).await?;
        let mut may_duplicate = self.no_refresh && restored;
        let mut loses_data = false;
        if may_duplicate {
            note(
                "warning: this cluster was recovered, and --no-refresh lists no possible duplicates",
            );
        }
        if !self.no_refresh {
            note("refreshing all stacks; this can take several seconds if a host is unreachable");
            let due = pending_actions(client, restored).await?;
            may_duplicate = due.iter().any(|due| due.may_duplicate);
            loses_data = restored && due.iter().any(|due| due.loses_data);
            warnings(&due, restored).iter().for_each(|line| note(line));
            if self.preview {
                let mut listing = Listing::open(ctx.format(), PENDING_COLUMNS);
                listing.page(due, row, |due| due)?;
                return listing.close("No changes. All resources are up to date.");
            }
            if matches!(ctx.format(), OutputFormat::Table) && !due.is_empty() {
                let mut listing = Listing::open(ctx.format(), PENDING_COLUMNS);
                listing.page(due, row, |due| due)?;
                listing.close("")?;
            }
        }
        if may_duplicate || loses_data {
            let question = "Resume, although objects may be duplicated or deleted?";
            self.confirmation.require(session, question).await?;
        }
        let reply = client.resume_cluster(&RequestId::fresh()).await;
        print_pause_state(ctx, false, reply.map_err(failure)?.changed)
    }
}

/// Returns whether the cluster is still paused from `anneal cluster restore` or `recover`.
async fn is_paused_since_restore(client: &Client) -> Outcome<bool> {
    let status = client.cluster_status(false).await.map_err(failure)?;
    Ok(status.restored())
}

fn warnings(due: &[PendingAction], restored: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    let at_risk = due.iter().filter(|due| due.may_duplicate);
    let at_risk = Vec::from_iter(at_risk.map(|due| {
        let stack = StackName::within(&due.namespace, &due.stack);
        format!("\n  {} in stack {stack}", text::one_line(&due.resource))
    }));
    if !at_risk.is_empty() {
        warnings.push(format!(
            "warning: {} may be created a second time, because Anneal cannot find objects created \
             since the recovery point. Check for such objects before you resume, and import each \
             with an `import` block or, in a template, `anneal apply --import RESOURCE=ID`:{}",
            text::pluralize(at_risk.len() as u64, "resource"),
            at_risk.concat()
        ));
    }
    if restored {
        warnings.extend(due.iter().filter(|due| due.loses_data).map(|due| {
            format!(
                "warning: the stateful object of {} in stack {} may be deleted or replaced, even \
                 if that was cancelled after the restored state was saved. To keep it, apply its \
                 former declaration",
                text::one_line(&due.resource),
                StackName::within(&due.namespace, &due.stack)
            )
        }));
        warnings.extend(
            [
                "warning: stacks and resources added after the restored state was saved are not \
                 listed. To manage their existing objects, submit their templates with --adopt, \
                 then preview again",
                "warning: tokens and certificates revoked after the restored state was saved may \
                 be valid again. Check `anneal token list` and `anneal cluster revoked`, and \
                 repeat any missing revocation",
            ]
            .map(str::to_owned),
        );
    }
    warnings
}

/// Checks every stack for drift, and returns the actions that would start if the paused cluster
/// were resumed.
async fn pending_actions(client: &Client, restored: bool) -> Outcome<Vec<PendingAction>> {
    let stacks = client.list_stacks(None, false).all().await;
    let stacks = stacks.map_err(failure)?.into_iter();
    let refreshes = stacks.map(|stack| pending_actions_in_stack(client, stack, restored));
    let due = stream::iter(refreshes).buffered(CONCURRENT_REFRESHES);
    let due: Vec<Vec<PendingAction>> = due.try_collect().await?;
    Ok(due.into_iter().flatten().collect())
}

/// Checks a stack for drift. Warns and returns `None` if only the stack's runs have credentials.
async fn check(client: &Client, name: &StackName) -> Outcome<Option<v1::CheckReply>> {
    match client.check(&RequestId::fresh(), name).await {
        Ok(checked) => Ok(Some(checked)),
        Err(error) if (error.refusal()).is_some_and(|it| it.reason == "no_credentials") => {
            note(&format!(
                "warning: stack {name} was not refreshed, because its runs pass their own \
                 credentials. To refresh it, run `anneal plan` in its directory"
            ));
            Ok(None)
        }
        Err(error) => Err(failure(error)),
    }
}

async fn pending_actions_in_stack(
    client: &Client,
    stack: v1::Stack,
    restored: bool,
) -> Outcome<Vec<PendingAction>> {
    let name = StackName::within(&stack.namespace, &stack.name);
    let checked = check(client, &name).await?;
    let is_unsearched = restored && checked.is_none();
    let checked = checked.unwrap_or_default();
    let mut due = Vec::new();
    let risks = checked.may_duplicate.into_iter();
    let mut risks: BTreeMap<String, String> = risks.map(|it| (it.resource, it.message)).collect();
    if restored {
        let reason = "to search for an existing object, resubmit the template with --adopt";
        let unsearched = checked.unsearched.into_iter();
        risks.extend(unsearched.map(|resource| (resource, reason.to_owned())));
    }
    let mut add = |resource: String, action, because: String, loses_data| {
        let unsearched = (is_unsearched && action == "create").then_some(NOT_CHECKED);
        let risk = risks.get(&resource).map(String::as_str).or(unsearched);
        let because = match risk {
            // `because` is shown in a table cell, whose end may be cut off. Put the warning first.
            Some(reason) => format!("may duplicate an object: {reason}; {because}"),
            None => because,
        };
        due.push(PendingAction {
            may_duplicate: risk.is_some(),
            loses_data,
            namespace: name.namespace.clone(),
            stack: name.name.clone(),
            resource,
            action,
            because,
        });
    };
    let read_failures = checked.failures.into_iter();
    let mut read_failures: BTreeMap<String, String> =
        read_failures.map(|it| (it.resource, it.message)).collect();
    let drifts = checked.drifts.into_iter();
    let mut drifts: BTreeMap<String, String> = drifts.map(describe_drift).collect();
    let leftovers = checked.left.into_iter();
    let leftovers: BTreeMap<String, String> =
        leftovers.map(|it| (it.resource, it.physical_id)).collect();
    for (resource, loses_data) in
        unsettled_after_probes(client, &name, &checked.losing_data).await?
    {
        let drift = drifts.remove(&resource.name);
        let (action, because) = match leftovers.get(&resource.name) {
            Some(id) => ("take_back", format!("left behind by a lost cluster: {id}")),
            None => next_action(&resource, drift.as_ref()),
        };
        let (action, because) = match read_failures.remove(&resource.name) {
            Some(reason) if action != "delete" => ("look", reason),
            _ => (action, because),
        };
        add(resource.name, action, because, loses_data);
    }
    // No action is planned for the remaining resources, but the operator must see a failed check,
    // and drift that is only reported. After a restore, such drift can reveal a lost change.
    for (resource, reason) in read_failures.into_iter().chain(drifts) {
        add(resource, "none", reason, false);
    }
    Ok(due)
}

/// Like [`unsettled`], but waits for the reads that decide how interrupted actions continue.
async fn unsettled_after_probes(
    client: &Client,
    name: &StackName,
    losing_data: &[String],
) -> Outcome<Vec<(v1::Resource, bool)>> {
    for pause_ms in PROBE_PAUSES_MS {
        let resources = unsettled(client, name, losing_data).await?;
        if !resources.iter().any(|(resource, _)| awaits_probe(resource)) {
            return Ok(resources);
        }
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
    unsettled(client, name, losing_data).await
}

fn awaits_probe(resource: &v1::Resource) -> bool {
    resource.observed == "unknown"
        && resource.phase != "on_hold"
        && (resource.engine == 0 || resource.action == "observe")
}

/// Returns the resources with pending work, and for each whether a stateful object awaits deletion.
async fn unsettled(
    client: &Client,
    name: &StackName,
    losing_data: &[String],
) -> Outcome<Vec<(v1::Resource, bool)>> {
    let mut unsettled = Vec::new();
    let mut resources = client.list_resources(name, Read::default(), true);
    while let Some(page) = resources.next().await.map_err(failure)? {
        for resource in page {
            let is_obsolete = resource.phase == "unwanted" || !resource.deposed.is_empty();
            let loses_data = (is_obsolete && resource.stateful && resource.held_action.is_empty())
                || losing_data.contains(&resource.name);
            if resource.change_phase() != "settled" || loses_data {
                unsettled.push((resource, loses_data));
            }
        }
    }
    Ok(unsettled)
}

/// Returns the name of a drifted resource and a description of the drift.
fn describe_drift(drift: v1::Drift) -> (String, String) {
    let paths = drift.differences.iter();
    let paths: Vec<&str> = paths.map(|difference| difference.path.as_str()).collect();
    let found = match (drift.vanished, paths.is_empty()) {
        (true, _) => "the object no longer exists".to_owned(),
        (false, true) => "the object has drifted".to_owned(),
        (false, false) => format!("drifted properties: {}", paths.join(", ")),
    };
    (drift.resource, found)
}

/// Predicts what resuming the cluster will do to a resource that is not up to date. Returns the
/// action, such as `create`, and the reason. `found` describes the resource's drift, if any.
fn next_action(resource: &v1::Resource, found: Option<&String>) -> (&'static str, String) {
    let found = |otherwise: &str| found.cloned().unwrap_or_else(|| otherwise.to_owned());
    match resource.change_phase() {
        "unwanted" => ("delete", "no longer declared in the template".to_owned()),
        "settled" => ("delete", "the old object has been replaced".to_owned()),
        "on_hold" => ("none", resource.reason.clone()),
        _ if resource.observed == "unknown" => ("look", resource.reason.clone()),
        // Resuming the cluster retries failed resources. Predict a create if the object is absent,
        // and an update otherwise.
        "failed" if resource.observed == "absent" => ("create", resource.reason.clone()),
        "failed" => ("update", resource.reason.clone()),
        _ if resource.observed == "absent" || resource.physical_id.is_empty() => {
            ("create", found("missing, or not created or imported yet"))
        }
        // Only the results of its dependencies tell whether the object must change.
        "waiting" => ("update", format!("if needed; {}", resource.reason)),
        _ => ("update", found("differs from the template")),
    }
}

fn row(due: &PendingAction) -> Vec<String> {
    let stack = StackName::within(&due.namespace, &due.stack);
    vec![
        stack.to_string(),
        due.resource.clone(),
        text::display_name(due.action),
        due.because.clone(),
    ]
}

fn print_pause_state(ctx: &CliContext, paused: bool, changed: bool) -> Outcome {
    let mut out = Out::new();
    match (ctx.format(), paused, changed) {
        (OutputFormat::Json, ..) => out.json(&PauseJson { paused, changed })?,
        (OutputFormat::Table, true, true) => {
            out.line(
                "cluster paused: no resources are created, updated or deleted until you run \
             `anneal cluster resume`",
            )?;
        }
        (OutputFormat::Table, true, false) => out.line("the cluster is already paused")?,
        (OutputFormat::Table, false, true) => out.line("cluster resumed")?,
        (OutputFormat::Table, false, false) => out.line("the cluster is not paused")?,
    }
    out.finish()
}
