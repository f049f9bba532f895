//! Formats a short excerpt around the first difference between two texts, for drift reports.

/// Maximum length of an excerpt, in characters.
const EXCERPT_CHARS: usize = 64;
/// Number of context characters shown before the first difference.
const CONTEXT_CHARS: usize = 16;
/// Maximum number of continuation bytes in a UTF-8 character.
const MAX_CONTINUATION_BYTES: usize = 3;

/// A slice of a larger text, with its position in that text.
#[derive(Clone, Copy, Debug)]
pub(super) struct TextWindow<'a> {
    pub(super) text: &'a str,
    /// Byte offset of the slice in the full text.
    pub(super) offset: usize,
    /// Length of the full text, in bytes.
    pub(super) total_len: usize,
}

impl<'a> TextWindow<'a> {
    /// Creates a window that covers all of `text`.
    pub(super) fn whole(text: &'a str) -> Self {
        Self {
            text,
            offset: 0,
            total_len: text.len(),
        }
    }

    /// Creates a window from raw file bytes, dropping partial characters at either end. Returns
    /// `None` for binary data.
    pub(super) fn from_bytes(bytes: &'a [u8], from: usize, length: usize) -> Option<Self> {
        let continues = |byte: &&u8| **byte & 0b1100_0000 == 0b1000_0000;
        let cut = bytes
            .iter()
            .take(MAX_CONTINUATION_BYTES)
            .take_while(continues);
        let cut = if from > 0 { cut.count() } else { 0 };
        let bytes = &bytes[cut..];
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => text,
            Err(error) if error.error_len().is_none() => {
                std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
            }
            Err(_) => return None,
        };
        let binary = |char: char| char.is_control() && !matches!(char, '\n' | '\r' | '\t');
        (!text.contains(binary)).then_some(Self {
            text,
            offset: from + cut,
            total_len: length,
        })
    }

    /// Returns the full text if it is short enough. Otherwise returns the characters around the
    /// byte offset `differs_at`, followed by the total length and the offset.
    pub(super) fn excerpt(self, differs_at: usize) -> String {
        let Self {
            text,
            offset: from,
            total_len: length,
        } = self;
        let is_whole = text.len() == length;
        if is_whole && text.chars().count() <= EXCERPT_CHARS {
            return text.to_owned();
        }
        let at = text.floor_char_boundary(differs_at.saturating_sub(from));
        let before = text[..at].char_indices().rev().take(CONTEXT_CHARS).last();
        let begin = before.map_or(at, |(begin, _)| begin);
        let shown: String = text[begin..].chars().take(EXCERPT_CHARS).collect();
        let left = if from + begin > 0 { "…" } else { "" };
        let right = if from + begin + shown.len() < length {
            "…"
        } else {
            ""
        };
        format!("{left}{shown}{right} ({length} bytes, first difference at byte {differs_at})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_shortened_around_the_difference() {
        assert_eq!(TextWindow::whole("short").excerpt(2), "short");
        let text = format!("{}X{}", "ä".repeat(1000), "b".repeat(1000));
        let expected = format!(
            "…{}X{}… (3001 bytes, first difference at byte 2000)",
            "ä".repeat(16),
            "b".repeat(47)
        );
        assert_eq!(TextWindow::whole(&text).excerpt(2000), expected);
        // The excerpt is unchanged if only part of the text is loaded, even if that part starts in
        // the middle of a character.
        let part = TextWindow::from_bytes(&text.as_bytes()[1001..], 1001, text.len()).unwrap();
        assert_eq!(part.excerpt(2000), expected);
        // If the first difference is just past the end of the text, the excerpt shows the last
        // characters.
        assert_eq!(
            TextWindow::whole(&text).excerpt(text.len()),
            format!(
                "…{} (3001 bytes, first difference at byte 3001)",
                "b".repeat(16)
            )
        );
    }

    #[test]
    fn binary_data_has_no_excerpt() {
        assert!(TextWindow::from_bytes(b"\x7fELF\x02\x01\x00", 0, 7).is_none());
        assert!(TextWindow::from_bytes(b"caf\xe9 au lait", 0, 12).is_none());
        assert!(TextWindow::from_bytes("é".as_bytes().get(..1).unwrap(), 0, 2).is_some());
    }
}
