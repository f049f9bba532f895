//! Collects the output of a provisioner for the resource's event or failure message.

use anneal_provider::truncate;

/// Number of trailing output bytes that are reported. The text is stored in the replicated log, and
/// must fit in a failure message.
const OUTPUT_MAX_BYTES: usize = 2 * 1024;

/// A buffer that keeps the last `OUTPUT_MAX_BYTES` of a provisioner's output.
#[derive(Default)]
pub(crate) struct Transcript {
    tail: Vec<u8>,
    is_truncated: bool,
    /// Whether to hide all output because an argument is sensitive. Masking the secret is not
    /// enough, because a command can print it in a transformed form.
    pub(crate) is_sensitive: bool,
}

impl Transcript {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.tail.extend(bytes);
        let surplus = self.tail.len().saturating_sub(OUTPUT_MAX_BYTES);
        self.tail.drain(..surplus);
        self.is_truncated |= surplus > 0;
    }

    /// Returns `None` if the provisioner printed nothing.
    pub(crate) fn text(&self) -> Option<String> {
        let text = match self.is_truncated {
            true => truncate::decode_tail(&self.tail),
            false => String::from_utf8_lossy(&self.tail).into_owned(),
        };
        let text = text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "");
        match text.trim() {
            "" => None,
            _ if self.is_sensitive => Some("(output hidden: an argument is sensitive)".to_owned()),
            text => Some(text.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_secret_can_still_be_masked() {
        let mut transcript = Transcript::default();
        transcript.push(b"swordfish");
        transcript.push(&[b'0'; OUTPUT_MAX_BYTES - 5]);
        let text = transcript.text().unwrap();
        let masked = anneal_provider::redact(&text, &["swordfish".to_owned()], "***");
        assert!(masked.starts_with("…***000"), "{masked}");
    }
}
