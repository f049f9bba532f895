//! Runs a job of a workflow as GitHub Actions would. An unknown expression or action is a panic.

use std::collections::BTreeMap;
use std::fs;

use anneal_test_fleet::{Finished, Job};
use libyaml_safer::{Document, NodeData, Parser};
use serde_json::Value;

/// The event that has started a workflow. A pull request is from a branch of the repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    PullRequest,
    Push,
    Schedule,
}

/// Parses the first YAML block after `heading`. Every scalar becomes a string.
pub(super) fn parse(guide: &str, heading: &str) -> Value {
    let (_, section) = guide.split_once(heading).unwrap();
    let (_, block) = section.split_once("```yaml\n").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let mut parser = Parser::new();
    parser.set_input(block.as_bytes());
    to_json(&Document::load(&mut parser).unwrap(), 1)
}

fn to_json(document: &Document, node: i32) -> Value {
    let child = |node| to_json(document, node);
    match &document.get_node(node).unwrap().data {
        NodeData::NoNode => Value::Null,
        NodeData::Scalar { value, .. } => value.as_str().into(),
        NodeData::Sequence { items, .. } => items.iter().copied().map(child).collect(),
        NodeData::Mapping { pairs, .. } => {
            let key = |node| child(node).as_str().unwrap().to_owned();
            (pairs.iter().map(|it| (key(it.key), child(it.value)))).collect()
        }
    }
}

fn expression(text: &str) -> Option<&str> {
    text.strip_prefix("${{ ")?.strip_suffix(" }}")
}

/// Evaluates the `if` of a job or a step.
fn should_run(owner: &Value, event: Event, has_failed: bool) -> bool {
    let Some(condition) = owner["if"].as_str() else {
        return !has_failed;
    };
    let holds = |term: &str| match term {
        "github.event_name == 'push'" => event == Event::Push,
        "github.event_name == 'schedule'" => event == Event::Schedule,
        "github.event_name == 'pull_request'"
        | "github.event.pull_request.head.repo.full_name == github.repository" => {
            event == Event::PullRequest
        }
        "!cancelled()" => true,
        _ => panic!("unknown condition {term}"),
    };
    let condition = expression(condition).unwrap_or(condition);
    // Without a status function, a condition implies `success()`.
    let is_reached = !has_failed || condition.contains("cancelled()");
    is_reached && (condition.split(" || ")).any(|terms| terms.split(" && ").all(holds))
}

/// Runs the only job that `event` starts, and returns its first failed step. `context` has the
/// values of expressions. The cluster's addresses stay those of `runner`.
pub(super) fn run(
    workflow: &Value,
    event: Event,
    context: &BTreeMap<&str, String>,
    mut runner: Job,
) -> Result<(), Finished> {
    let jobs = workflow["jobs"].as_object().unwrap().values();
    let [job] = Vec::from_iter(jobs.filter(|job| should_run(job, event, false)))[..] else {
        panic!("{event:?} must start exactly one job");
    };
    let temporary = tempfile::tempdir().unwrap();
    let exports = temporary.path().join("exports");
    runner.set_variable("RUNNER_TEMP", temporary.path().to_str().unwrap());
    runner.set_variable("GITHUB_ENV", exports.to_str().unwrap());
    let mut result = Ok(());
    for step in job["steps"].as_array().unwrap() {
        if !should_run(step, event, result.is_err()) {
            continue;
        }
        let Some(script) = step["run"].as_str() else {
            // The runner already has a checkout, with the whole history.
            assert!(step["uses"].to_string().contains("actions/checkout@"));
            assert_eq!(step["with"]["fetch-depth"], "0");
            continue;
        };
        let scopes = [workflow, job, step].map(|owner| owner["env"].as_object());
        let mut variables = Vec::from_iter(scopes.into_iter().flatten().flatten());
        variables.retain(|(name, _)| *name != "ANNEAL_ENDPOINTS");
        for (name, value) in &variables {
            let value = value.as_str().unwrap();
            runner.set_variable(name, expression(value).map_or(value, |it| &context[it]));
        }
        let finished = runner.run_script(script);
        for (name, _) in variables {
            runner.take_variable(name);
        }
        for line in fs::read_to_string(&exports).unwrap_or_default().lines() {
            let (name, value) = line.split_once('=').unwrap();
            runner.set_variable(name, value);
        }
        if finished.code != Some(0) && result.is_ok() {
            result = Err(finished);
        }
    }
    result
}
