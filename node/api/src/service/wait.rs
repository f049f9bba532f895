//! Formats wait reasons for users. Deadlines are shown as remaining durations, because the state
//! machine's clock means nothing to a user.

use anneal_proto::v1;
use anneal_statemachine::{
    id::Text,
    message::{Message, stored::decode_failure},
    outcome::WaitReason,
};

use super::coded::coded;

/// Formats a resource's wait reason. If a replacement failed and the previous definition is being
/// recreated, `put_back` holds the replacement's error.
pub(crate) fn format_resource_wait(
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

    fn format_wait_reason(wait: &WaitReason, now_ms: u64) -> String {
        resource_reason(&format_resource_wait(wait, None, now_ms))
    }

    #[test]
    fn wait_reason_includes_the_remaining_time() {
        let backing_off = WaitReason::BackingOff {
            attempts: 2,
            not_before_ms: 4_501,
        };
        let format_at = |now_ms| format_wait_reason(&backing_off, now_ms);
        assert_eq!(format_at(1_000), "retrying in 4 s, after attempt 2");
        assert_eq!(format_at(9_000), "retrying in 1 s, after attempt 2");
        let late_effect = WaitReason::LateEffect { until_ms: 600_000 };
        assert_eq!(
            format_wait_reason(&late_effect, 0),
            "an interrupted call may still take effect for 10 min"
        );
        assert_eq!(
            resource_reason(&format_resource_wait(
                &backing_off,
                Some(&"no room".into()),
                1_000
            )),
            "retrying in 4 s, after attempt 2: restoring the previous definition: no room"
        );
        assert_eq!(format_wait_reason(&WaitReason::Settled, 0), "settled");
    }
}
