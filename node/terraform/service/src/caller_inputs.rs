//! Refuses a run that would get other variables or home files than its caller has, unless somebody
//! has chosen so. That also happens to local state, while another command runs its member.
//!
//! The check precedes the plan, because a plan already calls providers and runs programs.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anneal_planner::{ConfigurationRequest, RunRecord, SubmitError};
use anneal_proto::passed::{is_reserved_variable, matches};
use anneal_proto::v1::{self, CallerInput, ClusterCredentials, caller_input::Kind, state_edit};
use anneal_terraform::{FileAccess, path_digest, variable_digest};

/// Fails if the caller has an input that the run would take from this member, or would lack.
pub(crate) fn check(
    request: &ConfigurationRequest<'_>,
    settings: &v1::Configuration,
    host_directory: &Path,
) -> Result<(), SubmitError> {
    let record = (request.stack).and_then(|stack| RunRecord::load(&stack.parameters));
    let record = record.unwrap_or_default();
    let inputs = unanswered(settings, record.answers(request.credentials.is_some()));
    if inputs.is_empty() {
        return Ok(());
    }
    // A run whose credentials are unavailable starts no program, and reports that reason.
    let Ok(given) = request.sandbox.variables() else {
        return Ok(());
    };
    let machine = Machine {
        files: FileAccess::new(request.sandbox.clone(), host_directory, &[]),
        given,
        own_variable: |name| std::env::var_os(name),
    };
    let is_local = !settings.local_directory.is_empty();
    let swapped = Vec::from_iter(inputs.into_iter().filter(|input| {
        if is_local {
            machine.swaps_locally(input)
        } else {
            machine.swaps(input)
        }
    }));
    if swapped.is_empty() {
        Ok(())
    } else if is_local {
        Err(SubmitError::Argument(local_refusal(&swapped)))
    } else {
        Err(SubmitError::Argument(refusal(&swapped)))
    }
}

/// Returns the inputs that the caller has and that this kind of run uses, apart from the `answers`.
/// Nobody has set up the member of local state for others, so an input that the caller lacks counts
/// there too.
fn unanswered<'a>(settings: &'a v1::Configuration, answers: &[String]) -> Vec<&'a CallerInput> {
    let edits = &settings.state_edits;
    let imports = edits.iter().any(|it| it.kind() == state_edit::Kind::Import);
    let only_edits_state = !edits.is_empty() && !imports;
    if settings.cluster_credentials() == ClusterCredentials::Run
        || settings.evaluates_checks
        || only_edits_state
    {
        return Vec::new();
    }
    let runs_provisioners = !(imports || settings.refresh_only || settings.generates_config);
    let is_local = !settings.local_directory.is_empty();
    let inputs = settings.caller_inputs.iter().filter(|input| {
        (!input.digest.is_empty() || (is_local && !input.is_set))
            && (runs_provisioners || !input.is_for_provisioner)
            && !answers.iter().any(|name| name == input.answer_name())
    });
    inputs.collect()
}

/// What a run gets on this member.
struct Machine {
    files: FileAccess,
    /// The variables that are passed, issued, or stored as the namespace's secrets.
    given: BTreeMap<String, String>,
    /// Returns a variable of the member's process.
    own_variable: fn(&str) -> Option<OsString>,
}

impl Machine {
    fn swaps(&self, input: &CallerInput) -> bool {
        if input.kind() == Kind::Variable {
            self.swaps_variable(input)
        } else {
            self.swaps_path(input)
        }
    }

    /// With local state, the run has the caller's files, and only its variables can differ.
    fn swaps_locally(&self, input: &CallerInput) -> bool {
        if input.kind() != Kind::Variable
            || self.given.contains_key(&input.name)
            || !self.files.sandbox().inherits_environment()
        {
            return false;
        }
        match (self.own_variable)(&input.name).filter(|value| !value.is_empty()) {
            Some(value) => variable_digest(&input.name, &value)[..] != input.digest[..],
            None => !input.digest.is_empty(),
        }
    }

    fn swaps_variable(&self, input: &CallerInput) -> bool {
        if self.given.contains_key(&input.name) {
            return false;
        }
        let own = if self.files.sandbox().inherits_environment() {
            (self.own_variable)(&input.name)
        } else {
            None
        };
        match own.filter(|value| !value.is_empty()) {
            Some(value) => variable_digest(&input.name, &value)[..] != input.digest[..],
            None => !self.has_configured_credentials(input),
        }
    }

    fn swaps_path(&self, input: &CallerInput) -> bool {
        let sandbox = self.files.sandbox();
        let is_default = input.kind() == Kind::DefaultPath;
        // A run with its own credentials has a private home, and has chosen how its providers log in.
        if self.has_configured_credentials(input)
            || (is_default && sandbox.run_credentials().is_some())
        {
            return false;
        }
        let path = match input.name.strip_prefix("~/") {
            Some(inner) => self.files.home().map(|home| home.join(inner)),
            None => Some(PathBuf::from(&input.name)),
        };
        let Some(path) = path else {
            return true;
        };
        // Only an administrator puts a provider's file into the home of the namespace's user.
        let is_given = self.files.is_passed(&path) || (is_default && sandbox.has_user());
        if is_given && self.files.metadata(&path).is_ok() {
            return false;
        }
        match path_digest(&self.files, &path) {
            Ok(digest) => digest[..] != input.digest[..],
            // The reader of a required path fails, and can tell why the path is unreadable.
            Err(_) => input.kind() != Kind::RequiredPath,
        }
    }

