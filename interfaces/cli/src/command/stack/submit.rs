//! `anneal stack create|update|patch`: submissions.

use std::path::{Path, PathBuf};

use anneal_client::{More, Text, v1};
use clap::Args;

use super::Named;
use crate::call::Call;
use crate::cli::Inputs;
use crate::cli::{CallLimit, Wait};
use crate::command::change::{Base, Document, Imports, Plan, StackOptions};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::{Change, follow_if_asked};
use crate::output;
use crate::output::problems::{self, Sources};
use crate::refusal::with_sources;
use crate::submission::Gathered;

/// Creates a stack.
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    named: Named,

    #[command(flatten)]
    pub(crate) document: Document,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    plan: Plan,

    #[command(flatten)]
    imports: Imports,

    #[command(flatten)]
    options: StackOptions,
}

impl Create {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let gathered = Gathered::read(&self.document.file, &self.document.inputs)?;
        Request {
            verb: v1::Verb::Create,
            named: self.named,
            gathered,
            wait: self.wait,
            base: None,
            plan: self.plan.plan,
            more: self.imports.into(),
            options: self.options,
        }
        .run(call)
        .await
    }
}

/// Updates a stack.
#[derive(Debug, Args)]
#[command(
    after_help = "Parameters that are not given return to their defaults. With --keep they stay, and so do the template, files and \
parts of the environment that are not given; `stack patch` changes single resources."
)]
pub(crate) struct Update {
    #[command(flatten)]
    named: Named,

    /// The template, `-` for standard input. Files that it includes are looked for relative to it
    #[arg(
        short,
        long,
        value_name = "FILE",
        short_alias = 't',
        alias = "template",
        required_unless_present = "keep"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: Inputs,

    /// Keep what is not given as it is
    #[arg(long)]
    keep: bool,

    /// Return a parameter to its default, with --keep (may be repeated)
    #[arg(long = "clear-parameter", value_name = "KEY", requires = "keep")]
    clear_parameters: Vec<String>,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    base: Base,

    #[command(flatten)]
    plan: Plan,

    #[command(flatten)]
    imports: Imports,

    #[command(flatten)]
    options: StackOptions,
}

impl Update {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let gathered = match &self.file {
            Some(file) => Gathered::read(file, &self.inputs)?,
            None => without_template(Text::new("(no template)", ""), &self.inputs)?,
        };
        Request {
            verb: v1::Verb::Update,
            named: self.named,
            gathered,
            wait: self.wait,
            base: self.base.base_revision,
            plan: self.plan.plan,
            more: More {
                keep_absent: self.keep,
                clear_parameters: self.clear_parameters,
                ..self.imports.into()
            },
            options: self.options,
        }
        .run(call)
        .await
    }
}

/// What goes with a document that is no template of its own.
fn without_template(document: Text, inputs: &Inputs) -> Outcome<Gathered> {
    let nothing = Text::new(document.name.clone(), "{}");
    let gathered = Gathered::around(nothing, Path::new("."), inputs)?.complete()?;
    Ok(Gathered {
        document,
        ..gathered
    })
}

/// Creates a stack around objects that are there.
#[derive(Debug, Args)]
#[command(
    after_help = "The file is what `anneal stack export` or `openstack stack export` has written. Each resource takes over the \
object that it had, and what differs from its declaration is changed; those without one are made. Nothing else may manage the \
objects any more: abandon the stack there first."
)]
pub(crate) struct Adopt {
    #[command(flatten)]
    named: Named,

    /// The exported stack
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    pub(crate) inputs: Inputs,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    options: StackOptions,
}

impl Adopt {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let name = self.file.display().to_string();
        let data = std::fs::read(&self.file)
            .map_err(|error| Failure::refused(format!("{name} can't be read: {error}")))?;
        Request {
            verb: v1::Verb::Create,
            named: self.named,
            gathered: without_template(Text::new(name, data), &self.inputs)?,
            wait: self.wait,
            base: None,
            plan: None,
            more: More {
                is_export: true,
                ..More::default()
            },
            options: self.options,
        }
        .run(call)
        .await
    }
}

/// Patches a stack.
#[derive(Debug, Args)]
#[command(
    after_help = "A patch document has any of `resources` (whole definitions by name), `remove` (names), \
`parameters` and `outputs`. Its cost does not depend on the size of the stack."
)]
pub(crate) struct Patch {
    #[command(flatten)]
    named: Named,

    /// The patch document, `-` for standard input; not needed when only parameters change
    #[arg(
        short,
        long,
        value_name = "FILE",
        required_unless_present = "parameters"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: Inputs,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    base: Base,

    #[command(flatten)]
    plan: Plan,

    #[command(flatten)]
    pub(crate) limit: CallLimit,
}

impl Patch {
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let gathered = match &self.file {
            Some(file) => Gathered::read(file, &self.inputs)?,
            None => {
                let nothing = Text::new("(no patch document)", "{}");
                Gathered::around(nothing, Path::new("."), &self.inputs)?.complete()?
            }
        };
        Request {
            verb: v1::Verb::Patch,
            named: self.named,
            gathered,
            wait: self.wait,
            base: self.base.base_revision,
            plan: self.plan.plan,
            more: More::default(),
            options: StackOptions::default(),
        }
        .run(call)
        .await
    }
}

/// What all three ask for.
struct Request {
    verb: v1::Verb,
    named: Named,
    gathered: Gathered,
    wait: Wait,
    base: Option<u64>,
    plan: Option<String>,
    more: More,
    options: StackOptions,
}

impl Request {
    async fn run(mut self, call: &Call) -> Outcome {
        let sources = self.gathered.sources();
        let stack = call.stack(&self.named.stack);
        let mut submission = self.gathered.submission(self.verb, stack.clone());
        if let tags @ Some(_) = self.options.tags() {
            self.more.tags = tags;
        }
        submission.options = self.options.into();
        submission.base_revision = self.base;
        submission.plan_id = self.plan;
        let session = match self.verb {
            v1::Verb::Create => {
                let purpose = Purpose::of(self.wait.patience());
                call.open_or_make(purpose).await?
            }
            _ => call.open_to_change(&self.wait).await?,
        };
        let outcome = async {
            let reply = session
                .client
                .submit_with(&submission, &self.more)
                .await
                .map_err(|error| with_sources(error, &sources))?;
            warn(&reply.warnings, &sources);
            let change = Change::submitted(&stack, &reply);
            follow_if_asked(call, &session, change, self.wait.patience()).await
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Tells warnings on standard error, with the lines they are on.
pub(crate) fn warn(warnings: &[v1::Problem], sources: &Sources) {
    if !warnings.is_empty() {
        output::note(problems::show(warnings, sources).trim_end());
    }
}
