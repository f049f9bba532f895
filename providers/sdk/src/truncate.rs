//! Shortens output that is quoted in an error message.
//!
//! The member masks secrets after the provider returns, when truncation may already have removed
//! part of a secret. The remaining part is found only next to an ellipsis, so every cut must be
//! marked.

use anneal_mask::ELLIPSIS;

/// Returns the start of `text`, followed by an ellipsis if the rest was omitted. The ellipsis
/// counts towards `max_bytes`.
pub fn head(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(max_bytes.saturating_sub(ELLIPSIS.len()));
    format!("{}{ELLIPSIS}", &text[..end])
}

/// Returns the end of `text`, preceded by an ellipsis if the rest was omitted. The ellipsis counts
/// towards `max_bytes`.
pub fn tail(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let start = text.ceil_char_boundary(text.len() - max_bytes.saturating_sub(ELLIPSIS.len()));
    format!("{ELLIPSIS}{}", &text[start..])
}

/// Decodes output whose start was discarded, and marks the cut with an ellipsis.
pub fn decode_tail(bytes: &[u8]) -> String {
    // The cut may have split a character.
    let text = String::from_utf8_lossy(bytes);
    format!(
        "{ELLIPSIS}{}",
        text.trim_start_matches(char::REPLACEMENT_CHARACTER)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_truncated_text_has_an_ellipsis() {
        assert_eq!([head("äöüß", 8), tail("äöüß", 8)], ["äöüß", "äöüß"]);
        assert_eq!([head("äöüß", 7), tail("äöüß", 7)], ["äö…", "…üß"]);
        assert_eq!([head("äöüß", 6), tail("äöüß", 6)], ["ä…", "…ß"]);
        assert_eq!(decode_tail(&"äöüß".as_bytes()[3..]), "…üß");
    }
}
