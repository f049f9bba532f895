//! Why something waits, in words for people: state time means nothing to them, so moments are told by how far off they are.

use anneal_proto::v1;
use anneal_statemachine::{
    id::Text,
    message::{Message, stored::decode_failure},
    outcome::WaitReason,
};

use super::coded::coded;

/// Why a resource waits; and why it could not be made as declared, if what was there before is to be made again.
pub(crate) fn told(
    wait: &WaitReason,
    put_back: Option<&Text>,
    now_ms: u64,
) -> Vec<v1::CodedMessage> {
    let mut messages = vec![wait.message(now_ms)];
    if let Some(failure) = put_back {
        messages.extend([Message::Restoring, decode_failure(failure)]);
    }
    messages.iter().map(coded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::coded::resource_reason;

    fn in_words(wait: &WaitReason, now_ms: u64) -> String {
        resource_reason(&told(wait, None, now_ms))
    }

    #[test]
    fn a_wait_says_how_much_longer_it_takes() {
        let backing_off = WaitReason::BackingOff {
            attempts: 2,
            not_before_ms: 4_501,
        };
        let said = |now_ms| in_words(&backing_off, now_ms);
        assert_eq!(said(1_000), "retrying in 4 s, after attempt 2");
        assert_eq!(said(9_000), "retrying in 1 s, after attempt 2");
        let late_effect = WaitReason::LateEffect { until_ms: 600_000 };
        assert_eq!(
            in_words(&late_effect, 0),
            "an interrupted call may still take effect for 10 min"
        );
        assert_eq!(
            resource_reason(&told(&backing_off, Some(&"no room".into()), 1_000)),
            "retrying in 4 s, after attempt 2: restoring the previous definition: no room"
        );
        assert_eq!(in_words(&WaitReason::Settled, 0), "settled");
    }
}
