//! Why something waits, in words for people: state time means nothing to them, so moments are told by how far off they are.

use anneal_statemachine::{id::Text, outcome::WaitReason};

/// From here on minutes are told, not seconds.
const MINUTES_FROM_S: u64 = 120;

/// Why a resource waits; and why it could not be made as declared, if what was there before is to be made again.
pub(crate) fn told(wait: &WaitReason, put_back: Option<&Text>, now_ms: u64) -> String {
    let wait = in_words(wait, now_ms);
    match put_back {
        Some(words) => format!("{wait}: {words}; what was there before is made again"),
        None => wait,
    }
}

/// The reason alone. `now_ms` is state time.
pub(crate) fn in_words(wait: &WaitReason, now_ms: u64) -> String {
    match wait {
        WaitReason::BackingOff {
            attempts,
            not_before_ms,
        } => {
            let left = left(*not_before_ms, now_ms);
            format!("tries again in {left}, after attempt {attempts}")
        }
        WaitReason::LateEffect { until_ms } => {
            let left = left(*until_ms, now_ms);
            format!("a late effect can't be excluded for another {left}")
        }
        WaitReason::Signal {
            until_ms: Some(until_ms),
        } => {
            let left = left(*until_ms, now_ms);
            format!("waits for a signal, for another {left} at most")
        }
        other => other.to_string(),
    }
}

/// How long it still is until then; a second if it is about to be.
fn left(until_ms: u64, now_ms: u64) -> String {
    let seconds = until_ms.saturating_sub(now_ms).div_ceil(1_000).max(1);
    match seconds {
        MINUTES_FROM_S.. => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_says_how_much_longer_it_takes() {
        let backing_off = WaitReason::BackingOff {
            attempts: 2,
            not_before_ms: 4_501,
        };
        let said = |now_ms| in_words(&backing_off, now_ms);
        assert_eq!(said(1_000), "tries again in 4 s, after attempt 2");
        assert_eq!(said(9_000), "tries again in 1 s, after attempt 2");
        let late_effect = WaitReason::LateEffect { until_ms: 600_000 };
        assert_eq!(
            in_words(&late_effect, 0),
            "a late effect can't be excluded for another 10 min"
        );
        assert_eq!(
            told(&backing_off, Some(&"no room".into()), 1_000),
            "tries again in 4 s, after attempt 2: no room; what was there before is made again"
        );
        assert_eq!(in_words(&WaitReason::Settled, 0), "settled");
    }
}
