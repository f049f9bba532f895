//! Tells the acceptable ends of a job from failures, and repairs interrupted creates.

use serde_json::Value;

use crate::{
    cloud::Cloud,
    job::{Finished, Job},
};

/// The exit code of an apply whose change another apply has superseded.
const SUPERSEDED: i32 = 5;
/// The command line reports a stale plan without a code, so only this text identifies the error.
const STALE_TEXT: &str = "the plan is stale";
/// The reasons of a resource whose create has an unknown outcome.
const HELD: [&str; 2] = ["on_hold", "resolve_required"];
/// The reason of a resource whose create or provisioner has failed or was interrupted.
const TAINTED: &str = "tainted_until_plan";

/// How a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The job exited with code 0.
    Succeeded,
    /// The harness sent the job a signal.
    Cancelled,
    /// A later apply redefined a resource that the job had yet to change.
    Superseded,
    /// The stack or its inputs changed after the plan.
    Stale,
    /// A host stopped during a create or a provisioner.
    Interrupted,
    /// The job failed for any other reason.
    Failed,
}

impl Job {
    /// Classifies the result of a command that was not cancelled. `review` is the review that the
    /// command used. `had_outage` says whether a host was down while the command ran.
    pub fn classify(&self, finished: &Finished, review: Option<&str>, had_outage: bool) -> Outcome {
        match finished.code {
            Some(0) => return Outcome::Succeeded,
            Some(SUPERSEDED) => return Outcome::Superseded,
            None => return Outcome::Failed,
            Some(_) => {}
        }
        let review = review.and_then(|id| self.json(&["review", "show", id]).ok());
        if review.is_some_and(|it| it["state"] == "stale") || finished.err.contains(STALE_TEXT) {
            return Outcome::Stale;
        }
        // A hold outlasts the outage, and fails later jobs until it is resolved. A taint does not.
        let is_interrupted =
            |code: &String| HELD.contains(&&**code) || had_outage && code == TAINTED;
        if self.reason_codes().iter().any(is_interrupted) {
            return Outcome::Interrupted;
        }
        Outcome::Failed
    }

    /// Resolves the stack's held creates, as an operator would after a look at the cloud's console.
    /// The job needs the operator role.
    ///
    /// # Errors
    ///
    /// Returns the result of the command that has failed.
    pub fn resolve_creates(&self, cloud: &Cloud) -> Result<(), Finished> {
        let stack = self.root().name.as_str();
        for held in rows(&self.json(&["stack", "resolve", stack])?) {
            let resource = held["resource"].as_str().unwrap_or_default();
            let found = cloud
                .objects()
                .into_iter()
                .find(|object| object.body.stack == stack && resource.ends_with(&object.body.name));
            // The command cannot pass credentials, so it cannot verify an id.
            let answer = match found {
                Some(object) => format!("--tainted={resource}={}", object.id),
                None => format!("--absent={resource}"),
            };
            let finished = self.run(&["stack", "resolve", stack, "--no-verify", &answer]);
            if finished.code != Some(0) {
                return Err(finished);
            }
        }
        Ok(())
    }

    /// Returns the codes of the reasons for which the stack's resources have not settled.
    fn reason_codes(&self) -> Vec<String> {
        let resources = self.json(&["stack", "resources", &self.root().name]);
        let resources = resources.unwrap_or_default();
        let reasons = rows(&resources).flat_map(|resource| rows(&resource["reason_details"]));
        let codes = reasons.filter_map(|reason| reason["code"].as_str());
        codes.map(str::to_owned).collect()
    }
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
