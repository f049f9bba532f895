//! Decides what to do about a reader's review. Performs no I/O and reads no clock.

use anneal_proto::v1::ReviewState;
use bytes::Bytes;

const SALT_BYTES: usize = 16;

/// A digest of the changed outputs that a reader uses. Only the [salted](Self::salted) form is
/// stored, because the outputs may be secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Cause(pub(super) [u8; 32]);

impl Cause {
    /// Returns the salt, followed by a digest of the salt and the cause.
    pub(super) fn salted(self, salt: [u8; SALT_BYTES]) -> Bytes {
        let digest = blake3::keyed_hash(&self.0, &salt);
        [&salt[..], digest.as_bytes()].concat().into()
    }

    pub(super) fn matches(self, stored: &[u8]) -> bool {
        (stored.first_chunk()).is_some_and(|salt| self.salted(*salt) == stored)
    }
}

/// Whether a stack needs a review.
#[derive(Clone, Copy)]
pub(super) enum Need {
    /// The stack is up to date, has opted out, or is deleted.
    Nothing,
    /// The stack or one of its sources is applying a change.
    Unknown,
    Review(Cause),
}

/// The last request that the log records for a stack.
#[derive(Clone, Copy)]
pub(super) struct LastRequest<'a> {
    /// The salted cause.
    pub(super) cause: &'a [u8],
    /// The state of the review, or `None` if the request failed.
    pub(super) state: Option<ReviewState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// Close the open review as stale.
    Close,
    /// Remove the record of the last request, with its problem or rejection.
    Forget,
    Request,
}

/// Returns the next step for a stack. Never returns `Request` while a review is open.
pub(super) fn decide(need: Need, last: Option<LastRequest<'_>>) -> Decision {
    use ReviewState::{Applying, Approved, Pending, Rejected};
    let state = last.and_then(|it| it.state);
    let is_same = |cause: Cause| last.is_some_and(|it| cause.matches(it.cause));
    match (need, state) {
        (Need::Unknown, _) | (_, Some(Applying)) => Decision::Wait,
        (Need::Review(cause), Some(Pending | Approved | Rejected)) if is_same(cause) => {
            Decision::Wait
        }
        (_, Some(Pending | Approved)) => Decision::Close,
        (Need::Review(_), _) => Decision::Request,
        (Need::Nothing, _) if last.is_some() => Decision::Forget,
        (Need::Nothing, _) => Decision::Wait,
    }
}

#[cfg(test)]
mod tests {
    use Decision::{Close, Forget, Request, Wait};

    use super::*;

    const OLD: Cause = Cause([1; 32]);
    const NEW: Cause = Cause([2; 32]);
    const NEEDS: [Need; 4] = [
        Need::Review(OLD),
        Need::Review(NEW),
        Need::Nothing,
        Need::Unknown,
    ];

    #[test]
    fn first_review_is_requested_once_the_stacks_have_settled() {
        let decisions = NEEDS.map(|need| decide(need, None));
        assert_eq!(decisions, [Request, Request, Wait, Wait]);
    }

    #[test]
    fn next_step_depends_on_the_last_request_and_its_cause() {
        let cause = &OLD.salted([7; SALT_BYTES]);
        for (state, expected) in [
            (Some(ReviewState::Pending), [Wait, Close, Close, Wait]),
            (Some(ReviewState::Approved), [Wait, Close, Close, Wait]),
            (Some(ReviewState::Applying), [Wait, Wait, Wait, Wait]),
            (Some(ReviewState::Rejected), [Wait, Request, Forget, Wait]),
            (Some(ReviewState::Expired), [Request, Request, Forget, Wait]),
            (Some(ReviewState::Stale), [Request, Request, Forget, Wait]),
            // The stack is still out of date if the apply was rolled back.
            (Some(ReviewState::Applied), [Request, Request, Forget, Wait]),
            (None, [Request, Request, Forget, Wait]),
        ] {
            let decisions = NEEDS.map(|need| decide(need, Some(LastRequest { cause, state })));
            assert_eq!(decisions, expected, "{state:?}");
        }
    }

    #[test]
    fn stored_causes_cannot_be_compared_with_each_other() {
        let [first, second] = [1, 2].map(|salt| OLD.salted([salt; SALT_BYTES]));
        assert_ne!(first[SALT_BYTES..], second[SALT_BYTES..]);
        assert!(OLD.matches(&first) && OLD.matches(&second));
        assert!(!NEW.matches(&first) && !OLD.matches(&[]));
    }
}
