//! Formatting helpers for the messages in the catalog.

use crate::Text;

/// Durations of at least this many seconds are shown in minutes.
const MINUTES_FROM_S: u64 = 120;

/// Formats an optional argument after `prefix`, or as the empty string if it is absent.
pub(super) fn suffix(prefix: &str, argument: &Option<Text>) -> String {
    let text = argument.as_ref();
    text.map_or_else(String::new, |text| format!("{prefix}{text}"))
}

/// Formats a count with its noun, such as `1 attempt` or `2 attempts`.
pub(super) fn plural(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

/// Formats a suffix such as ` and 2 more`. Returns an empty string if `count` is zero.
pub(super) fn and_more(count: u64) -> String {
    match count {
        0 => String::new(),
        count => format!(" and {count} more"),
    }
}

/// Formats `2 missing, 1 drifted`, and omits a number that is zero. `count` includes `missing`.
pub(super) fn drift_counts(count: u64, missing: u64) -> String {
    match (missing, count.saturating_sub(missing)) {
        (0, drifted) => format!("{drifted} drifted"),
        (_, 0) => format!("{missing} missing"),
        (_, drifted) => format!("{missing} missing, {drifted} drifted"),
    }
}

/// Formats a list such as `failed: a, b and 2 more`, or just `4 failed` if no names are known.
pub(super) fn listing(state: &str, names: &Option<Text>, more: u64) -> String {
    match names {
        Some(names) => format!("{state}: {names}{}", and_more(more)),
        None => format!("{more} {state}"),
    }
}

/// Formats a remaining time, rounded up to at least one second.
pub(super) fn duration(milliseconds: u64) -> String {
    let seconds = milliseconds.div_ceil(1_000).max(1);
    match seconds {
        MINUTES_FROM_S.. => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{seconds} s"),
    }
}
