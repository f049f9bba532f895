//! Divides the options of the command among its roots.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use anneal_client::v1::publishing::Mode;
use anneal_client::{StackName, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::repository::RootId;
use anneal_tf_workdir::identity::data_dir;
use anneal_tf_workdir::run::VariableOption;

use super::Candidate;
use super::survey::Survey;
use crate::context::Context;
use crate::options::{ChangeOptions, CredentialOptions, TerraformOptions, parse_key_value};
use crate::repository::{Options, Root};
use crate::roots_file::FILE_NAME;

/// Refuses the options that cannot be right for more than one root. Returns the data directory.
pub(super) fn check(ctx: &Context<'_>, options: &Options) -> Outcome<PathBuf> {
    let mut variables = options.terraform.variables.iter();
    let data_dir = data_dir(ctx.environment);
    let data_dir = PathBuf::from_iter(data_dir.components().filter(|it| *it != Component::CurDir));
    let is_name = |part| matches!(part, Component::Normal(_));
    let problem = if variables.any(|it| matches!(it, VariableOption::File(_))) {
        format!(
            "--var-file cannot be combined with --all\n  each root gets the variable files of its \
             last apply; to change them, set `var-files` in {FILE_NAME}"
        )
    } else if options.change.stack.is_some() || options.terraform.move_identity {
        "--stack cannot be combined with --all\n  to limit the roots, give a directory".to_owned()
    } else if let Some(file) = options.change.state.file() {
        format!(
            "with --all, --import-state reads each root's backend, and takes no file\n  if {} is \
             the directory of the roots, put it before --import-state",
            file.display()
        )
    } else if ctx.environment.setting("TF_WORKSPACE").is_some() {
        "TF_WORKSPACE cannot be combined with --all, which covers every workspace\n  unset it"
            .to_owned()
    } else if data_dir.as_os_str().is_empty() || !data_dir.components().all(is_name) {
        "with --all, TF_DATA_DIR must be a relative path within each root, because roots cannot \
         share that directory\n  unset it"
            .to_owned()
    } else if !options.pass_to.is_empty() && options.terraform.credentials.names.is_empty() {
        "--pass-to needs --pass-env or --pass-file".to_owned()
    } else {
        return Ok(data_dir);
    };
    Err(Failure::Usage(problem))
}

/// Returns the roots with their options.
pub(super) fn distribute(
    survey: &Survey<'_>,
    options: &Options,
    candidates: Vec<Candidate>,
) -> Outcome<Vec<Root>> {
    let mut variables = Variables::new(survey.variables)?;
    let credentials = Credentials::new(survey.ctx, options, &candidates)?;
    let mut roots = Vec::new();
    for root in candidates {
        let files = root.variable_files.iter();
        let files = files.map(|file| VariableOption::File(file.into()));
        roots.push(Root {
            path: survey.paths.absolute(&root.path),
            change: change_options(&options.change, &root),
            terraform: TerraformOptions {
                variables: files.chain(variables.of(survey, &root.path)).collect(),
                credentials: credentials.of(&root),
                ..options.terraform.clone()
            },
            id: RootId {
                directory: survey.paths.shown(&root.path),
                workspace: root.workspace,
                namespace: root.namespace,
                stack: root.stack.as_ref().map(|stack| stack.name.clone()),
            },
            stack: root.stack,
            problem: root.problem,
        });
    }
    variables.check_all_used()?;
    Ok(roots)
}

fn change_options(given: &ChangeOptions, root: &Candidate) -> ChangeOptions {
    let mut options = given.clone();
    if let Some(stack) = &root.stack {
        // The name selects the stack only if the directory has the stack's identity.
        if !root.gains_repository {
            options.stack = Some(stack.name.clone());
        }
        // Beside a flag for new stacks, the opt-out is the answer to a refusal of one of them, and
        // must not end the publishing of every other root.
        let state = &mut options.state;
        if state.import_state.is_some() || state.start_empty {
            state.publish_state.take_if(|mode| *mode == Mode::Off);
        }
        // These say how a stack starts. Dropping them lets the same command continue.
        options.state.import_state = None;
        options.state.accept_changes = false;
    }
    // The flag overrides every check for duplicates, and the user has not named this root. A local
    // state proves nothing, because the root may have moved away from its stack.
    options.state.start_empty &= root.has_empty_backend;
    options
}

/// The arguments of `--var`.
struct Variables<'a> {
    assignments: Vec<(String, &'a VariableOption)>,
    /// The names that no root is known to declare.
    unused: BTreeSet<String>,
}

impl<'a> Variables<'a> {
    fn new(options: &'a [VariableOption]) -> Outcome<Self> {
        let mut assignments = Vec::new();
        for option in options {
            if let VariableOption::Assignment(text) = option {
                // The error quotes nothing, because the argument may be a secret.
                let (name, _) = parse_key_value(text)
                    .map_err(|_| Failure::Usage("--var requires NAME=VALUE".into()))?;
                assignments.push((name, option));
            }
        }
        Ok(Self {
            unused: assignments.iter().map(|(name, _)| name.clone()).collect(),
            assignments,
        })
    }

    /// Returns the assignments to the variables that the root in `path` declares.
    fn of(&mut self, survey: &Survey<'_>, path: &Path) -> Vec<VariableOption> {
        if self.assignments.is_empty() {
            return Vec::new();
        }
        let found = survey.probe(path, |it| (it.declared_variables(), it.has_errors));
        let (declared, has_errors) = found.unwrap_or((BTreeSet::new(), true));
        // A root with errors may declare any name, and its failure is the better report.
        (self.unused).retain(|name| !has_errors && !declared.contains(name));
        let assignments = self.assignments.iter();
        let assignments = assignments.filter(|(name, _)| declared.contains(name));
        assignments.map(|(_, option)| (*option).clone()).collect()
    }

    fn check_all_used(&self) -> Outcome {
        match self.unused.first() {
            Some(name) => Err(Failure::Usage(format!(
                "--var sets the variable {name:?}, which no root declares"
            ))),
            None => Ok(()),
        }
    }
}

/// Decides which roots get the passed credentials. `anneal-roots.toml` has no say in that.
struct Credentials<'a> {
    namespace: &'a str,
    recipients: Vec<StackName>,
    passed: CredentialOptions,
    withheld: CredentialOptions,
}

