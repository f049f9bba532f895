//! `anneal validate`: compiles a template against the built-in resource types, and asks their providers. Needs no cluster,
//! changes nothing.

use std::path::PathBuf;
use std::sync::Arc;

use anneal_client::v1;
use anneal_node::machine::Machine;
use anneal_node::submit::{Compiler, Pool, Received, Refused, Text};
use anneal_template::{Hot, Limits};
use clap::Args;
use tokio::runtime::Handle;

use super::up::name_of;
use crate::call::Call;
use crate::cli::Form;
use crate::cli::Inputs;
use crate::exit::{Failure, Outcome, REFUSED};
use crate::output::problems::{show, sum_by_text, unlisted};
use crate::output::{Out, json, text};
use crate::providers;
use crate::submission::Gathered;

/// Checks a template.
#[derive(Debug, Args)]
#[command(after_help = "Exit code 1 when there is an error; warnings alone are no error.")]
pub(crate) struct Validate {
    /// The template, `-` for standard input. Files that it includes are looked for relative to it
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template"
    )]
    file: Option<PathBuf>,

    /// The same without -f
    #[arg(
        value_name = "FILE",
        conflicts_with = "file",
        required_unless_present = "file"
    )]
    path: Option<PathBuf>,

    #[command(flatten)]
    inputs: Inputs,
}

impl Validate {
    /// Does it.
    pub(crate) fn run(self, call: &Call) -> Outcome {
        let file = self
            .file
            .or(self.path)
            .ok_or_else(|| Failure::Usage("no template: name one with -f FILE".into()))?;
        let found = Gathered::look(&file, &self.inputs)?;
        let gathered = &found.gathered;
        let mut problems = found.problems;
        let stack = name_of(&file).unwrap_or_else(|_| "stack".into());
        let limits = self.inputs.limits.limits();
        let checked = match found.is_no_text {
            true => Checked::default(),
            false => check(gathered, &stack, call.namespace(), &limits, &mut problems),
        };
        let failed = problems.iter().any(|problem| problem.severity != "warning");
        let mut out = Out::new();
        match call.form() {
            Form::Json => {
                let problems = problems.into_iter().chain(unlisted(checked.unlisted));
                let problems: Vec<_> = problems.map(json::Problem::from).collect();
                out.json(&problems)?;
            }
            Form::Table => {
                out.text(&show(&problems, &gathered.sources()))?;
                let name = &gathered.document.name;
                match checked {
                    Checked {
                        resources: Some(resources),
                        ..
                    } if !failed => {
                        let count = text::number(resources as u64, "resource");
                        out.line(&format!("{name}: valid, {count}"))?;
                    }
                    Checked { unlisted, .. } => out.line(&sum_by_text(&problems, unlisted))?,
                }
            }
        }
        out.done()?;
        if failed {
            return Err(Failure::Silent(REFUSED));
        }
        Ok(())
    }
}

/// What came of compiling.
#[derive(Default)]
struct Checked {
    /// How many resources there are, if nothing is wrong.
    resources: Option<usize>,
    /// Problems that there are beside those that are told.
    unlisted: usize,
}

/// Compiles, and asks the providers.
fn check(
    gathered: &Gathered,
    stack: &str,
    namespace: &str,
    limits: &Limits,
    problems: &mut Vec<v1::Problem>,
) -> Checked {
    let mut compiler = Compiler::new(Arc::new(Hot), Arc::new(providers::registry()));
    compiler.limits = Arc::new(limits.clone());
    let received = received(gathered, stack, namespace);
    // Providers are asked as on a member, where this is not done on an async thread either.
    let validated = tokio::task::block_in_place(|| {
        let mut validated = compiler.validate(&received)?;
        let questions = std::mem::take(&mut validated.questions);
        let answers = Handle::current().block_on(questions.answers());
        let told = answers.told(&Hot, &received.document.data, limits)?;
        validated.warnings.extend(told);
        Ok(validated)
    });
    match validated {
        Ok(validated) => {
            add(problems, validated.warnings);
            Checked {
                resources: Some(validated.resources),
                unlisted: 0,
            }
        }
        Err(Refused::Invalid(invalid)) => {
            let unlisted = invalid.total.saturating_sub(invalid.problems.len());
            add(problems, invalid.problems);
            Checked {
                resources: None,
                unlisted,
            }
        }
        Err(refused) => {
            let problem = v1::Problem {
                severity: "error".into(),
                source: gathered.document.name.clone(),
                message: refused.to_string(),
                code: anneal_template::ProblemCode::InvalidDocument.to_string(),
                ..v1::Problem::default()
            };
            add(problems, vec![problem]);
            Checked::default()
        }
    }
}

/// The submission that this would be.
fn received(gathered: &Gathered, stack: &str, namespace: &str) -> Received {
    let text = |text: &anneal_client::Text| Text {
        name: text.name.clone(),
        data: text.data.clone(),
    };
    let parameters = gathered.parameters.iter();
    Received {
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
        document: text(&gathered.document),
        environments: gathered.environments.iter().map(text).collect(),
        files: gathered
            .files
            .iter()
            .map(|file| (file.name.clone(), file.data.as_ref().into()))
            .collect(),
        memory: Pool::of(Machine::here(None)).claim(),
        is_export: false,
        left: Default::default(),
    }
}

/// Each problem once, in the order of the text: syntax is looked at twice, once for the files that it includes.
fn add(problems: &mut Vec<v1::Problem>, found: Vec<v1::Problem>) {
    for problem in found {
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    problems.sort_by(|a, b| (&a.source, a.line, a.column).cmp(&(&b.source, b.line, b.column)));
}
