//! The error type for submissions. Distinguishes invalid input that the user must fix, rejections
//! by the state machine, and transient errors that may succeed later or on another member. Does not
//! depend on gRPC.

use std::{borrow::Cow, fmt};

use anneal_definition as template;
use anneal_model::outcome::Rejection;
use anneal_plan_summary::Stale;
use anneal_proto::conflict::Conflict;
use anneal_proto::v1;

/// The problems that prevent a template from compiling.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", headline(problems, *total))]
pub struct InvalidTemplate {
    /// The listed problems, which may be truncated.
    pub problems: Vec<v1::Problem>,
    /// Total number of problems, including unlisted ones.
    pub total: usize,
}

/// A size limit was exceeded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// Too many items.
    #[error("more than {limit} {what}")]
    Count {
        /// Plural description of the items.
        what: Cow<'static, str>,
        /// Maximum number of items.
        limit: usize,
    },
    /// Too many bytes in a submitted document or file.
    #[error("{what} is larger than {}{}{}", ByteSize::from(*limit), describe_size(*size, *limit), describe_flag(*flag))]
    Bytes {
        /// Description of the oversized input.
        what: String,
        /// Actual size in bytes, if known.
        size: Option<usize>,
        /// Maximum size in bytes.
        limit: usize,
        /// The `anneal serve` flag that raises the limit, if any.
        flag: Option<&'static str>,
    },
}

impl TooLarge {
    /// Creates an error for exceeding `limit` items of the kind `what`.
    pub fn new(what: impl Into<Cow<'static, str>>, limit: usize) -> Self {
        let what = what.into();
        Self::Count { what, limit }
    }
}

fn describe_size(size: Option<usize>, limit: usize) -> String {
    let Some(size) = size else {
        return String::new();
    };
    let shown = ByteSize::from(size).to_string();
    if shown == ByteSize::from(limit).to_string() {
        // Show the exact size, because the size and the limit round to the same value.
        format!(" (actual size: {size} bytes)")
    } else {
        format!(" (actual size: {shown})")
    }
}

fn describe_flag(flag: Option<&str>) -> String {
    flag.map_or_else(String::new, |flag| {
        format!("; to raise the limit, restart the members with a larger {flag}")
    })
}

/// A byte count that is displayed with a binary unit, such as `1.5 GiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteSize(pub u64);

impl From<usize> for ByteSize {
    fn from(bytes: usize) -> Self {
        Self(bytes as u64)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(u64, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
        let Some((unit, name)) = UNITS.into_iter().find(|(unit, _)| self.0 >= *unit) else {
            return write!(f, "{} bytes", self.0);
        };
        let (whole, tenths) = (self.0 / unit, self.0 % unit * 10 / unit);
        match tenths {
            0 => write!(f, "{whole} {name}"),
            _ => write!(f, "{whole}.{tenths} {name}"),
        }
    }
}

/// Details of a transient failure to accept a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unavailable {
    /// Stable, machine-readable code, such as `no_leader`, `not_joined` or `leadership_lost`.
    pub reason: &'static str,
    /// Human-readable description.
    pub message: String,
    /// The leader's id, if known.
    pub leader: u64,
    /// The leader's address, if known.
    pub leader_address: String,
    /// Whether the change was proposed and may still be committed.
    pub outcome_unknown: bool,
}

