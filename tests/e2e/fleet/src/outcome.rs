//! Tells the acceptable ends of a job from failures, and repairs interrupted creates.

use serde_json::Value;

use crate::{
    cloud::Cloud,
    job::{Finished, Job},
};

/// The exit code of an apply whose stack has failed.
const STACK_FAILED: i32 = 3;
/// The exit code of an apply whose change another apply has superseded.
const SUPERSEDED: i32 = 5;
/// The command line reports a stale plan without a code, so only this text identifies the error.
const STALE_TEXT: &str = "the plan is stale";
/// The codes of the events that report the loss of a running action.
const LOST: [&str; 2] = ["engine_lost", "call_taken_over"];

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
    /// command used.
    pub fn classify(&self, finished: &Finished, review: Option<&str>) -> Outcome {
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
        if self.is_interrupted(finished) {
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

    /// Returns whether lost creates, which include their provisioners, explain every resource that
    /// has made the command fail. A held create fails every later plan, but a tainted object fails
    /// only the apply that has created the object.
    fn is_interrupted(&self, finished: &Finished) -> bool {
        let resources = self.json(&["stack", "resources", &self.root().name]);
        let resources = resources.unwrap_or_default();
        let has_failed = finished.code == Some(STACK_FAILED);
        let causes = Vec::from_iter(rows(&resources).filter(|resource| {
            resource["phase"] == "on_hold" || (has_failed && resource["phase"] == "failed")
        }));
        let is_lost = |resource: &&Value| {
            resource["name"]
                .as_str()
                .is_some_and(|it| self.has_lost_create(it))
        };
        !causes.is_empty() && causes.iter().all(is_lost)
    }

    /// Returns whether `resource` has lost an action since its last object was deleted, and has not
    /// been created since.
    fn has_lost_create(&self, resource: &str) -> bool {
        let events = self.json(&["stack", "events", &self.root().name, "--resource", resource]);
        let events = events.unwrap_or_default();
        let events = Vec::from_iter(rows(&events));
        let since_deletion = events.rsplit(|it| it["kind"] == "instance_deleted").next();
        let since_deletion = since_deletion.unwrap_or_default();
        let is_lost = |event: &&Value| LOST.iter().any(|code| event["code"] == *code);
        since_deletion.iter().any(is_lost)
            && since_deletion.iter().all(|it| it["kind"] != "created")
    }
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
