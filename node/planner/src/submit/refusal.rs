//! Why a submission is not carried out, as one type. Three kinds in it are told apart: what the user must mend, what
//! the state machine refused, and what may go better at another time or member. Knows nothing of gRPC.

use std::{borrow::Cow, fmt};

use anneal_definition as template;
use anneal_proto::v1;
use anneal_statemachine::outcome::Rejection;
use anneal_store::replica::{COMMAND_BYTES, LeaderHint, ProposeError, ReadError};

/// A text that does not compile, with every problem.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", headline(problems, *total))]
pub struct Invalid {
    /// The problems that are listed.
    pub problems: Vec<v1::Problem>,
    /// How many there are, listed or not.
    pub total: usize,
}

/// A bound that would be passed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// So many of something.
    #[error("more than {limit} {what}")]
    Count {
        /// Of what.
        what: Cow<'static, str>,
        /// The bound.
        limit: usize,
    },
    /// Bytes of something that is submitted.
    #[error("{what} is larger than {}{}{}", Bytes::from(*limit), as_known(*size, *limit), moved_by(*flag))]
    Bytes {
        /// Of what.
        what: String,
        /// How many there are, as far as that is known.
        size: Option<usize>,
        /// The bound.
        limit: usize,
        /// The flag of `anneal serve` that moves it, if one does.
        flag: Option<&'static str>,
    },
}

impl TooLarge {
    /// A bound on so many of something.
    pub fn new(what: impl Into<Cow<'static, str>>, limit: usize) -> Self {
        let what = what.into();
        Self::Count { what, limit }
    }
}

fn as_known(size: Option<usize>, limit: usize) -> String {
    let Some(size) = size else {
        return String::new();
    };
    let shown = Bytes::from(size).to_string();
    match shown == Bytes::from(limit).to_string() {
        // Only the last digits differ.
        true => format!(" (it has {size} bytes)"),
        false => format!(" (it has {shown})"),
    }
}

fn moved_by(flag: Option<&str>) -> String {
    flag.map_or_else(String::new, |flag| {
        format!("; start the members with a larger {flag} to have it taken")
    })
}

/// An amount of memory or text, as people read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bytes(pub u64);

impl From<usize> for Bytes {
    fn from(bytes: usize) -> Self {
        Self(bytes as u64)
    }
}

impl fmt::Display for Bytes {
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

/// What is known when nobody can take a change now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unavailable {
    /// A stable word: `no_leader`, `not_joined`, `leadership_lost`, …
    pub reason: &'static str,
    /// For people.
    pub message: String,
    /// The leader's id, if known.
    pub leader: u64,
    /// The leader's address, if known.
    pub leader_address: String,
    /// It was proposed, and may still be committed.
    pub outcome_unknown: bool,
}

/// Why a submission is not carried out.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Refused {
    /// The request makes no sense in itself.
    #[error("{0}")]
    Argument(String),
    /// The texts do not compile.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// A bound would be passed.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// It would need more memory than this member can ever give it.
    #[error(
        "this would need about {needed} more memory than what it has on the member that leads, which has {there} for it: \
         give the members more, or make several stacks of it"
    )]
    NoMemory {
        /// So much.
        needed: Bytes,
        /// So much could be had.
        there: Bytes,
    },
    /// The state machine says no.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The plan was made for another base, or is not what the texts lead to any more.
    #[error("the plan {plan_id} is stale: what would be done now is plan {now}")]
    PlanStale {
        /// As given.
        plan_id: String,
        /// What it would be.
        now: String,
    },
    /// Nobody can tell whether what would be done is the plan that was shown.
    #[error("the plan can't be checked, since the provider of {name} can't plan it now: {why}")]
    Unplanned {
        /// The resource.
        name: String,
        /// In the provider's words.
        why: String,
    },
    /// It would replace what must not be replaced.
    #[error("resource {name} is protected, and this would replace it: {because}")]
    Protected {
        /// The resource.
        name: String,
        /// Why it can't be changed in place.
        because: String,
    },
    /// The stack is being deleted, which a patch or rollback can't undo.
    #[error("stack {0} is being deleted")]
    Deleting(String),
    /// What a stored revision needs is not kept any more.
    #[error("revision {0} is not kept any more")]
    RevisionGone(u64),
    /// The base keeps moving: too many others change this stack at the same time.
    #[error("the stack was changed by others {0} times while this was computed")]
    TooBusy(u32),
    /// Nobody can do it now.
    #[error("{}", .0.message)]
    Unavailable(Unavailable),
    /// The stored rows contradict themselves, or can't be read.
    #[error("{0}")]
    Internal(String),
}

/// The reason of [`Refused::stack_changed`].
pub const STACK_CHANGED: &str = "stack_changed";

