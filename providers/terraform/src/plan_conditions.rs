//! The conditions under which a `.tf` stack was last planned.
//!
//! OpenTofu plans and applies in one process. Here, an action may run on another member, or much
//! later as a repair or a deletion by name, so each action checks that the conditions still hold.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anneal_provider_core::{CallContext, Failure, Sandbox, Values};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::digest::digest;
use crate::file_access::FileAccess;
use crate::provider_variables::{ProviderVariables, prefix, subject};
use crate::reserved::{self, PLAN_CONDITIONS};

/// What the actions of a stack need to know about its last plan. **This format is persisted.**
///
/// All string values are digests, because the strings of a hidden parameter get masked elsewhere.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct PlanConditions {
    /// Whether a provisioner with a sensitive argument must discard its output.
    pub hides_sensitive_output: bool,
    /// The account of each provider, by the [`prefix`] of its variables.
    accounts: BTreeMap<String, Account>,
    /// The contents of the archives that other plans on the host can overwrite, by path.
    archives: BTreeMap<String, String>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
struct Account {
    /// The variables that name the account or the location, by name.
    selectors: BTreeMap<String, String>,
    /// The selectors and credentials with which a plan last read every object.
    verified: String,
    /// Whether no plan has used other variables than `verified` since.
    is_complete: bool,
}

impl PlanConditions {
    /// Reads the conditions from a provider configuration. A template has none.
    pub(crate) fn of(config: &Json) -> Result<Self, Failure> {
        let decoded = config
            .get(PLAN_CONDITIONS)
            .map(Self::deserialize)
            .transpose();
        decoded.map(Option::unwrap_or_default).map_err(|error| {
            Failure::refused(format!("cannot decode the conditions of the plan: {error}"))
        })
    }

    /// Records the variables with which a plan has run the provider named `provider`. New
    /// credentials alone change nothing unless `records_key` is set.
    pub fn set_account(
        &mut self,
        sandbox: &Sandbox,
        provider: &str,
        records_key: bool,
        has_read_all: bool,
    ) {
        let variables = ProviderVariables::of(sandbox, provider);
        let (selectors, current) = (selectors(&variables), variables.digest());
        let account = self
            .accounts
            .entry(prefix(provider).to_owned())
            .or_default();
        let is_first = account.verified.is_empty();
        if !(is_first || records_key || account.selectors != selectors) {
            return;
        }
        account.selectors = selectors;
        account.is_complete = has_read_all || (account.is_complete && account.verified == current);
        if is_first || has_read_all {
            account.verified = current;
        }
    }

    /// Records the path and the hexadecimal SHA-256 digest of each shared archive.
    pub fn set_archives<'a>(&mut self, archives: impl Iterator<Item = (&'a str, &'a str)>) {
        let digests = archives.map(|(path, sum)| (path.to_owned(), digest([sum.as_bytes()])));
        self.archives = digests.collect();
    }

    /// Returns whether a plan has shown that `variables` reach all of the provider's objects.
    /// Returns `None` if they may reach only some of the objects.
    pub(crate) fn has_verified(
        &self,
        type_name: &str,
        variables: &ProviderVariables,
    ) -> Option<bool> {
        let account = self.accounts.get(prefix(type_name))?;
        let is_same = account.verified == variables.digest();
        (account.is_complete || !is_same).then_some(is_same)
    }

    /// Fails if a variable selects another account or location than during the plan. An argument
    /// in the provider configuration `config` overrides its variable.
    pub(crate) fn check_account(
        &self,
        sandbox: &Sandbox,
        config: &Json,
        type_name: &str,
    ) -> Result<(), Failure> {
        let Some(account) = self.accounts.get(prefix(type_name)) else {
            return Ok(());
        };
        let current = selectors(&ProviderVariables::of(sandbox, type_name));
        let is_overridden = |name: &str| {
            let arguments = [subject(name), name.split_once('_').unwrap_or_default().1];
            arguments.into_iter().any(|argument| {
                let value = config[argument.to_ascii_lowercase()].as_str();
                value.is_some_and(|text| !text.is_empty())
            })
        };
        let mut names = account.selectors.keys().chain(current.keys());
        match names
            .find(|name| account.selectors.get(*name) != current.get(*name) && !is_overridden(name))
        {
            Some(name) => Err(Failure::refused(format!(
                "{name} differs from its value in the stack's last plan, so the provider may reach \
                 another account. Give {name} one value on all members, and apply or destroy the \
                 stack's directory again"
            ))),
            None => Ok(()),
        }
    }

    /// Fails if `properties` name an archive that has been overwritten since the plan.
    pub(crate) fn check_archives(
        &self,
        ctx: &CallContext,
        properties: &Values,
    ) -> Result<(), Failure> {
        let directory = reserved::directory(&ctx.config).unwrap_or(Path::new("/"));
        for (path, planned) in &self.archives {
            if properties.values().any(|value| mentions(value, path)) {
                let files = FileAccess::new(Sandbox::current(), &ctx.host_dir, &[directory]);
                check_archive(&files, &directory.join(path), planned)?;
            }
        }
        Ok(())
    }
}

