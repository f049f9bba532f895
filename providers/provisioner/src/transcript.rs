//! Collects the output of a provisioner for the resource's event or failure message.

/// Number of trailing output bytes that are reported. The text is stored in the replicated log, and
/// must fit in a failure message.
const OUTPUT_MAX_BYTES: usize = 2 * 1024;

/// A buffer that keeps the last `OUTPUT_MAX_BYTES` of a provisioner's output.
#[derive(Default)]
pub(crate) struct Transcript {
    tail: Vec<u8>,
    /// Whether to hide all output because an argument is sensitive. Masking the secret is not
    /// enough, because a command can print it in a transformed form.
    pub(crate) is_sensitive: bool,
}

impl Transcript {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.tail.extend(bytes);
        let surplus = self.tail.len().saturating_sub(OUTPUT_MAX_BYTES);
        self.tail.drain(..surplus);
    }

    /// Returns `None` if the provisioner printed nothing.
    pub(crate) fn text(&self) -> Option<String> {
        let text = String::from_utf8_lossy(&self.tail);
        let text = text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "");
        match text.trim() {
            "" => None,
            _ if self.is_sensitive => Some("(output hidden: an argument is sensitive)".to_owned()),
            text => Some(text.to_owned()),
        }
    }
}