impl Refused {
    /// Rows can't be read.
    pub fn storage(error: impl std::fmt::Display) -> Self {
        Self::Internal(format!("the stored state can't be read: {error}"))
    }

    /// A stack was changed or deleted between two reads that belong together. Asking again helps.
    pub fn stack_changed() -> Self {
        Self::Unavailable(Unavailable {
            reason: STACK_CHANGED,
            message: "the stack was changed while it was read".to_owned(),
            ..Unavailable::default()
        })
    }

    /// Somebody else's change came first: what was worked out is void.
    pub fn is_overtaken(&self) -> bool {
        use Rejection::{BaseMoved, StageIncomplete};
        match self {
            Self::Rejected(BaseMoved { .. } | StageIncomplete { .. }) => true,
            Self::Unavailable(why) => why.reason == STACK_CHANGED,
            _ => false,
        }
    }
}

impl From<template::Problems> for Invalid {
    fn from(problems: template::Problems) -> Self {
        Self {
            problems: problems.list.iter().map(problem).collect(),
            total: problems.total,
        }
    }
}

impl From<template::Problems> for Refused {
    fn from(problems: template::Problems) -> Self {
        Self::Invalid(problems.into())
    }
}

/// The pauses between the batches of a group take as long as the whole stack may. In Heat's words.
pub(super) fn takes_too_long(source: &str) -> Refused {
    let message = "The current update policy will result in stack update timeout.";
    let problem = v1::Problem {
        severity: "error".to_owned(),
        source: source.to_owned(),
        message: message.to_owned(),
        code: anneal_template::ProblemCode::UpdatePolicyExceedsTimeout.to_string(),
        ..Default::default()
    };
    Refused::Invalid(Invalid {
        problems: vec![problem],
        total: 1,
    })
}

/// A problem as the wire has it.
pub(crate) fn problem(problem: &template::Problem) -> v1::Problem {
    let severity = match problem.severity {
        template::Severity::Error => "error",
        template::Severity::Warning => "warning",
    };
    v1::Problem {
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

/// The first problem, and how many more there are.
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

/// What an operating error of a proposal means to a client.
pub(crate) fn unavailable(error: ProposeError) -> Refused {
    let message = error.to_string();
    let outcome_unknown = matches!(error, ProposeError::Unknown | ProposeError::Undecided);
    let (reason, hint) = match error {
        ProposeError::TooLarge { .. } => {
            return TooLarge::new("bytes in one entry of the log", COMMAND_BYTES).into();
        }
        ProposeError::LevelTooLow { .. } => return Refused::Argument(message),
        ProposeError::NotLeader(hint) => ("not_leader", hint),
        ProposeError::Unavailable(_) | ProposeError::Undecided => ("no_quorum", None),
        ProposeError::Unknown => ("leadership_lost", None),
        ProposeError::Stopped(_) => ("stopped", None),
    };
    not_now(reason, message, hint, outcome_unknown)
}

/// What it means to a client that this member can't be sure of what was decided. Nothing was proposed.
pub fn unsure(error: ReadError) -> Refused {
    let message = error.to_string();
    let (reason, hint) = match error {
        ReadError::NotLeader(hint) => ("not_leader", hint),
        ReadError::Unavailable(_) => ("no_quorum", None),
        ReadError::Stopped(_) => ("stopped", None),
    };
    not_now(reason, message, hint, false)
}

fn not_now(
    reason: &'static str,
    message: String,
    hint: Option<LeaderHint>,
    outcome_unknown: bool,
) -> Refused {
    let (leader, leader_address) =
        hint.map_or_else(Default::default, |hint| (hint.member_id, hint.address));
    Refused::Unavailable(Unavailable {
        reason,
        message,
        leader,
        leader_address,
        outcome_unknown,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_large_says_how_large_the_bound_and_what_moves_it() {
        let said = |size, flag| {
            let refused = TooLarge::Bytes {
                what: "template `a`".to_owned(),
                size,
                limit: 512 << 20,
                flag,
            };
            refused.to_string()
        };
        assert_eq!(said(None, None), "template `a` is larger than 512 MiB");
        assert_eq!(
            said(Some(1_610_612_736), Some("--max-template-bytes")),
            "template `a` is larger than 512 MiB (it has 1.5 GiB); start the members with a larger \
             --max-template-bytes to have it taken"
        );
        let barely = said(Some((512 << 20) + 1), None);
        assert!(barely.ends_with("(it has 536870913 bytes)"), "{barely}");
    }

    #[test]
    fn amounts_are_short_and_never_more_than_there_is() {
        let shown =
            [17, 1 << 10, 1_468_006_400, (2 << 30) - 1].map(|bytes| Bytes(bytes).to_string());
        assert_eq!(shown, ["17 bytes", "1 KiB", "1.3 GiB", "1.9 GiB"]);
    }
}