impl<'a> Credentials<'a> {
    fn new(ctx: &Context<'a>, options: &Options, roots: &[Candidate]) -> Outcome<Self> {
        let recipients = options.pass_to.iter().map(|it| recipient(ctx, it, roots));
        let mut passed = options.terraform.credentials.clone();
        // Each root runs in its own directory.
        for file in &mut passed.names.files {
            if !file.starts_with("~/") {
                *file = ctx.absolute(Path::new(file))?.display().to_string();
            }
        }
        let mut credentials = Self {
            namespace: ctx.namespace,
            recipients: recipients.collect::<Outcome<_>>()?,
            withheld: CredentialOptions {
                names: v1::PassedNames::default(),
                ..passed.clone()
            },
            passed,
        };
        if !roots.iter().all(|root| credentials.reach(root))
            && let Some(collected) = credentials.passed.collect(ctx)?
        {
            credentials.withheld.withheld_files = collected.paths;
        }
        Ok(credentials)
    }

    fn of(&self, root: &Candidate) -> CredentialOptions {
        if self.reach(root) {
            self.passed.clone()
        } else {
            self.withheld.clone()
        }
    }

    fn reach(&self, root: &Candidate) -> bool {
        let is_recipient = |name| self.recipients.contains(&name);
        root.namespace == self.namespace || root.stack_name().is_some_and(is_recipient)
    }
}

fn recipient(ctx: &Context<'_>, text: &str, roots: &[Candidate]) -> Outcome<StackName> {
    let (namespace, name) = text.split_once('/').unwrap_or((ctx.namespace, text));
    let stack = StackName::within(namespace, name);
    let mut stacks = roots.iter().filter_map(Candidate::stack_name);
    if stacks.any(|it| it == stack) {
        return Ok(stack);
    }
    Err(Failure::Usage(format!(
        "--pass-to {text:?} is not the stack of a root\n  write NAMESPACE/NAME, with a namespace \
         that {FILE_NAME} names"
    )))
}