/// An error from submitting, validating or previewing a change.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum SubmitError {
    /// The request has an invalid argument.
    #[error("{0}")]
    Argument(String),
    /// The stack's language does not support the operation.
    #[error("{0}")]
    Unsupported(String),
    /// The template or its inputs do not compile.
    #[error(transparent)]
    Invalid(#[from] InvalidTemplate),
    /// The namespace's policy forbids the request.
    #[error(transparent)]
    Policy(#[from] anneal_policy::Violation),
    /// The request exceeds a size limit.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// The request needs more memory than this member can ever provide.
    #[error(
        "this request needs about {needed} more memory, but the leader has only {there} \
         available: add memory to the members, or split the stack into several stacks"
    )]
    NoMemory {
        /// Additional memory required.
        needed: ByteSize,
        /// Memory available to the request.
        there: ByteSize,
    },
    /// The disk that holds this directory is nearly full.
    #[error(
        "the leader's disk for {} is nearly full, so only deletions are accepted: free some space, \
         or run `anneal cluster transfer-leader`", .0.display()
    )]
    DiskFull(std::path::PathBuf),
    /// The disk that holds the stack's working directory is nearly full.
    #[error("{0}")]
    HostDiskFull(String),
    /// The state machine rejected the change.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The plan was computed for another base revision, or no longer matches the submission.
    #[error("plan {plan_id} is stale: the current plan is {now}")]
    PlanStale {
        /// The plan id in the request.
        plan_id: String,
        /// The plan id that a preview would return now.
        now: String,
    },
    /// A Terraform plan has become stale since the user reviewed it. The string explains why.
    #[error("the plan is stale: {0}")]
    PlanOutdated(String),
    /// The plan has conflicts that the request does not accept.
    #[error("{}", list_conflicts(.0))]
    Unaccepted(Vec<Conflict>),
    /// The namespace's policy requires an approved plan for the change.
    #[error("{0}")]
    ReviewRequired(String),
    /// The plan id cannot be verified, because a provider failed to produce a plan.
    #[error("cannot verify the plan: the provider failed to plan resource {name}: {why}")]
    PlanUnavailable {
        /// Name of the resource that could not be planned.
        name: String,
        /// The provider's error message.
        why: String,
    },
    /// The change would replace a protected resource.
    #[error("resource {name} is protected, and this change would replace it: {because}")]
    Protected {
        /// Name of the protected resource.
        name: String,
        /// Reason why the resource cannot be updated in place.
        because: String,
    },
    /// The operator requested the replacement of a resource in a protected stack.
    #[error("the stack is protected, so resource {name} cannot be replaced")]
    ReplacesInProtectedStack {
        /// Name of the resource to replace.
        name: String,
    },
    /// The change would remove stateful resources from a protected stack.
    #[error(
        "the stack is protected, and this change would delete {}; first apply a separate change \
         that lifts the protection (`--protect=false`) or keeps the objects (`deletion_policy: \
         retain`)",
        list_names(names)
    )]
    RemovesStateful {
        /// Names of the removed stateful resources.
        names: Vec<String>,
    },
    /// The stack is being deleted, which a patch or rollback cannot undo.
    #[error("stack {0} is being deleted")]
    Deleting(String),
    /// The history needed to restore this revision is no longer retained.
    #[error("revision {0} is no longer in the stack's history")]
    RevisionGone(u64),
    /// Every attempt conflicted with a concurrent change to the stack.
    #[error("gave up after {0} attempts because the stack was modified concurrently; try again")]
    TooBusy(u32),
    /// The named operator has cancelled the plan, before anything was committed.
    #[error("the plan was cancelled by {0}; nothing was changed")]
    Cancelled(String),
    /// The cluster cannot handle the request at the moment.
    #[error("{}", .0.message)]
    Unavailable(Unavailable),
    /// An internal error, such as inconsistent or unreadable storage.
    #[error("{0}")]
    Internal(String),
}

impl From<Stale> for SubmitError {
    fn from(stale: Stale) -> Self {
        match stale {
            Stale::OtherId { reviewed, now } => Self::PlanStale {
                plan_id: reviewed,
                now,
            },
            other => Self::PlanOutdated(other.to_string()),
        }
    }
}

fn list_conflicts(conflicts: &[Conflict]) -> String {
    let texts = conflicts.iter().map(|it| format!("{it}; {}", it.way_out));
    Vec::from_iter(texts).join("\n")
}

/// Maximum number of resources that an error message names.
const MAX_LISTED_NAMES: usize = 10;