    /// Returns whether `input` is a setting of a provider for which the namespace has credentials.
    fn has_configured_credentials(&self, input: &CallerInput) -> bool {
        let sandbox = self.files.sandbox();
        let pattern = &input.provider_pattern;
        let is_issued = (sandbox.run_credentials()).is_some_and(|run| run.issued.is_some());
        // A region alone leaves the choice of the account to the member.
        let is_credential = |name: &String| matches(pattern, name) && !name.contains("REGION");
        !pattern.is_empty() && (is_issued || sandbox.secrets().keys().any(is_credential))
    }
}

fn local_refusal(inputs: &[&CallerInput]) -> String {
    let names = BTreeSet::from_iter(inputs.iter().map(|it| it.name.as_str()));
    format!(
        "the configuration uses {}, but the local state is open in another command, such as \
         `anneal ui`, whose environment differs from yours; nothing was changed\n  stop that \
         command, or start it again from this shell",
        Vec::from_iter(names).join(", ")
    )
}

fn refusal(inputs: &[&CallerInput]) -> String {
    let mut patterns = BTreeSet::new();
    let mut paths = BTreeSet::new();
    let mut reserved = BTreeSet::new();
    for input in inputs {
        let name = input.name.as_str();
        if input.kind() != Kind::Variable {
            paths.insert(name);
        } else if is_reserved_variable(name) {
            reserved.insert(name);
        } else if matches(&input.provider_pattern, name) {
            // A key is useless without its secret.
            patterns.insert(input.provider_pattern.as_str());
        } else {
            patterns.insert(name);
        }
    }
    let names = BTreeSet::from_iter(inputs.iter().map(|it| it.name.as_str()));
    let mut lines = vec![format!(
        "the configuration uses your {}, but this run would get the cluster's value or none; \
         nothing was changed",
        Vec::from_iter(names).join(", ")
    )];
    let mut flags = Vec::new();
    for (flag, names) in [("--pass-env", patterns), ("--pass-file", paths)] {
        if !names.is_empty() {
            let names = Vec::from_iter(names).join(",").replace('\'', r"'\''");
            flags.push(format!("{flag} '{names}'"));
        }
    }
    if !flags.is_empty() {
        lines.push(format!("to pass yours, add {}", flags.join(" ")));
    }
    for name in reserved {
        lines.push(format!(
            "no run can pass {name}: set it in the provisioner's `environment`"
        ));
    }
    lines.push(
        "to use the cluster's, add --cluster-credentials; an apply remembers that choice"
            .to_owned(),
    );
    lines.join("\n  ")
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use anneal_provider_core::sandbox::{IssuedCredentials, Run, RunCredentials};
    use anneal_provider_core::{Sandbox, SandboxSettings};

    use super::*;

    fn variable(name: &str, value: &str) -> CallerInput {
        let pattern = if name.starts_with("AWS_") {
            "AWS_*"
        } else {
            ""
        };
        CallerInput {
            name: name.to_owned(),
            kind: Kind::Variable.into(),
            provider_pattern: pattern.to_owned(),
            digest: variable_digest(name, value.as_ref()).to_vec().into(),
            ..CallerInput::default()
        }
    }

    /// Returns an input whose value on the client is the file `content`.
    fn path(name: &str, kind: Kind, content: &Path) -> CallerInput {
        let digest = path_digest(&FileAccess::default(), content).unwrap();
        CallerInput {
            name: name.to_owned(),
            kind: kind.into(),
            digest: digest.to_vec().into(),
            ..CallerInput::default()
        }
    }

    /// Returns a member whose only variable is `AWS_REGION=north`.
    fn machine(sandbox: Sandbox) -> Machine {
        Machine {
            given: sandbox.variables().unwrap(),
            files: FileAccess::new(sandbox, Path::new("/host"), &[]),
            own_variable: |name| (name == "AWS_REGION").then(|| "north".into()),
        }
    }

    fn with_secret(name: &str) -> Machine {
        let mut settings = SandboxSettings::default();
        settings.secrets.insert(name.to_owned(), "stored".into());
        machine(Sandbox::new(settings))
    }

    fn with_credentials(home: &Path, is_issued: bool) -> Machine {
        let credentials = RunCredentials {
            id: "run".into(),
            variables: BTreeMap::from([("AWS_ACCESS_KEY_ID".into(), "passed".into())]),
            masked: Vec::new(),
            is_passed: Box::new(|_| false),
            home: home.to_owned(),
            shown_home: "/host/runs/home-app".into(),
            origins: BTreeMap::new(),
            issued: is_issued.then(|| IssuedCredentials {
                is_for_changes: false,
                settings: String::new(),
                renewal: String::new(),
                newest_variables: Box::new(BTreeMap::new),
            }),
            guard: Box::new(()),
        };
        machine(Sandbox::default().with_run(Run {
            credentials: Some(Ok(Arc::new(credentials))),
            ..Run::default()
        }))
    }

    #[test]
    fn variable_is_swapped_unless_the_run_gets_the_same_value() {
        let plain = machine(Sandbox::default());
        assert!(!plain.swaps(&variable("AWS_REGION", "north")));
        assert!(plain.swaps(&variable("AWS_REGION", "south")));
        assert!(plain.swaps(&variable("RELEASE", "old")));

        let passing = with_credentials(Path::new("/home"), false);
        assert!(!passing.swaps(&variable("AWS_ACCESS_KEY_ID", "passed")));
        assert!(passing.swaps(&variable("AWS_REGION", "north")));
    }

    #[test]
    fn member_of_local_state_must_have_exactly_the_variables_of_its_caller() {
        let unset = |name: &str| CallerInput {
            name: name.to_owned(),
            kind: Kind::Variable.into(),
            ..CallerInput::default()
        };
        let plain = machine(Sandbox::default());
        for (input, expected) in [
            (variable("AWS_REGION", "north"), false),
            (variable("AWS_REGION", "south"), true),
            (variable("RELEASE", "old"), true),
            (unset("AWS_REGION"), true),
            (unset("RELEASE"), false),
        ] {
            assert_eq!(plain.swaps_locally(&input), expected, "{input:?}");
        }

        let mut settings = v1::Configuration {
            caller_inputs: vec![unset("AWS_REGION")],
            ..Default::default()
        };
        assert!(unanswered(&settings, &[]).is_empty());
        settings.local_directory = "/app".to_owned();
        assert_eq!(unanswered(&settings, &[]).len(), 1);
    }

    #[test]
    fn credentials_of_the_namespace_are_no_conflict() {
        let profile = variable("AWS_PROFILE", "mine");
        let release = variable("RELEASE", "old");
        let stored = with_secret("AWS_ACCESS_KEY_ID");
        let issued = with_credentials(Path::new("/home"), true);
        assert!(!stored.swaps(&profile) && !issued.swaps(&profile));
        assert!(!with_secret("RELEASE").swaps(&release));

        assert!(stored.swaps(&release) && issued.swaps(&release));
        assert!(stored.swaps(&variable("AWS_REGION", "south")));
        assert!(with_secret("DNS_TOKEN").swaps(&profile));
        assert!(with_secret("AWS_REGION").swaps(&profile));
    }

    #[test]
    fn file_is_swapped_unless_it_is_equal_or_passed_or_its_reader_fails() {
        let top = tempfile::tempdir().unwrap();
        let [mine, other, absent] = ["mine", "other", "absent"].map(|it| top.path().join(it));
        fs::write(&mine, "mine").unwrap();
        fs::write(&other, "other").unwrap();
        let plain = machine(Sandbox::default());
        let swaps = |name: &Path, kind| plain.swaps(&path(name.to_str().unwrap(), kind, &mine));
        assert!(!swaps(&mine, Kind::Path));
        assert!(swaps(&other, Kind::RequiredPath));
        assert!(swaps(&absent, Kind::Path) && swaps(&absent, Kind::DefaultPath));
        assert!(!swaps(&absent, Kind::RequiredPath));

        let passing = with_credentials(top.path(), false);
        assert!(!passing.swaps(&path("~/mine", Kind::Path, &mine)));
        assert!(!passing.swaps(&path("~/absent", Kind::DefaultPath, &mine)));
        assert!(passing.swaps(&path("~/absent", Kind::Path, &mine)));
    }

    #[test]
    fn run_is_asked_only_about_what_it_uses_and_nobody_has_answered() {
        let release = CallerInput {
            is_for_provisioner: true,
            ..variable("RELEASE", "old")
        };
        let mut settings = v1::Configuration {
            caller_inputs: vec![variable("AWS_PROFILE", "mine"), release],
            ..Default::default()
        };
        assert_eq!(unanswered(&settings, &[]).len(), 2);
        assert_eq!(unanswered(&settings, &["AWS_*".into()])[0].name, "RELEASE");
        for (kind, expected) in [(state_edit::Kind::Import, 1), (state_edit::Kind::Taint, 0)] {
            let mut edit = settings.clone();
            edit.state_edits.push(v1::StateEdit {
                kind: kind.into(),
                ..Default::default()
            });
            assert_eq!(unanswered(&edit, &[]).len(), expected);
        }
        settings.forget_caller_values();
        assert!(unanswered(&settings, &[]).is_empty());
    }

    #[test]
    fn refusal_names_a_flag_for_each_input_that_can_be_passed() {
        let inputs = ["AWS_PROFILE", "AWS_REGION", "ENV", "RELEASE"].map(|it| variable(it, "a"));
        let text = refusal(&inputs.each_ref());
        assert!(text.contains("add --pass-env 'AWS_*,RELEASE'\n"), "{text}");
        assert!(text.contains("no run can pass ENV"), "{text}");
    }
}
