//! Arguments shared by the commands that submit a template.
//!
//! This module does not depend on how a submission is transmitted.

use std::time::Duration;

use anneal_client::v1;
use clap::{Args, ValueEnum};

use crate::duration;

/// Policy for handling a failed resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum OnFailure {
    /// Continue with the resources that do not depend on the failed resource.
    Continue,
    /// Start no new actions.
    Halt,
    /// Roll back to the last settled revision.
    Rollback,
}

/// Policy for handling changes that occur outside Anneal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Drift {
    /// Repair the drift, but ask before recreating a missing stateful object.
    Repair,
    /// Repair the drift, and recreate every missing object.
    Heal,
    /// Report the drift without repairing it.
    Report,
}

/// Policy for a stack that has read outputs which have changed since.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum WhenOutOfDate {
    /// Plan the stack, and request a review of that plan.
    Review,
    /// Only report the stack as out of date.
    Report,
}

/// Stack options, which persist until a later submission changes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Stack options (persist until changed)")]
pub(crate) struct StackOptions {
    /// Policy when a resource fails: continue (with independent resources), halt or rollback
    /// [default: continue]
    #[arg(long, value_name = "POLICY", value_enum, hide_possible_values = true)]
    pub(crate) on_failure: Option<OnFailure>,

    /// Time limit for the stack to converge, or 0 for no limit [default: no limit]. To set the
    /// request timeout, put --timeout before the command name: `anneal --timeout 5s …`
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,

    /// Policy when drift is detected: repair (ask before recreating a missing stateful object),
    /// heal (recreate it too) or report [default: repair, or report for a Terraform configuration]
    #[arg(long, value_name = "POLICY", value_enum, hide_possible_values = true)]
    pub(crate) drift: Option<Drift>,

    /// Policy when the outputs that the stack reads from other stacks change: review (request a
    /// review of a new plan) or report [default: report]
    #[arg(long, value_name = "POLICY", value_enum, hide_possible_values = true)]
    pub(crate) when_out_of_date: Option<WhenOutOfDate>,

    /// Interval between background drift checks, or 0 to disable them [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) observe_interval: Option<Duration>,

    /// Maximum number of concurrent actions, or 0 for up to 10 per Terraform provider and otherwise
    /// the engines' capacity [default: 0]
    #[arg(long, value_name = "N")]
    pub(crate) parallelism: Option<u32>,

    /// Protect the stack from deletion, its resources from replacement, and its stateful
    /// resources from removal. Use --protect=false to remove the protection
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub(crate) protect: Option<bool>,

    /// Let drift repair delete or replace stateful objects without approval. Use
    /// --allow-destructive-repair=false to require approval again
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub(crate) allow_destructive_repair: Option<bool>,

    /// Experimental, for .tf files: if a create is interrupted, delete its object and create it
    /// again, once. If no object appears for five minutes, a host that was only frozen can still
    /// make a duplicate later, which raises an alarm. Use --replace-lost-creates=false to turn this
    /// off
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub(crate) replace_lost_creates: Option<bool>,

    /// Tag for the stack, replacing any existing tags. May be repeated; pass '' to remove all tags
    #[arg(long = "tag", value_name = "TAG", value_delimiter = ',')]
    pub(crate) tags: Vec<String>,
}

impl StackOptions {
    /// Returns the new tags, or `None` if the stack should keep its existing tags.
    pub(crate) fn tags(&self) -> Option<Vec<String>> {
        let tags = self.tags.iter().filter(|tag| !tag.is_empty()).cloned();
        (!self.tags.is_empty()).then(|| tags.collect())
    }
}

/// Optimistic concurrency check against the stack's current revision.
#[derive(Debug, Clone, Args)]
pub(crate) struct BaseRevision {
    /// Fail unless the stack's current revision is N
    #[arg(long, value_name = "N")]
    pub(crate) base_revision: Option<u64>,
}

/// Flags that keep the inputs of a stack's current template.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct KeptInputs {
    /// Keep the current value of any template input that is not specified
    #[arg(long)]
    pub(crate) keep: bool,

    /// Reset a kept parameter to its default. May be repeated
    #[arg(long = "clear-parameter", value_name = "KEY")]
    pub(crate) clear_parameters: Vec<String>,
}

/// Options for importing existing objects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct Imports {
    /// Manage the existing object ID as RESOURCE of a template. May be repeated
    #[arg(long = "import", value_name = "RESOURCE=ID", value_parser = parse_import)]
    pub(crate) imports: Vec<(String, String)>,

    /// After the loss of a cluster, find the objects that it created, and create the rest
    #[arg(long)]
    pub(crate) adopt: bool,
}

/// Parses `RESOURCE=ID`.
fn parse_import(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((resource, id)) if !resource.is_empty() && !id.is_empty() => {
            Ok((resource.to_owned(), id.to_owned()))
        }
        _ => Err("expected RESOURCE=ID".into()),
    }
}

/// The `--plan` flag, which applies a change only if it still matches an earlier preview.
#[derive(Debug, Clone, Args)]
pub(crate) struct PlanIdArg {
    /// Apply exactly the previewed plan with this ID, or fail if the plan is out of date
    #[arg(long, value_name = "ID")]
    pub(crate) plan: Option<String>,
}

impl From<StackOptions> for v1::StackOptions {
    fn from(options: StackOptions) -> Self {
        let millis = |limit: Duration| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let on_failure = match options.on_failure {
            None => v1::OnFailure::Unspecified,
            Some(OnFailure::Continue) => v1::OnFailure::Continue,
            Some(OnFailure::Halt) => v1::OnFailure::Halt,
            Some(OnFailure::Rollback) => v1::OnFailure::Rollback,
        };
        let drift = match options.drift {
            None => v1::DriftPolicy::Unspecified,
            Some(Drift::Repair) => v1::DriftPolicy::Repair,
            Some(Drift::Heal) => v1::DriftPolicy::Heal,
            Some(Drift::Report) => v1::DriftPolicy::Report,
        };
        Self {
            on_failure: on_failure.into(),
            timeout_ms: options.timeout.map(millis),
            drift: drift.into(),
            observe_interval_ms: options.observe_interval.map(millis),
            parallelism: options.parallelism,
            review_when_out_of_date: (options.when_out_of_date)
                .map(|it| it == WhenOutOfDate::Review),
            protect: options.protect,
            allow_destructive_repair: options.allow_destructive_repair,
            replace_lost_creates: options.replace_lost_creates,
        }
    }
}
