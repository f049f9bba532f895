//! `anneal cluster pause` and `resume`: the whole cluster stands still, and goes on once it is known what there is.

use std::collections::BTreeMap;

use anneal_client::{Client, Read, RequestId, StackName, v1};
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use crate::call::Call;
use crate::cli::{CallLimit, Form};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::listing::Listing;
use crate::output::{Out, note, text};
use crate::refusal::failure;

/// Stacks that are looked at at a time.
const AT_A_TIME: usize = 8;

/// Pauses everything.
#[derive(Debug, Args)]
#[command(
    after_help = "What runs comes to its end, and what is not known is looked at. Changes are still taken, and wait. Each stack can \
also be paused by itself: anneal stack pause."
)]
pub(crate) struct Pause {
    #[command(flatten)]
    pub(super) limit: CallLimit,
}

/// Goes on.
#[derive(Debug, Args)]
#[command(
    after_help = "Every stack is read first, as by `anneal stack check`, so that what is there is known before anything is done. It lists \
what is due, and goes on at once: to decide first, ask with --preview."
)]
pub(crate) struct Resume {
    /// Only show what would be done
    #[arg(long)]
    preview: bool,

    /// Go on at once, without reading anything first
    #[arg(long, conflicts_with = "preview")]
    unread: bool,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

#[derive(Serialize)]
struct Paused {
    paused: bool,
    changed: bool,
}

/// What is due for one resource.
#[derive(Serialize)]
struct Due {
    namespace: String,
    stack: String,
    resource: String,
    action: &'static str,
    because: String,
    /// The lost cluster may have created the object already, and the object cannot be found.
    may_duplicate: bool,
}

/// Pages of the audit log, newest first, that are searched for a restore. Few requests can follow a
/// restore while the cluster is still paused.
const AUDIT_PAGES: usize = 10;

const DUE: &[&str] = &["stack", "resource", "action", "because"];

pub(super) async fn pause(call: &Call, client: &Client) -> Outcome {
    let reply = client.pause_cluster(&RequestId::fresh()).await;
    tell(call, true, reply.map_err(failure)?.changed)?;
    let engines = client.engines(false).await.map_err(failure)?;
    match engines
        .iter()
        .map(|engine| u64::from(engine.in_flight))
        .sum()
    {
        0 => {}
        running => note(&format!(
            "{} still on the way to the end: `anneal stack cancel NAME` ends what a stack has running",
            text::number(running, "action")
        )),
    }
    Ok(())
}

impl Resume {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let session = call.open(Purpose::Act).await?;
        let outcome = session.unless_interrupted(self.ask(call, &session.client));
        let outcome = outcome.await;
        session.close().await;
        outcome?
    }

    async fn ask(&self, call: &Call, client: &Client) -> Outcome {
        if !self.unread {
            note(
                "looks at everything first; where a machine does not answer, that takes some seconds",
            );
            let restored = is_paused_since_restore(client).await;
            let due = due(client, restored).await?;
            warnings(&due, restored).iter().for_each(|line| note(line));
            if self.preview {
                let mut listing = Listing::open(call.form(), DUE);
                listing.page(due, row, |due| due)?;
                return listing.close("all is as declared: nothing would be done");
            }
            if matches!(call.form(), Form::Table) && !due.is_empty() {
                let mut listing = Listing::open(call.form(), DUE);
                listing.page(due, row, |due| due)?;
                listing.close("")?;
            }
        }
        let reply = client.resume_cluster(&RequestId::fresh()).await;
        tell(call, false, reply.map_err(failure)?.changed)
    }
}

/// Whether the cluster was restored or recovered and has not been resumed since. False if the audit
/// log cannot be read: the answer only selects warnings.
async fn is_paused_since_restore(client: &Client) -> bool {
    let mut pages = client.audit(None, "");
    for _ in 0..AUDIT_PAGES {
        let Ok(Some(entries)) = pages.next().await else {
            break;
        };
        for entry in entries {
            match entry.action.as_str() {
                "restore" | "recover" => return true,
                "resume_cluster" => return false,
                _ => {}
            }
        }
    }
    false
}

fn warnings(due: &[Due], restored: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    let at_risk = due.iter().filter(|due| due.may_duplicate).count() as u64;
    if at_risk > 0 {
        warnings.push(format!(
            "warning: {} may be created a second time, because objects that the lost cluster created \
             later cannot be found. Look for these objects before you resume, and import each one: \
             anneal stack import STACK RESOURCE ID",
            text::number(at_risk, "resource")
        ));
    }
    if restored {
        warnings.extend([
            "warning: stacks and resources that were added after the restored state are not listed. \
             Submit their templates with --adopt and preview again, or their objects stay unmanaged",
            "warning: revocations after the restored state are lost. If tokens or certificates were \
             kept, check `anneal token list` and `anneal cluster revoked`, and revoke them again",
        ].map(str::to_owned));
    }
    warnings
}

