//! The record of a run, and the tokens that its work gets.
//!
//! A *run* is a plan, or the apply of a plan.

use anneal_definition::provider::RUN_KEY;
use anneal_definition::{ParameterValues, source_stack::hidden};
use anneal_issuer::rules::{CorruptRules, RemovedRule, RuleKey};
use anneal_proto::v1::PassedNames;
use serde_json::{Value, json};

/// Takes the place of a caller in the tokens of the work that the cluster starts by itself.
pub const CLUSTER: &str = "cluster";

/// The run that made a revision. **This format is persisted.**
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunRecord {
    /// Empty unless the run has passed credentials.
    pub id: String,
    pub passed: PassedNames,
    pub commit: String,
    pub branch: String,
    /// The authenticated caller. Empty unless the run was planned with issued tokens.
    pub requested_by: String,
    /// The credential rules of the run's plan. If the run has passed credentials, these are the
    /// rules of its drift checks.
    pub rules: Vec<RuleKey>,
    /// The variables and home paths that callers need not pass, because a user has chosen the
    /// cluster's values. Sorted.
    pub cluster_inputs: Vec<String>,
}

/// **This format is persisted.**
fn encode_rules(rules: &[RuleKey]) -> Value {
    (rules.iter().map(|key| json!([key.name, key.stacks]))).collect()
}

fn decode_rules(stored: &Value) -> Vec<RuleKey> {
    let pairs: Vec<(String, String)> = serde_json::from_value(stored.clone()).unwrap_or_default();
    let key = |(name, stacks)| RuleKey { name, stacks };
    pairs.into_iter().map(key).collect()
}

/// How far the run of a stack's current revision has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPhase {
    Working,
    /// No action runs, but the state is yet to be written to a backend.
    Publishing,
    /// No action runs, because the stack is paused or has failed.
    Stopped,
    Finished,
}

impl RunRecord {
    /// Returns `None` if the stack has no record. An unreadable record names a pattern that no run
    /// passes, so that the stack does not fall back to the cluster's credentials.
    pub fn load(values: &ParameterValues) -> Option<Self> {
        let text = values.get(RUN_KEY)?.value.as_str().unwrap_or_default();
        Some(Self::decode(
            &serde_json::from_str(text).unwrap_or_default(),
        ))
    }

    /// Returns the caller's credentials for a deletion by name that passes credentials. Such a
    /// deletion has no parameters to hold its record. **This format is persisted.**
    pub fn encode_deletion(id: &str, passed: &PassedNames) -> String {
        json!({ "run": { "files": passed.files, "id": id, "patterns": passed.patterns } })
            .to_string()
    }

    /// Returns `None` if `text` holds another kind of credentials.
    pub fn decode_deletion(text: &str) -> Option<Self> {
        let stored: Value = serde_json::from_str(text).ok()?;
        stored.get("run").map(Self::decode)
    }

    fn decode(stored: &Value) -> Self {
        let text = |name: &str| stored[name].as_str().unwrap_or_default().to_owned();
        let list = |name: &str| serde_json::from_value(stored[name].clone());
        Self {
            id: text("id"),
            passed: PassedNames {
                patterns: list("patterns").unwrap_or_else(|_| vec!["*".to_owned()]),
                files: list("files").unwrap_or_default(),
            },
            commit: text("commit"),
            branch: text("branch"),
            requested_by: text("requested_by"),
            rules: decode_rules(&stored["rules"]),
            cluster_inputs: list("cluster_inputs").unwrap_or_default(),
        }
    }

    /// Returns the `cluster_inputs` that hold for a later run. A run that passes credentials gets
    /// none of a member's variables and files, so a change in that respect needs a new choice.
    pub fn answers(&self, passes_credentials: bool) -> &[String] {
        if passes_credentials == self.passed.is_empty() {
            return &[];
        }
        &self.cluster_inputs
    }

    /// Returns whether the run had other credentials than those which its namespace shares.
    pub fn has_own_credentials(&self) -> bool {
        !self.passed.is_empty() || !self.requested_by.is_empty()
    }

    /// The value is a single string, because every string in a hidden parameter counts as a secret.
    pub fn store(&self, values: &mut ParameterValues) {
        if *self == Self::default() {
            values.remove(RUN_KEY);
            return;
        }
        let mut stored = json!({
            "branch": self.branch,
            "commit": self.commit,
            "files": self.passed.files,
            "id": self.id,
            "patterns": self.passed.patterns,
        });
        if !self.requested_by.is_empty() {
            stored["requested_by"] = self.requested_by.as_str().into();
        }
        if !self.rules.is_empty() {
            stored["rules"] = encode_rules(&self.rules);
        }
        if !self.cluster_inputs.is_empty() {
            stored["cluster_inputs"] = json!(self.cluster_inputs);
        }
        values.insert(RUN_KEY.to_owned(), hidden(stored.to_string().into()));
    }
}

/// Why it is unknown which credentials some work may use.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    #[error(transparent)]
    Corrupt(#[from] CorruptRules),
    #[error(transparent)]
    Removed(#[from] RemovedRule),
}

/// The tokens that some work gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenChoice {
    /// Empty if the work gets no tokens.
    pub rules: Vec<RuleKey>,
    pub requested_by: String,
}

impl TokenChoice {
    /// Returns the caller's credentials for a deletion by name, which has no run of its own to
    /// record the choice. **This format is persisted.**
    pub fn encode(&self) -> String {
        let rules = encode_rules(&self.rules);
        json!({ "requested_by": self.requested_by, "rules": rules }).to_string()
    }

    pub fn decode(text: &str) -> Option<Self> {
        let stored: Value = serde_json::from_str(text).ok()?;
        Some(Self {
            rules: decode_rules(&stored["rules"]),
            requested_by: stored["requested_by"].as_str()?.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choice_of_the_cluster_is_stored_and_ends_when_a_run_passes_credentials() {
        let record = RunRecord {
            cluster_inputs: vec!["RELEASE".to_owned()],
            ..RunRecord::default()
        };
        let mut values = ParameterValues::new();
        record.store(&mut values);
        let loaded = RunRecord::load(&values).unwrap();
        assert_eq!(loaded.answers(false), ["RELEASE"]);
        assert!(loaded.answers(true).is_empty());
    }

    #[test]
    fn run_of_a_deletion_keeps_its_format_and_is_no_token_choice() {
        let passed = PassedNames {
            patterns: vec!["AWS_*".to_owned()],
            files: vec!["~/.aws".to_owned()],
        };
        let text = RunRecord::encode_deletion("1f", &passed);
        assert_eq!(
            text,
            r#"{"run":{"files":["~/.aws"],"id":"1f","patterns":["AWS_*"]}}"#
        );
        let record = RunRecord::decode_deletion(&text).unwrap();
        assert_eq!((&*record.id, record.passed), ("1f", passed));
        assert_eq!(TokenChoice::decode(&text), None);
        let choice = TokenChoice {
            rules: Vec::new(),
            requested_by: CLUSTER.to_owned(),
        };
        assert_eq!(RunRecord::decode_deletion(&choice.encode()), None);
    }
}
