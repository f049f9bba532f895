//! Detects and redacts secrets in the values and messages that providers return.
//!
//! Detection is based on string matching, so it works regardless of how a secret passed through the
//! provider.

use std::ops::Range;

use anneal_provider::{Values, truncate};
use serde_json::Value as Json;

/// Minimum length for substring matching. A shorter secret would match by chance, so it must equal
/// the whole value.
const MIN_SUBSTRING_CHARS: usize = 4;
/// Replacement text for a redacted secret.
const MASK: &str = "***";

/// Known schemes of the `Authorization` header. For `Bearer abc`, the token `abc` is also masked by
/// itself, because servers may echo a token without its scheme.
const AUTHORIZATION_SCHEMES: [&str; 5] = ["ApiKey", "Basic", "Bearer", "OAuth", "Token"];

/// The secrets among a resource's properties.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// Strings that must be redacted.
    pub texts: Vec<String>,
    /// JSON pointers to the secret properties.
    pub at: Vec<String>,
}

impl Secrets {
    /// Collects the secret values from `properties`. `pointers` holds the JSON pointer of each
    /// secret.
    pub fn at(properties: &Values, pointers: &[String]) -> Self {
        let texts = match pointers.is_empty() {
            true => Vec::new(),
            false => texts_at(&properties.clone().into(), pointers),
        };
        Self {
            texts,
            at: pointers.to_vec(),
        }
    }