/// Reads every stack, and lists what is not as declared.
async fn due(client: &Client, restored: bool) -> Outcome<Vec<Due>> {
    let stacks = client.list_stacks(None, false).all().await;
    let stacks = stacks.map_err(failure)?.into_iter();
    let looks = stacks.map(|stack| due_in(client, stack, restored));
    let due = stream::iter(looks).buffered(AT_A_TIME);
    let due: Vec<Vec<Due>> = due.try_collect().await?;
    Ok(due.into_iter().flatten().collect())
}

async fn due_in(client: &Client, stack: v1::Stack, restored: bool) -> Outcome<Vec<Due>> {
    let name = StackName::within(&stack.namespace, &stack.name);
    let checked = client.check(&RequestId::fresh(), &name).await;
    let checked = checked.map_err(failure)?;
    let mut due = Vec::new();
    let risks = checked.may_duplicate.into_iter();
    let mut risks: BTreeMap<String, String> = risks.map(|it| (it.resource, it.message)).collect();
    if restored {
        let why = "no search takes place unless the template is submitted again with --adopt";
        let unsearched = checked.unsearched.into_iter();
        risks.extend(unsearched.map(|resource| (resource, why.to_owned())));
    }
    let mut add = |resource: String, action, because: String| {
        let risk = risks.get(&resource);
        let because = match risk {
            // The warning comes first, because the table shortens long cells.
            Some(why) => format!("may duplicate an object: {why}; {because}"),
            None => because,
        };
        due.push(Due {
            may_duplicate: risk.is_some(),
            namespace: name.namespace.clone(),
            stack: name.name.clone(),
            resource,
            action,
            because,
        });
    };
    let unread = checked.failures.into_iter();
    let mut unread: BTreeMap<String, String> = unread.map(|it| (it.resource, it.message)).collect();
    let drifts = checked.drifts.into_iter();
    let drifts: BTreeMap<String, String> = drifts.map(in_words).collect();
    let left = checked.left.into_iter();
    let left: BTreeMap<String, String> = left.map(|it| (it.resource, it.physical_id)).collect();
    let mut resources = client.list_resources(&name, Read::default(), true);
    while let Some(page) = resources.next().await.map_err(failure)? {
        for resource in page {
            if resource.phase == "settled" {
                continue;
            }
            let (action, because) = match left.get(&resource.name) {
                Some(id) => ("take_back", format!("a lost cluster has left it: {id}")),
                None => next(&resource, drifts.get(&resource.name)),
            };
            let (action, because) = match unread.remove(&resource.name) {
                Some(why) if action != "delete" => ("look", why),
                _ => (action, because),
            };
            add(resource.name, action, because);
        }
    }
    // As declared, as far as anybody knows.
    for (resource, why) in unread {
        add(resource, "none", why);
    }
    Ok(due)
}

/// A resource, and what was found there.
fn in_words(drift: v1::Drift) -> (String, String) {
    let paths = drift.differences.iter();
    let paths: Vec<&str> = paths.map(|difference| difference.path.as_str()).collect();
    let found = match (drift.vanished, paths.is_empty()) {
        (true, _) => "it has vanished".to_owned(),
        (false, true) => "it differs".to_owned(),
        (false, false) => format!("it differs: {}", paths.join(", ")),
    };
    (drift.resource, found)
}

/// What happens next to a resource that is not settled, and why.
fn next(resource: &v1::Resource, found: Option<&String>) -> (&'static str, String) {
    let found = |otherwise: &str| found.cloned().unwrap_or_else(|| otherwise.to_owned());
    match resource.phase.as_str() {
        "unwanted" => ("delete", "it is declared no longer".to_owned()),
        "on_hold" => ("none", resource.reason.clone()),
        _ if resource.observed == "unknown" => ("look", resource.reason.clone()),
        // A failed resource is tried again when the cluster goes on.
        "failed" if resource.observed == "absent" => ("create", resource.reason.clone()),
        "failed" => ("update", resource.reason.clone()),
        _ if resource.observed == "absent" || resource.physical_id.is_empty() => {
            ("create", found("nothing is known to be there"))
        }
        "waiting" => ("none", resource.reason.clone()),
        _ => ("update", found("it is not as declared")),
    }
}

fn row(due: &Due) -> Vec<String> {
    let stack = StackName::within(&due.namespace, &due.stack);
    vec![
        stack.to_string(),
        due.resource.clone(),
        due.action.to_owned(),
        due.because.clone(),
    ]
}

fn tell(call: &Call, paused: bool, changed: bool) -> Outcome {
    let mut out = Out::new();
    match (call.form(), paused, changed) {
        (Form::Json, ..) => out.json(&Paused { paused, changed })?,
        (Form::Table, true, true) => {
            out.line("paused: nothing is made, changed or deleted until `anneal cluster resume`")?;
        }
        (Form::Table, true, false) => out.line("paused already")?,
        (Form::Table, false, true) => out.line("it goes on")?,
        (Form::Table, false, false) => out.line("it was not paused")?,
    }
    out.done()
}
