//! Errors returned by provider calls.
//!
//! A failure describes the error and its possible side effects. The engine decides how to react.

use std::fmt;
use std::time::Duration;

use crate::request::ObjectState;

/// The category of a failure, which determines the retry delay and the number of attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureClass {
    /// A temporary error. A retry is likely to succeed.
    Transient,
    /// The external system reported a rate limit or an exceeded quota.
    Quota,
    /// Retries will keep failing until the configuration or the environment changes.
    Permanent,
    /// Anneal stopped the call: the call was cancelled, or the lease or the deadline expired.
    Aborted,
}

/// The side effects that a failed call may have had on the external system.
#[derive(Clone, Debug, PartialEq)]
pub enum FailureEffect {
    /// The call certainly had no lasting effect and will have none later.
    NothingDone,
    /// The action has ended and can have no later effect, but may have left a partially created
    /// object. Holds the state needed to delete that object.
    LeftBehind(Box<ObjectState>),
    /// The call may have taken effect, or may still take effect. The engine must read the object's
    /// actual state to find out.
    Unknown,
    /// A read or probe cannot determine the object's state, and retrying will not help. An operator
    /// must resolve the resource.
    CannotTell,
}

/// The error of a failed provider call.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    /// The category of the error.
    pub class: FailureClass,
    /// The side effects that the call may have had.
    pub verdict: FailureEffect,
    /// The error message, at most [`MESSAGE_MAX_BYTES`] long. Must not contain the values of secret
    /// properties.
    pub message: String,
    /// The retry delay requested by the external system, capped at one hour.
    pub retry_after: Option<Duration>,
}

/// Maximum length of a failure message. Each failed resource stores a message in replicated state,
/// so longer messages are truncated in the middle.
pub const MESSAGE_MAX_BYTES: usize = 4 * 1024;

/// Upper bound on a requested retry delay, so that a misconfigured server cannot block a resource
/// indefinitely.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(60 * 60);

impl Failure {
    /// Creates a failure for a call that certainly had no effect.
    pub fn nothing_done(class: FailureClass, message: impl Into<String>) -> Self {
        Self::new(class, FailureEffect::NothingDone, message)
    }

    /// Creates a failure for a call that may or may not have taken effect.
    pub fn unknown_outcome(class: FailureClass, message: impl Into<String>) -> Self {
        Self::new(class, FailureEffect::Unknown, message)
    }

    /// Creates a failure for a call that may have left a partially created object.
    pub fn left_behind(
        class: FailureClass,
        object: ObjectState,
        message: impl Into<String>,
    ) -> Self {
        Self::new(class, FailureEffect::LeftBehind(Box::new(object)), message)
    }

    /// Creates a permanent failure without side effects, typically for invalid input.
    pub fn refused(message: impl Into<String>) -> Self {
        Self::nothing_done(FailureClass::Permanent, message)
    }

    /// Creates a failure for a read or probe that can never determine the object's state.
    pub fn cannot_tell(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Permanent, FailureEffect::CannotTell, message)
    }

    /// Reports that the call had no effect because an external condition is not met yet. The call
    /// is repeated after `interval`, and does not count as an attempt.
    pub fn pending(message: impl Into<String>, interval: Duration) -> Self {
        Self {
            retry_after: Some(interval),
            ..Self::nothing_done(FailureClass::Aborted, message)
        }
    }

    /// Returns whether this value was created by [`Self::pending`].
    pub fn is_pending(&self) -> bool {
        self.class == FailureClass::Aborted
            && self.verdict == FailureEffect::NothingDone
            && self.retry_after.is_some()
    }

    /// Marks the failure as one that Anneal must not retry by itself, because repeating the call
    /// may be unsafe. A template still retries a plugin's update or delete, and one without effect.
    #[must_use]
    pub fn without_retry(mut self) -> Self {
        self.retry_after = Some(Duration::MAX);
        self
    }

    /// Adds a line to the message, which tells the user how to go on.
    #[must_use]
    pub fn with_advice(mut self, advice: &str) -> Self {
        self.message = truncate_message(format!("{}\n{advice}", self.message));
        self
    }

    /// Returns whether this value was marked by [`Self::without_retry`].
    pub fn is_final(&self) -> bool {
        self.retry_after == Some(Duration::MAX)
    }

    /// Sets the retry delay requested by the external system, capped at one hour.
    #[must_use]
    pub fn after(mut self, wait: Option<Duration>) -> Self {
        self.retry_after = wait.map(|wait| wait.min(RETRY_AFTER_MAX));
        self
    }

    fn new(class: FailureClass, verdict: FailureEffect, message: impl Into<String>) -> Self {
        Self {
            class,
            verdict,
            message: truncate_message(message.into()),
            retry_after: None,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Treats an I/O error as transient with an unknown outcome, because earlier steps of the call may
/// have taken effect.
impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::unknown_outcome(FailureClass::Transient, error.to_string())
    }
}

fn truncate_message(message: String) -> String {
    if message.len() <= MESSAGE_MAX_BYTES {
        return message;
    }
    let half = MESSAGE_MAX_BYTES / 2 - 8;
    let head = &message[..message.floor_char_boundary(half)];
    let tail = &message[message.ceil_char_boundary(message.len() - half)..];
    format!("{head}{}{tail}", anneal_mask::OMITTED_MIDDLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_capped_at_one_hour() {
        let failure = Failure::refused("later").after(Some(Duration::from_secs(31_536_000)));
        assert_eq!(failure.retry_after, Some(RETRY_AFTER_MAX));
    }

    #[test]
    fn long_message_is_truncated_in_the_middle() {
        let failure = Failure::refused(format!("start{}end", "ä".repeat(MESSAGE_MAX_BYTES)));
        assert!(failure.message.len() <= MESSAGE_MAX_BYTES);
        assert!(failure.message.starts_with("start") && failure.message.ends_with("end"));
    }
}