pub fn list_names(names: &[String]) -> String {
    let (listed, rest) = names.split_at(names.len().min(MAX_LISTED_NAMES));
    match rest.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// The `reason` code of [`SubmitError::stack_changed`].
pub const STACK_CHANGED: &str = "stack_changed";

impl SubmitError {
    /// Creates an internal error for a failed storage read.
    pub fn storage(error: impl std::fmt::Display) -> Self {
        Self::Internal(format!("failed to read the stored state: {error}"))
    }

    /// Creates the retryable error for a stack that was changed or deleted between two related
    /// reads.
    pub fn stack_changed() -> Self {
        Self::Unavailable(Unavailable {
            reason: STACK_CHANGED,
            message: "the stack changed while it was being read".to_owned(),
            ..Unavailable::default()
        })
    }

    /// Returns whether a concurrent change invalidated the prepared difference.
    pub fn is_conflict(&self) -> bool {
        use Rejection::{BaseMoved, StageIncomplete};
        match self {
            Self::Rejected(BaseMoved { .. } | StageIncomplete { .. }) => true,
            Self::Unavailable(details) => details.reason == STACK_CHANGED,
            _ => false,
        }
    }
}

impl From<template::Problems> for InvalidTemplate {
    fn from(problems: template::Problems) -> Self {
        Self {
            problems: problems.list.iter().map(problem_to_proto).collect(),
            total: problems.total,
        }
    }
}

impl From<template::Problems> for SubmitError {
    fn from(problems: template::Problems) -> Self {
        Self::Invalid(problems.into())
    }
}

/// Converts a compiler problem to its protobuf representation.
pub fn problem_to_proto(problem: &template::Problem) -> v1::Problem {
    let severity = match problem.severity {
        template::Severity::Error => "error",
        template::Severity::Warning => "warning",
    };
    v1::Problem {
        rendered: String::new(),
        severity: severity.to_owned(),
        source: problem.source.to_string(),
        line: problem.line,
        column: problem.column,
        field: problem.path.clone(),
        message: problem.message.clone(),
        suggestion: problem.suggestion.clone().unwrap_or_default(),
        within: problem.within.clone(),
        code: problem.code.to_string(),
        arguments: problem.arguments.clone(),
        omitted: 0,
    }
}

/// Formats the first problem, followed by the number of further problems.
fn headline(problems: &[v1::Problem], total: usize) -> String {
    let Some(first) = problems.first() else {
        return "the template is not valid".to_owned();
    };
    let mut text = String::new();
    if !first.source.is_empty() {
        text.push_str(&first.source);
        if first.line > 0 {
            text.push_str(&format!(":{}:{}", first.line, first.column));
        }
        text.push_str(": ");
    }
    if !first.field.is_empty() {
        text.push_str(&format!("{}: ", first.field));
    }
    text.push_str(&first.message);
    if total > 1 {
        text.push_str(&format!(" (and {} more)", total - 1));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_error_shows_size_limit_and_flag() {
        let message = |size, flag| {
            let refused = TooLarge::Bytes {
                what: "template `a`".to_owned(),
                size,
                limit: 512 << 20,
                flag,
            };
            refused.to_string()
        };
        assert_eq!(message(None, None), "template `a` is larger than 512 MiB");
        assert_eq!(
            message(Some(1_610_612_736), Some("--max-template-bytes")),
            "template `a` is larger than 512 MiB (actual size: 1.5 GiB); to raise the limit, \
             restart the members with a larger --max-template-bytes"
        );
        let barely = message(Some((512 << 20) + 1), None);
        assert!(
            barely.ends_with("(actual size: 536870913 bytes)"),
            "{barely}"
        );
    }

    #[test]
    fn byte_sizes_are_rounded_down() {
        let shown =
            [17, 1 << 10, 1_468_006_400, (2 << 30) - 1].map(|bytes| ByteSize(bytes).to_string());
        assert_eq!(shown, ["17 bytes", "1 KiB", "1.3 GiB", "1.9 GiB"]);
    }
}
