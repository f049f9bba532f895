//! What an operation tells its user and asks of them, as values.

use std::convert::Infallible;
use std::io::Read;

use anneal_client::{ConfigurationPlan, StackName, v1};
use anneal_report::exit::Outcome;
use anneal_report::repository::RepositoryReport;
use anneal_report::summary::{ChangeSummary, Totals};
use anneal_report::unresolved::Unresolved;
use anneal_tf_workdir::run;
use async_trait::async_trait;
use tokio::sync::watch;

use crate::computed::ComputedPlan;
use crate::session::Session;

/// The user of an operation. The operation decides what to show and whether to ask, and the terminal
/// decides how.
#[async_trait]
pub trait Terminal: Sync {
    /// Shows a remark beside the result. A remark that cannot be shown is dropped.
    fn notify(&self, notice: Notice<'_>);

    /// Shows a part of the result. A failure ends the operation, so that nobody approves an unseen plan.
    fn report(&self, report: Report<'_>) -> Outcome;

    /// Returns whether a person can see and answer a question. A command whose prompt is optional
    /// must not block a script.
    fn is_attended(&self) -> bool;

    /// Succeeds only if the user approves `question`.
    async fn approve(&self, session: &dyn Session, question: &str) -> Outcome;

    /// Returns the line that the user types after `prompt`.
    async fn read_line(&self, session: &dyn Session, prompt: &str) -> Outcome<String>;

    /// Returns the contents of the file `-`.
    fn input(&self) -> Box<dyn Read>;

    /// Shows the latest `progress` of a slow request until the result is dropped. Returns `None` if
    /// the user wants no status.
    fn status(&self, progress: watch::Receiver<v1::PlanProgress>) -> Option<Box<dyn StatusLine>>;

    /// Says at intervals that the command is still waiting for `description`. Never completes.
    async fn note_wait(&self, description: &str) -> Infallible;

    /// Starts to show the progress of a committed change.
    fn progress(&self, view: ProgressView<'_>) -> Box<dyn Progress>;
}

/// A remark, which a command writes to standard error.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// Complete text, with any label such as `note:`.
    Note(&'a str),
    Warning(&'a str),
    /// What loading a directory of `.tf` files has found.
    Loaded(&'a [run::Notice]),
    /// The errors of a configuration, or the warnings that explain a refusal.
    Problems(&'a [v1::Problem]),
    /// The warnings of the plan that was just shown.
    PlanWarnings(&'a [v1::Problem]),
    /// An object that differs from its template.
    Drift(&'a v1::Drift),
    /// The create that the next question is about. `destroys` is set if the command deletes the stack.
    Hold {
        held: &'a Unresolved,
        destroys: bool,
    },
    /// Why the question about a hold is asked again.
    InvalidAnswer(&'a str),
}

/// A part of an operation's result.
#[derive(Clone, Copy, Debug)]
pub enum Report<'a> {
    /// The messages of `tofu plan -json` for a plan, as a JSON array.
    Messages(&'a [u8]),
    /// The plan that the command is about to apply. `is_approved` is set if no question follows.
    TemplatePlan {
        plan: &'a ComputedPlan,
        is_approved: bool,
    },
    /// Like [`Self::TemplatePlan`]. `text` is the form of the plan that the user has asked for.
    ConfigurationPlan {
        stack: &'a StackName,
        plan: &'a ConfigurationPlan,
        text: &'a [u8],
        has_color: bool,
        is_approved: bool,
    },
    /// Like [`Self::TemplatePlan`], for all roots of a repository.
    Repository {
        report: &'a RepositoryReport,
        is_approved: bool,
    },
    /// A plan that leaves nothing to apply.
    Unchanged(&'a ComputedPlan),
    /// A stack at the end of the command, for a script that expects one JSON object.
    Stack(&'a v1::Stack),
    /// A result in one line, such as `web: deleted`.
    Line(&'a str),
    /// A stack that has reached its goal.
    Reached {
        stack: &'a v1::Stack,
        headline: &'a str,
        summary: &'a ChangeSummary,
    },
    /// The result of a compatible apply for `-json`, whose `outputs` reveal no secret.
    Summary {
        totals: Totals,
        is_destroy: bool,
        outputs: &'a [v1::Output],
    },
    /// The end of a compatible apply.
    Applied {
        totals: Totals,
        outputs: &'a [v1::Output],
    },
    /// The end of a compatible destroy. `None` if the stack did not exist.
    Destroyed(Option<Totals>),
}

/// The status of a slow request.
pub trait StatusLine: Send + Sync {
    /// Shows `text` without garbling the status.
    fn note(&self, text: &str);
}

/// How much of a change the user wants to see.
#[derive(Clone, Copy, Debug)]
pub enum ProgressView<'a> {
    /// Every event. `planned` has the resources that the change affects, if they are known.
    Events {
        stack: &'a StackName,
        planned: Option<&'a [v1::PreviewResource]>,
    },
    /// Only that the command is still waiting.
    Quiet,
}

/// Shows a change while it runs.
pub trait Progress: Send + Sync {
    fn event(&mut self, event: &v1::Event) -> Outcome;

    fn stack(&mut self, stack: &v1::Stack) -> Outcome;

    /// Returns whether [`Self::running`] should be called at intervals.
    fn needs_polling(&self) -> bool;

    /// Returns whether [`Self::running`] has a use for the list of resources.
    fn can_list_running(&self) -> bool;

    /// Shows the resources that have a running action. `None` if they are not known.
    fn running(&mut self, resources: Option<Vec<v1::Resource>>) -> Outcome;

    /// Returns whether [`Self::output`] shows anything.
    fn shows_output(&self) -> bool;

    /// Shows what a provisioner of `resource` has printed.
    fn output(&mut self, resource: &str, output: &str) -> Outcome;

    fn notice(&self, text: &str);

    fn warn(&self, text: &str);

    fn finish(self: Box<Self>);
}
