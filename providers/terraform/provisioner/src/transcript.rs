//! Writes the output of a provisioner to the resource's log, and keeps its tail for the resource's
//! event or failure message.

use anneal_provider_core::{CallContext, CommandLog, terminal, truncate};

/// Number of trailing output bytes that are reported. The text is stored in the replicated log, and
/// must fit in a failure message.
pub(crate) const OUTPUT_MAX_BYTES: usize = 2 * 1024;

/// The output of one provisioner.
pub(crate) struct Transcript {
    log: CommandLog,
    tail: Tail,
    visibility: Visibility,
}

/// When the output may be shown, in order of increasing secrecy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Visibility {
    Always,
    /// An argument is sensitive, and a command may print a part that no mask matches.
    OnFailure,
    /// A secret of the arguments cannot be masked.
    Never,
}

impl Transcript {
    pub(crate) fn start(ctx: &CallContext, provisioner: &str) -> Self {
        Self {
            log: CommandLog::start(ctx, provisioner),
            tail: Tail::default(),
            visibility: Visibility::Always,
        }
    }

    pub(crate) fn add_secrets(&mut self, secrets: &[String]) {
        self.log.add_secrets(secrets);
    }

    pub(crate) fn restrict(&mut self, visibility: Visibility) {
        self.visibility = self.visibility.max(visibility);
    }

    /// Returns the log to which a command may write directly, unless the output is restricted.
    pub(crate) fn log(&self) -> Option<&CommandLog> {
        (self.visibility == Visibility::Always).then_some(&self.log)
    }

    pub(crate) fn mask(&self, message: &str) -> String {
        self.log.mask(message)
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        if self.visibility == Visibility::Always {
            self.log.append(bytes);
        }
        self.push_logged(bytes);
    }

    /// Adds output that the command's guard has already written to the log.
    pub(crate) fn push_logged(&mut self, bytes: &[u8]) {
        self.tail.push(bytes);
    }

    /// Ends the log. Returns the masked tail of the output, with a newline before each line.
    pub(crate) fn end(mut self, is_success: bool) -> String {
        let text = match self.visibility {
            Visibility::OnFailure if is_success => {
                "(the output is hidden, because an argument is sensitive)".to_owned()
            }
            Visibility::Never => {
                "(the output is hidden, because a secret in the arguments cannot be masked)"
                    .to_owned()
            }
            _ => {
                // A secret may contain a control character, or be interrupted by a colour code.
                let masked = self.log.mask(&self.tail.text());
                self.log.mask(&terminal::plain_text(&masked))
            }
        };
        if self.visibility != Visibility::Always {
            self.log.append(format!("{}\n", text.trim_end()).as_bytes());
        }
        let outcome = if is_success { "succeeded" } else { "failed" };
        self.log.end(outcome);
        text.trim().lines().flat_map(|line| ["\n", line]).collect()
    }
}

/// The last `OUTPUT_MAX_BYTES` of a stream.
#[derive(Default)]
struct Tail {
    bytes: Vec<u8>,
    is_truncated: bool,
}

impl Tail {
    fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        let surplus = self.bytes.len().saturating_sub(OUTPUT_MAX_BYTES);
        self.bytes.drain(..surplus);
        self.is_truncated |= surplus > 0;
    }

    fn text(&self) -> String {
        if self.is_truncated {
            return truncate::decode_tail(&self.bytes);
        }
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_secret_can_still_be_masked() {
        let mut tail = Tail::default();
        tail.push(b"swordfish");
        tail.push(&[b'0'; OUTPUT_MAX_BYTES - 5]);
        let masked = anneal_mask::SecretSet::from_iter(["swordfish"]).mask(&tail.text());
        assert!(masked.starts_with("…******000"), "{masked}");
    }
}
