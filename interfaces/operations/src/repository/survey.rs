//! Finds out which roots need a plan, without uploading any of them.

use std::collections::BTreeSet;
use std::path::Path;

use anneal_client::{StackName, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::Choice;

use super::runner::{self, Recorded, Runner};
use super::{Options, Root, discovery};
use crate::client_error::failure;
use crate::cluster::Cluster;
use crate::roots_file;
use crate::select::configuration;

/// Maximum number of stacks in one `CompareInputs` request.
const MAX_COMPARED_STACKS: usize = 1000;

#[derive(Debug)]
pub(super) enum Verdict {
    /// Holds the proof, so that it can be checked again after a source has been applied.
    Unchanged(v1::StackInputs),
    /// Holds the reason.
    Plan(String),
    Failed {
        error: String,
        warnings: Vec<String>,
    },
}

/// The client's assessment of a root, made without the cluster.
enum Local {
    Decided(Verdict),
    Digest(v1::StackInputs),
    /// The free names for a new stack, in order of preference.
    New(Vec<String>),
}

/// Returns a verdict for each of `roots`, and names the stacks that do not exist yet.
pub(super) async fn survey(
    runner: &Runner<'_>,
    options: &Options,
    roots: &mut [Root],
) -> Outcome<Vec<Verdict>> {
    let reason = options.reason_to_plan_all();
    let locals = runner::map(&*roots, async |root| inspect(runner, root, reason).await)?;
    let digests = locals.iter().filter_map(|local| match local {
        Local::Digest(inputs) => Some(inputs.clone()),
        Local::Decided(_) | Local::New(_) => None,
    });
    let mut results = compare(runner.cluster(), digests.collect())
        .await?
        .into_iter();
    let mut taken = BTreeSet::new();
    let verdicts = roots
        .iter_mut()
        .zip(locals)
        .map(|(root, local)| match local {
            Local::Decided(verdict) => verdict,
            Local::Digest(inputs) => match results.next().unwrap_or_default() {
                result if result.is_unchanged => Verdict::Unchanged(inputs),
                result => Verdict::Plan(result.reason),
            },
            Local::New(names) => name_stack(root, names, &mut taken),
        });
    Ok(verdicts.collect())
}

async fn inspect(runner: &Runner<'_>, root: &Root, reason_to_plan: Option<&str>) -> Local {
    let inspected = runner.in_root(root, async |ctx| {
        if let Some(problem) = &root.problem {
            return Err(Failure::new(problem));
        }
        let Some(stack) = &root.stack else {
            let variables = &root.terraform.variables;
            let mut identity = configuration::identify(ctx, Path::new("."), variables)?;
            roots_file::name_new_stack(ctx, &mut identity)?;
            let choice = (root.change.stack.clone()).map_or(Choice::ByIdentity, Choice::Named);
            let found =
                configuration::select_stack(runner.cluster(), ctx.namespace, &identity, &choice);
            let found = found.await?;
            return Ok(Local::New([vec![found.name], found.other_names].concat()));
        };
        if let Some(reason) = reason_to_plan {
            return Ok(Local::Decided(Verdict::Plan(reason.to_owned())));
        }
        let inputs = discovery::inputs(ctx, root)?;
        if inputs.digest.is_empty() {
            return Ok(Local::Decided(Verdict::Plan(inputs.unlisted)));
        }
        Ok(Local::Digest(v1::StackInputs {
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            digest: inputs.digest,
        }))
    });
    // The plan of a root repeats its warnings.
    let Recorded {
        result, warnings, ..
    } = inspected.await;
    result.unwrap_or_else(|error| {
        let error = error.text;
        Local::Decided(Verdict::Failed { error, warnings })
    })
}

/// Gives `root` the name that it would get if the roots were applied one after the other. The names
/// are then the same in every run, and identify the sources of readers.
fn name_stack(root: &mut Root, names: Vec<String>, taken: &mut BTreeSet<StackName>) -> Verdict {
    let namespace = &root.id.namespace;
    let first = names.first().cloned().unwrap_or_default();
    root.id.stack = (names.into_iter()).find(|it| taken.insert(StackName::within(namespace, it)));
    if root.id.stack.is_some() {
        return Verdict::Plan("the root has no stack yet".to_owned());
    }
    let failure = Failure::with_hint(
        format!("another root also selects the stack {first}"),
        "apply this root in its directory, with --stack NAME",
    );
    Verdict::Failed {
        error: failure.to_string(),
        warnings: Vec::new(),
    }
}

/// Returns a result for each of `stacks`. Asks even about no stack, so that a cluster which cannot
/// serve `--all` refuses once, instead of failing every root.
pub(super) async fn compare(
    cluster: &dyn Cluster,
    stacks: Vec<v1::StackInputs>,
) -> Outcome<Vec<v1::InputComparison>> {
    let mut results = Vec::new();
    loop {
        let rest = stacks[results.len()..].iter().take(MAX_COMPARED_STACKS);
        let request = v1::CompareInputsRequest {
            stacks: rest.cloned().collect(),
        };
        let reply = cluster.compare_inputs(&request).await.map_err(failure)?;
        if reply.results.len() != request.stacks.len() {
            return Err(Failure::new(
                "the cluster has not compared the inputs of every stack",
            ));
        }
        results.extend(reply.results);
        if results.len() == stacks.len() {
            return Ok(results);
        }
    }
}