    /// Returns whether `property` is secret or contains a secret.
    pub fn covers_property(&self, property: &str) -> bool {
        self.at.iter().any(|pointer| {
            let rest = pointer
                .strip_prefix('/')
                .and_then(|rest| rest.strip_prefix(property));
            pointer.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

/// Returns the strings found at the given JSON pointers into `properties`.
pub fn texts_at(properties: &Json, pointers: &[String]) -> Vec<String> {
    let pointed = pointers
        .iter()
        .filter_map(|pointer| properties.pointer(pointer));
    pointed.flat_map(texts_of).collect()
}

/// Returns the strings to redact for a value that is entirely secret.
pub fn texts_of(secret: &Json) -> Vec<String> {
    let mut texts = Vec::new();
    visit_scalars(secret, &mut |text| {
        texts.push(text.to_owned());
        texts.extend(credentials_in(text).map(str::to_owned));
    });
    texts
}

/// Returns the credentials in an `Authorization` header value, without the scheme.
fn credentials_in(header: &str) -> Option<&str> {
    let (scheme, credentials) = header.split_once(' ')?;
    let mut schemes = AUTHORIZATION_SCHEMES.iter();
    let is_header = schemes.any(|known| known.eq_ignore_ascii_case(scheme));
    Some(credentials.trim()).filter(|it| is_header && !it.is_empty())
}

/// Returns whether `value` contains any of `secrets`.
pub fn contains_secret(value: &Json, secrets: &[String]) -> bool {
    let mut found = false;
    visit_scalars(value, &mut |text| {
        found |= secrets.iter().any(|secret| {
            text == secret || (is_distinctive(secret) && text.contains(secret.as_str()))
        });
    });
    found
}

/// Replaces all secrets in a message with `***`, including secrets that were cut short by
/// [`truncate`].
pub fn masked(text: String, secrets: &[String]) -> String {
    if secrets.contains(&text) {
        return MASK.to_owned();
    }
    // Find every match first, because masking a secret could break up an overlapping secret.
    let mut matches = Vec::new();
    let pieces = truncated_pieces(&text);
    for secret in secrets.iter().filter(|secret| is_distinctive(secret)) {
        // Providers often trim their output, or quote their input as JSON.
        let quoted = Json::from(secret.as_str()).to_string();
        let mut forms = vec![secret.trim(), secret, &quoted[1..quoted.len() - 1]];
        forms.dedup();
        for form in forms.into_iter().filter(|form| is_distinctive(form)) {
            matches.extend(text.match_indices(form).map(|(at, _)| at..at + form.len()));
            for piece in &pieces {
                matches.extend(fragments(&text, piece.clone(), form));
            }
        }
    }
    matches.sort_unstable_by_key(|found| found.start);
    let (mut masked, mut end) = (String::new(), 0);
    for found in matches {
        if found.start >= end {
            masked.extend([&text[end..found.start], MASK]);
        }
        end = end.max(found.end);
    }
    masked + &text[end..]
}

/// Returns whether `text` is long enough that a substring match is unlikely to be a coincidence.
fn is_distinctive(text: &str) -> bool {
    text.chars().nth(MIN_SUBSTRING_CHARS - 1).is_some()
}

/// Returns the ranges of `text` that lie before, between and after truncation markers.
fn truncated_pieces(text: &str) -> Vec<Range<usize>> {
    let mut pieces = Vec::new();
    for marker in truncate::MARKERS {
        let mut start = 0;
        for piece in text.split(marker).filter(|piece| piece.len() < text.len()) {
            pieces.push(start..start + piece.len());
            start += piece.len() + marker.len();
        }
    }
    pieces
}

/// Finds the end of `secret` at the start of a piece of `text`, and the start of `secret` at the end
/// of the piece. The start and the end of `text` itself are not cuts, so they are not searched.
fn fragments(text: &str, range: Range<usize>, secret: &str) -> impl Iterator<Item = Range<usize>> {
    let Range { start, end } = range;
    let piece = &text[range];
    let lengths = (1..=piece.len().min(secret.len())).rev();
    let mut heads = lengths.clone().filter_map(|length| piece.get(..length));
    let mut tails = lengths.filter_map(|length| piece.get(piece.len() - length..));
    let head = heads.find(|head| start > 0 && secret.ends_with(head));
    let tail = tails.find(|tail| end < text.len() && secret.starts_with(tail));
    let head = head.map(|head| start..start + head.len());
    let tail = tail.map(|tail| end - tail.len()..end);
    let found = head.into_iter().chain(tail);
    found.filter(|found| is_distinctive(&text[found.clone()]))
}

/// Calls `visit` for every string and number in `value`. Nulls, booleans and empty strings cannot
/// be secret and are skipped.
fn visit_scalars(value: &Json, visit: &mut impl FnMut(&str)) {
    match value {
        Json::Null | Json::Bool(_) => {}
        Json::Number(number) => visit(&number.to_string()),
        Json::String(text) if text.is_empty() => {}
        Json::String(text) => visit(text),
        Json::Array(items) => items.iter().for_each(|item| visit_scalars(item, visit)),
        Json::Object(entries) => entries.values().for_each(|item| visit_scalars(item, visit)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn detects_secret_in_nested_value() {
        let properties = json!({"user": "admin", "login": {"password": "swordfish", "pin": 12}});
        let secrets = texts_at(&properties, &["/login".to_owned()]);
        assert!(contains_secret(
            &json!({"url": ["http://admin:swordfish@x"]}),
            &secrets
        ));
        assert!(contains_secret(&json!("12"), &secrets));
        assert!(!contains_secret(&json!("admin, 1234, swordfis"), &secrets));
        assert!(!contains_secret(&json!(null), &secrets));
    }

    #[test]
    fn redacts_secrets_in_error_messages() {
        let secrets = ["sword\nfish".to_owned(), "12".to_owned()];
        let masked = |text: &str| masked(text.to_owned(), &secrets);
        assert_eq!(masked("bad password sword\nfish!"), "bad password ***!");
        assert_eq!(masked(r#"got "sword\nfish""#), r#"got "***""#);
        assert_eq!(
            masked("exit code 12"),
            "exit code 12",
            "short secrets are not matched as substrings"
        );
        assert_eq!(masked("12"), "***");
    }

    #[test]
    fn redacts_overlapping_and_trimmed_secrets() {
        let secrets = ["sword", "swordfish", "fishcake", "private key\n"].map(str::to_owned);
        let masked = |text: &str| masked(text.to_owned(), &secrets);
        assert_eq!(masked("a swordfish, a swordfishcake"), "a ***, a ***");
        assert_eq!(masked("invalid: private key"), "invalid: ***");
    }

    #[test]
    fn redacts_secret_wherever_it_is_truncated() {
        let secrets = ["ÄBCDEFGH\nIJKLMNÖP".to_owned()];
        let output = format!("before {} after", secrets[0]);
        for max in 0..=output.len() {
            for cut in [truncate::head(&output, max), truncate::tail(&output, max)] {
                let message = masked(format!("failed: {cut}"), &secrets);
                let visible = message.matches(char::is_uppercase).count();
                assert!(visible < MIN_SUBSTRING_CHARS, "{message}");
            }
        }
        let masked = |text: &str| masked(text.to_owned(), &secrets);
        assert_eq!(masked("a ÄBCDE\n[…]\nLMNÖP b"), "a ***\n[…]\n*** b");
        assert_eq!(masked("LMNÖP … ÄBCDE"), "LMNÖP … ÄBCDE");
    }

    #[test]
    fn property_is_secret_if_pointer_is_within_it() {
        let secrets = Secrets {
            texts: Vec::new(),
            at: vec!["/content".to_owned(), "/login/password".to_owned()],
        };
        assert!(secrets.covers_property("content") && secrets.covers_property("login"));
        assert!(!secrets.covers_property("path") && !secrets.covers_property("cont"));
    }
}
