//! `anneal validate`: compiles a template against the built-in resource types and runs provider
//! validation. Also validates Terraform configurations. Needs no cluster and changes no resources.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_client::v1;
use anneal_node::machine::MemoryMonitor;
use anneal_node::submit::{Compiler, Pool, ReceivedSubmission, SubmitError, SubmittedFile};
use anneal_template::{Hot, Limits};
use anneal_tfconfig::run::{Task, is_configuration};
use clap::Args;
use tokio::runtime::Handle;

use super::configuration::{self, PipelineFlags, Variables};
use super::target::{Target, default_stack_name, wrong_path};
use crate::cli::OutputFormat;
use crate::cli::TemplateInputs;
use crate::context::CliContext;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::output::problems::{show, summarize_with_source, unlisted};
use crate::output::{Out, json, text};
use crate::providers;
use crate::submission::TemplateBundle;

/// Arguments of `anneal validate`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exits with code 1 if the template or configuration has errors. Warnings do not affect the exit code. For a directory, -o json prints Terraform's format."
)]
pub(crate) struct Validate {
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template",
        hide = true
    )]
    file: Option<PathBuf>,

    /// Template file, `-` for standard input, or directory of .tf files [default: anneal.yaml, or
    /// else the .tf files in this directory]
    #[arg(value_name = "FILE|DIR", conflicts_with = "file")]
    path: Option<PathBuf>,

    #[arg(long, hide = true)]
    pub(super) json: bool,

    // This flag has no effect, because Anneal reads no Terraform test files.
    #[arg(long, hide = true)]
    no_tests: bool,

    #[command(flatten)]
    pipeline: PipelineFlags,

    #[command(flatten)]
    variables: Variables,

    #[command(flatten)]
    inputs: TemplateInputs,
}

impl Validate {
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        let given = self.file.as_ref().or(self.path.as_ref()).cloned();
        let path = match (given, Target::default_in(Path::new("."))) {
            (Some(path), _)
            | (None, Target::Directory(path) | Target::Template { file: path, .. }) => path,
            (None, _) => {
                let problem = "no template or directory specified; pass its path, such as `.`";
                return Err(Failure::Usage(problem.into()));
            }
        };
        if is_configuration(&path) {
            if !self.inputs.environments.is_empty() {
                return Err(Failure::Usage(configuration::ENVIRONMENT_ERROR.into()));
            }
            let task = Task::Validate {
                json: ctx.format() == OutputFormat::Json,
            };
            let limits = self.inputs.limits;
            return configuration::execute(ctx, &path, self.variables, limits, task);
        }
        if let Some(problem) = wrong_path(&path) {
            return Err(Failure::new(problem));
        }
        self.variables.reject_for_template()?;
        self.validate_template(ctx, path)
    }

    fn validate_template(self, ctx: &CliContext, file: PathBuf) -> Outcome {
        let found = TemplateBundle::load(&file, &self.inputs)?;
        let bundle = &found.bundle;
        let mut problems = found.problems;
        let stack = default_stack_name(&file).unwrap_or_else(|_| "stack".into());
        let limits = self.inputs.limits.limits();
        let checked = if found.has_invalid_encoding {
            ValidationResult::default()
        } else {
            check(bundle, &stack, ctx.namespace(), &limits, &mut problems)
        };
        let failed = problems.iter().any(|problem| problem.severity != "warning");
        let mut out = Out::new();
        match ctx.format() {
            OutputFormat::Json => {
                let problems = problems.into_iter().chain(unlisted(checked.unlisted));
                let problems: Vec<_> = problems.map(json::Problem::from).collect();
                out.json(&problems)?;
            }
            OutputFormat::Table => {
                out.text(&show(&problems, &bundle.sources()))?;
                let name = &bundle.document.name;
                match checked {
                    ValidationResult {
                        resources: Some(resources),
                        ..
                    } if !failed => {
                        let count = text::pluralize(resources as u64, "resource");
                        out.line(&format!("{name}: valid, {count}"))?;
                    }
                    ValidationResult { unlisted, .. } => {
                        out.line(&summarize_with_source(&problems, unlisted))?
                    }
                }
            }
        }
        out.finish()?;
        if failed {
            return Err(Failure::Silent(FAILURE));
        }
        Ok(())
    }
}