fn selectors(variables: &ProviderVariables) -> BTreeMap<String, String> {
    let selectors = variables.selectors();
    selectors
        .map(|(name, value)| (name.clone(), digest([value.as_bytes()])))
        .collect()
}

fn mentions(value: &Json, path: &str) -> bool {
    match value {
        Json::String(text) => text.contains(path),
        Json::Array(items) => items.iter().any(|item| mentions(item, path)),
        Json::Object(entries) => entries.values().any(|item| mentions(item, path)),
        _ => false,
    }
}

/// A deleted archive passes, because its reader cannot deploy the wrong contents.
fn check_archive(files: &FileAccess, path: &Path, planned: &str) -> Result<(), Failure> {
    let problem = match files.sha256(path) {
        Ok(found) if digest([found.as_bytes()]) == planned => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(_) => "was overwritten".to_owned(),
        Err(error) => format!("has become unreadable ({error})"),
    };
    Err(Failure::refused(format!(
        "the archive {} {problem} since the plan. All plans on this host share that path, so move \
         `output_path` below `path.module`, and apply again",
        path.display()
    )))
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::SandboxSettings;
    use serde_json::json;

    use super::*;

    fn sandbox(region: &str, key: &str) -> Sandbox {
        let mut settings = SandboxSettings::default();
        settings.namespace = "default".to_owned();
        let secrets = [("ACME_REGION", region), ("ACME_ACCESS_KEY_ID", key)];
        settings.secrets = secrets
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        Sandbox::new(settings)
    }

    #[test]
    fn action_needs_the_selectors_of_the_plan_but_not_its_key() {
        let mut conditions = PlanConditions::default();
        conditions.set_account(&sandbox("eu", "a"), "acme-beta", true, true);
        let may_act = |region: &str, config: Json| {
            conditions
                .check_account(&sandbox(region, "b"), &config, "acme_db")
                .is_ok()
        };
        assert!(may_act("eu", json!({})));
        assert!(!may_act("us", json!({})));
        assert!(may_act("us", json!({"region": "eu"})));
    }

    #[test]
    fn only_a_plan_that_reads_every_object_verifies_a_key() {
        let mut conditions = PlanConditions::default();
        for (key, has_read_all, expected) in [
            ("a", true, [Some(true), Some(false)]),
            ("b", false, [None, Some(false)]),
            ("b", true, [Some(false), Some(true)]),
        ] {
            conditions.set_account(&sandbox("eu", key), "acme", true, has_read_all);
            let verified = ["a", "b"].map(|key| {
                conditions.has_verified(
                    "acme_db",
                    &ProviderVariables::of(&sandbox("eu", key), "acme_db"),
                )
            });
            assert_eq!(verified, expected);
        }
    }

    #[test]
    fn overwritten_archive_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("code.zip");
        let files = FileAccess::new(Sandbox::default(), directory.path(), &[directory.path()]);
        std::fs::write(&path, "reviewed").unwrap();
        let planned = digest([files.sha256(&path).unwrap().as_bytes()]);
        assert!(check_archive(&files, &path, &planned).is_ok());
        std::fs::write(&path, "unmerged").unwrap();
        let failure = check_archive(&files, &path, &planned).unwrap_err();
        assert!(failure.message.contains("was overwritten"), "{failure}");
    }
}
