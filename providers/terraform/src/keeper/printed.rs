//! The end of what a provider has printed, for messages. Secrets may be in it, so it stands in memory only.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

/// So much is kept: the panic of a Go program with many goroutines begins within it.
const KEPT_BYTES: usize = 256 * 1024;
/// So much of it stands in a message.
const TOLD_BYTES: usize = 2 * 1024;
/// How the last words of a Go program begin.
const LAST_WORDS: [&str; 2] = ["panic: ", "fatal error: "];

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Printed(Arc<Mutex<VecDeque<u8>>>);

impl Printed {
    pub(super) fn add(&self, bytes: &[u8]) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fitting = &bytes[bytes.len().saturating_sub(KEPT_BYTES)..];
        let excess = (kept.len() + fitting.len()).saturating_sub(KEPT_BYTES);
        kept.drain(..excess);
        kept.extend(fitting);
    }

    /// What a message should tell of it: a panic from its beginning, else the last lines. Empty if there is nothing.
    pub(super) fn told(&self) -> String {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let text = String::from_utf8_lossy(kept.make_contiguous()).into_owned();
        // The rest of a line whose beginning was dropped does not tell whom it was for.
        let cut = usize::from(kept.len() == KEPT_BYTES);
        drop(kept);
        let lines: Vec<String> = text.lines().skip(cut).filter_map(line).collect();
        let panic = lines
            .iter()
            .position(|line| LAST_WORDS.iter().any(|begin| line.starts_with(begin)));
        if let Some(panic) = panic {
            let told = lines[panic..].join("\n");
            return told[..told.floor_char_boundary(TOLD_BYTES)]
                .trim_end()
                .to_owned();
        }
        let told = lines.join("\n");
        let from = told.ceil_char_boundary(told.len().saturating_sub(TOLD_BYTES));
        told[from..].trim().to_owned()
    }
}

/// A line for people: what a structured one says, unless it is there for the provider's developers only.
fn line(line: &str) -> Option<String> {
    let Ok(Value::Object(entry)) = serde_json::from_str(line) else {
        // Go's logger puts a date and a time before the level.
        let mut first = line.split_whitespace().take(3);
        let is_detail = first.any(|word| matches!(word, "[INFO]" | "[DEBUG]" | "[TRACE]"));
        return (!is_detail && !line.trim().is_empty()).then(|| line.to_owned());
    };
    let text = |name: &str| entry.get(name).and_then(Value::as_str);
    let Some(message) = text("@message") else {
        return Some(line.to_owned());
    };
    match text("@level") {
        Some("trace" | "debug") => None,
        _ => Some(match text("error") {
            Some(error) => format!("{message}: {error}"),
            None => message.to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_told_from_its_beginning_and_else_the_end_of_what_people_should_know() {
        let printed = Printed::default();
        printed.add(b"2025/01/02 03:04:05 [DEBUG] waiting\n[TRACE] more\n");
        assert_eq!(printed.told(), "");
        printed.add(b"{\"@level\":\"debug\",\"@message\":\"details\"}\n");
        printed.add(
            b"{\"@level\":\"error\",\"@message\":\"no region\",\"error\":\"none set\"}\nplain\n",
        );
        assert_eq!(printed.told(), "no region: none set\nplain");
        printed.add(&[b'x'; 2 * KEPT_BYTES]);
        assert_eq!(printed.told(), "");
        printed.add(b"\npanic: out of luck\n\ngoroutine 1 [running]:\n");
        printed.add(&b"main.main()\n".repeat(1_000));
        let told = printed.told();
        assert!(
            told.starts_with("panic: out of luck\ngoroutine 1"),
            "{told}"
        );
        assert!(told.len() <= TOLD_BYTES);
    }
}