/// Result of compiling a template.
#[derive(Default)]
struct ValidationResult {
    /// Number of resources, or `None` if compilation failed.
    resources: Option<usize>,
    /// Number of problems omitted because the reporting limit was reached.
    unlisted: usize,
}

/// Compiles the template and runs provider validation, adding all findings to `problems`.
fn check(
    bundle: &TemplateBundle,
    stack: &str,
    namespace: &str,
    limits: &Limits,
    problems: &mut Vec<v1::Problem>,
) -> ValidationResult {
    let mut compiler = Compiler::new(Arc::new(Hot), Arc::new(providers::registry().into()));
    compiler.limits = Arc::new(limits.clone());
    let received = received(bundle, stack, namespace);
    // The providers' validation code blocks the thread, so use `block_in_place`.
    let validated = tokio::task::block_in_place(|| {
        let mut validated = compiler.validate(&received)?;
        let provider_checks = std::mem::take(&mut validated.constraint_checks);
        let results = Handle::current().block_on(provider_checks.run());
        let provider_warnings = results.into_warnings(&Hot, &received.document.data, limits)?;
        validated.warnings.extend(provider_warnings);
        Ok(validated)
    });
    match validated {
        Ok(validated) => {
            merge_problems(problems, validated.warnings);
            ValidationResult {
                resources: Some(validated.resources),
                unlisted: 0,
            }
        }
        Err(SubmitError::Invalid(invalid)) => {
            let unlisted = invalid.total.saturating_sub(invalid.problems.len());
            merge_problems(problems, invalid.problems);
            ValidationResult {
                resources: None,
                unlisted,
            }
        }
        Err(rejection) => {
            let problem = v1::Problem {
                severity: "error".into(),
                source: bundle.document.name.clone(),
                message: rejection.to_string(),
                code: anneal_template::ProblemCode::InvalidDocument.to_string(),
                ..v1::Problem::default()
            };
            merge_problems(problems, vec![problem]);
            ValidationResult::default()
        }
    }
}

/// Converts `bundle` to the server-side form of a submission, so that the template can be validated
/// locally as a member would validate it.
fn received(bundle: &TemplateBundle, stack: &str, namespace: &str) -> ReceivedSubmission {
    let text = |text: &anneal_client::Text| SubmittedFile {
        name: text.name.clone(),
        data: text.data.clone(),
    };
    let parameters = bundle.parameters.iter();
    ReceivedSubmission {
        header: v1::SubmitHeader {
            namespace: namespace.into(),
            name: stack.into(),
            parameters: parameters
                .map(|(name, value)| v1::Parameter {
                    name: name.clone(),
                    value: value.clone(),
                })
                .collect(),
            ..v1::SubmitHeader::default()
        },
        document: text(&bundle.document),
        environments: bundle.environments.iter().map(text).collect(),
        files: bundle
            .files
            .iter()
            .map(|file| (file.name.clone(), file.data.as_ref().into()))
            .collect(),
        memory: Pool::of(MemoryMonitor::local(None)).claim(),
        is_export: false,
        exported: Default::default(),
    }
}

/// Merges `found` into `problems`, sorted by position and without duplicates. A problem can be
/// found twice, because the template is parsed once to find its includes and again to compile it.
fn merge_problems(problems: &mut Vec<v1::Problem>, found: Vec<v1::Problem>) {
    for problem in found {
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    problems.sort_by(|a, b| (&a.source, a.line, a.column).cmp(&(&b.source, b.line, b.column)));
}
