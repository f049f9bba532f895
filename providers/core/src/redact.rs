//! Finds and replaces known secrets in a message.

use std::{collections::HashMap, ops::Range};

use serde_json::Value;

use crate::truncate::MARKERS;

/// Minimum length of a secret, or of part of a secret, that is masked. Shorter strings would match
/// unrelated text.
pub(crate) const SECRET_MIN_BYTES: usize = 4;

/// Replaces each of `secrets` in `text` with `mask`. Also finds secrets that are trimmed, escaped as
/// JSON, or shortened by [`truncate`](crate::truncate).
pub fn redact<'a>(text: &str, secrets: impl IntoIterator<Item = &'a String>, mask: &str) -> String {
    // Find every match first, because masking a secret could break up an overlapping secret.
    let mut matches = Vec::new();
    let cuts = Cuts::find(text);
    for secret in secrets {
        let quoted = Value::from(secret.as_str()).to_string();
        let mut forms = vec![secret.trim(), secret, &quoted[1..quoted.len() - 1]];
        forms.dedup();
        forms.retain(|form| form.len() >= SECRET_MIN_BYTES);
        for form in forms {
            matches.extend(text.match_indices(form).map(|(at, _)| at..at + form.len()));
            cuts.find_fragments(form.as_bytes(), &mut matches);
        }
    }
    matches.sort_unstable_by_key(|found| found.start);
    let (mut masked, mut end) = (String::new(), 0);
    for found in matches {
        if found.start >= end {
            masked.extend([&text[end..found.start], mask]);
        }
        end = end.max(found.end);
    }
    masked + &text[end..]
}

/// The truncation markers in a message. The markers are indexed by the adjacent bytes, because a log
/// may have an ellipsis on every line.
struct Cuts<'a> {
    text: &'a [u8],
    /// The start offsets of the markers, by the preceding bytes.
    starts: HashMap<&'a [u8], Vec<usize>>,
    /// The end offsets of the markers, by the following bytes.
    ends: HashMap<&'a [u8], Vec<usize>>,
}

impl<'a> Cuts<'a> {
    fn find(message: &'a str) -> Self {
        let text = message.as_bytes();
        let mut cuts = Self {
            text,
            starts: HashMap::new(),
            ends: HashMap::new(),
        };
        for (start, marker) in MARKERS
            .iter()
            .flat_map(|marker| message.match_indices(marker))
        {
            let end = start + marker.len();
            if let Some(before) = text[..start].last_chunk::<SECRET_MIN_BYTES>() {
                cuts.starts.entry(before).or_default().push(start);
            }
            if let Some(after) = text[end..].first_chunk::<SECRET_MIN_BYTES>() {
                cuts.ends.entry(after).or_default().push(end);
            }
        }
        cuts
    }

    /// Finds each prefix of `secret` directly before a marker, and each suffix directly after a
    /// marker.
    fn find_fragments(&self, secret: &[u8], matches: &mut Vec<Range<usize>>) {
        for (at, window) in secret.windows(SECRET_MIN_BYTES).enumerate() {
            let (prefix, suffix) = (&secret[..at + SECRET_MIN_BYTES], &secret[at..]);
            for &start in self.starts.get(window).into_iter().flatten() {
                if self.text[..start].ends_with(prefix) {
                    matches.push(start - prefix.len()..start);
                }
            }
            for &end in self.ends.get(window).into_iter().flatten() {
                if self.text[end..].starts_with(suffix) {
                    matches.push(end..end + suffix.len());
                }
            }
        }
    }
}
