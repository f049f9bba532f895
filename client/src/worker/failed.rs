//! The error type returned by a step's functions.

use std::{error::Error, fmt, io, time::Duration};

/// A step's failure, classified as transient or permanent.
///
/// Any error converts into this type with `?`. I/O errors and timeouts are transient; all other
/// errors are permanent. The call may have had an effect before such an error, unless its
/// connection was refused. It is therefore retried only if it has used
/// [`Context::key`](super::Context::key), or if `read` can show that it had no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed {
    pub(super) message: String,
    pub(super) is_transient: bool,
    /// Whether the call may have had an effect, and the step has not asked for a retry.
    pub(super) is_in_doubt: bool,
    pub(super) is_pending: bool,
    /// Whether only a user's request repeats the call.
    pub(super) needs_request: bool,
    pub(super) after: Duration,
}

impl Failed {
    /// Creates a transient failure, which is retried soon. The call must be safe to repeat.
    pub fn try_again(reason: impl fmt::Display) -> Self {
        Self {
            message: reason.to_string(),
            is_transient: true,
            is_in_doubt: false,
            is_pending: false,
            needs_request: false,
            after: Duration::ZERO,
        }
    }

    /// Reports that the step has had no effect, and is waiting for an external condition. The step
    /// is called again after `interval`. Waiting does not count as a failed attempt and does not
    /// occupy a worker.
    pub fn pending(reason: impl fmt::Display, interval: Duration) -> Self {
        Self {
            is_pending: true,
            ..Self::try_again(reason).after(interval)
        }
    }

    /// Creates a permanent failure, which retrying would not fix.
    pub fn give_up(reason: impl fmt::Display) -> Self {
        Self {
            is_transient: false,
            ..Self::try_again(reason)
        }
    }

    /// Creates a transient failure of a call that may have had an effect.
    pub(super) fn in_doubt(reason: impl fmt::Display) -> Self {
        Self {
            is_in_doubt: true,
            ..Self::try_again(reason)
        }
    }

    /// Turns a transient failure into a permanent one if the call may have had an effect.
    pub(super) fn without_blind_retry(self) -> Self {
        if !(self.is_transient && self.is_in_doubt) {
            return self;
        }
        Self::give_up(format!(
            "{}; the call may have had an effect, so it was not retried: check that, and apply \
             again. If the step is safe to repeat, return `Failed::try_again`",
            self.message
        ))
    }

    /// Prevents the background retries of a permanent failure.
    pub(super) fn until_requested(mut self) -> Self {
        self.needs_request = true;
        self
    }

    /// Sets the minimum delay before the next attempt.
    #[must_use]
    pub fn after(mut self, wait: Duration) -> Self {
        self.after = wait;
        self
    }
}

impl<E: Error + 'static> From<E> for Failed {
    fn from(error: E) -> Self {
        let mut message = error.to_string();
        let mut is_transient = is_io_or_timeout(&error);
        let mut is_refused = is_refused_connection(&error);
        let mut cause = error.source();
        while let Some(error) = cause {
            // Append the cause only if the message does not contain it yet. Many errors already
            // print their source.
            let cause_message = error.to_string();
            if !message.contains(&cause_message) {
                message = format!("{message}: {cause_message}");
            }
            is_transient |= is_io_or_timeout(error);
            is_refused |= is_refused_connection(error);
            cause = error.source();
        }
        Self {
            is_transient,
            is_in_doubt: !is_refused,
            ..Self::try_again(message)
        }
    }
}

fn is_io_or_timeout(error: &(dyn Error + 'static)) -> bool {
    error.is::<io::Error>() || error.is::<tokio::time::error::Elapsed>()
}

fn is_refused_connection(error: &(dyn Error + 'static)) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("the shop is closed")]
    struct Closed(#[source] io::Error);

    #[test]
    fn error_caused_by_io_is_transient() {
        let refused = io::Error::new(io::ErrorKind::ConnectionRefused, "connection refused");
        let failed = Failed::from(Closed(refused));
        let expected = Failed::try_again("the shop is closed: connection refused");
        assert_eq!(failed, expected);
        let number = "x".parse::<u8>().unwrap_err();
        assert!(!Failed::from(number).is_transient);
    }
}
