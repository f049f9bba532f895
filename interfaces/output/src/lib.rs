//! Formats command output as JSON or as human-readable tables and text.
//!
//! This crate depends on the client API's message types, but not on how they are fetched.

pub mod access;
mod coded;
pub mod columns;
mod difference;
pub mod dot;
pub mod events;
pub mod found;
pub mod held;
pub mod history;
pub mod issuer;
pub mod json;
pub mod listing;
pub mod log;
pub mod markdown;
pub mod monitoring;
pub mod plan;
pub mod plan_json;
pub mod plan_status;
pub mod progress;
pub mod readers;
pub mod repository;
pub mod review;
pub mod review_key;
mod running;
pub mod schema;
pub mod stream;
pub mod table;
pub mod unresolved;

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::Arc;

use anneal_client::v1;
pub use anneal_report::{
    address, classify, duration, exit, own_changes, problems, summary, text, tracker,
};
use serde::Serialize;

use crate::address::with_addresses;
use crate::exit::{Failure, Outcome};

/// The output formats that every command supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputFormat {
    /// Human-readable text and tables.
    Table,
    /// JSON: an array for a listing, an object for a single item, and one object per line for a
    /// stream.
    Json,
}

/// Buffered standard output. Writes return errors instead of panicking on a closed pipe.
pub struct Out(BufWriter<Box<dyn Write + Send + Sync>>);

impl Default for Out {
    fn default() -> Self {
        Self::new()
    }
}

impl Out {
    pub fn new() -> Self {
        if stream::replaces_text() {
            return Self(BufWriter::new(Box::new(io::sink())));
        }
        Self(BufWriter::new(Box::new(io::stdout())))
    }

    /// Writes to `file` instead of standard output.
    pub fn of_file(file: Arc<File>) -> Self {
        Self(BufWriter::new(Box::new(file)))
    }

    /// Writes a line of text, replacing characters that are unsafe for a terminal.
    pub fn line(&mut self, text: &str) -> Outcome {
        writeln!(self.0, "{}", text::printable(text))?;
        Ok(())
    }

    /// Writes text, replacing characters that are unsafe for a terminal.
    pub fn text(&mut self, text: &str) -> Outcome {
        self.bytes(text::printable(text).as_bytes())
    }

    /// Writes JSON text, encoding characters that are unsafe for a terminal as `\uXXXX` escapes.
    fn write_escaped_json(&mut self, json: &str) -> Outcome {
        let mut rest = json;
        while let Some(at) = rest.find(text::is_unsafe_char) {
            let (before, from) = rest.split_at(at);
            self.bytes(before.as_bytes())?;
            let mut following = from.chars();
            for unit in following.next().into_iter().flat_map(utf16) {
                write!(self.0, "\\u{unit:04x}")?;
            }
            rest = following.as_str();
        }
        self.bytes(rest.as_bytes())
    }

    /// Writes raw bytes without sanitizing them.
    pub fn bytes(&mut self, bytes: &[u8]) -> Outcome {
        self.0.write_all(bytes)?;
        Ok(())
    }

    /// Writes a value as pretty-printed JSON, followed by a newline.
    pub fn json<T: Serialize>(&mut self, value: &T) -> Outcome {
        self.write_escaped_json(&serde_json::to_string_pretty(value).map_err(json_failure)?)?;
        writeln!(self.0)?;
        Ok(())
    }

    /// Writes a stack as JSON.
    pub fn stack(&mut self, stack: v1::Stack, show_secrets: bool) -> Outcome {
        // Explain missing outputs only for a converged stack. Before that, missing outputs are
        // normal.
        if stack.status == "converged" {
            note_missing_outputs(&stack.outputs);
        }
        self.json(&json::Stack::new(stack, show_secrets))
    }

    /// Writes a value as a single line of JSON, and flushes so that stream consumers receive the
    /// line immediately.
    pub fn json_line<T: Serialize>(&mut self, value: &T) -> Outcome {
        self.write_escaped_json(&serde_json::to_string(value).map_err(json_failure)?)?;
        writeln!(self.0)?;
        self.flush()
    }

    pub fn flush(&mut self) -> Outcome {
        self.0.flush()?;
        Ok(())
    }

    /// Flushes the buffer and reports any error, which dropping the writer would discard.
    pub fn finish(mut self) -> Outcome {
        self.flush()
    }
}

/// Returns the UTF-16 code units of a character, as needed for JSON escapes.
fn utf16(c: char) -> Vec<u16> {
    c.encode_utf16(&mut [0; 2]).to_vec()
}

fn json_failure(error: serde_json::Error) -> Failure {
    Failure::Output(error.into())
}

/// Writes a JSON array incrementally, so that a listing of any length uses little memory.
pub struct JsonArray {
    empty: bool,
}

impl Default for JsonArray {
    fn default() -> Self {
        Self::new()
    }
}

impl JsonArray {
    /// Creates an array writer. The opening bracket is deferred, so that a failure on the first
    /// page leaves no partial output.
    pub fn new() -> Self {
        Self { empty: true }
    }

    /// Appends an element.
    pub fn push<T: Serialize>(&mut self, out: &mut Out, value: &T) -> Outcome {
        out.text(if self.empty { "[\n" } else { ",\n" })?;
        self.empty = false;
        out.write_escaped_json(&serde_json::to_string(value).map_err(json_failure)?)
    }

    /// Writes the closing bracket, or `[]` if the array is empty.
    pub fn close(self, out: &mut Out) -> Outcome {
        out.line(if self.empty { "[]" } else { "\n]" })
    }
}

/// Prints a failure to standard error. Write errors are ignored.
pub fn print_failure(failure: &Failure) {
    if stream::is_enabled() {
        stream::error(&failure.to_string(), None);
    }
    if stream::replaces_text() {
        return;
    }
    if log::is_json_only() {
        tracing::error!(target: log::LIFECYCLE_TARGET, "{failure}")
    } else {
        note(&with_addresses(&failure.to_string()))
    }
}

/// Prints the reason for each missing output, because a script could mistake `null` for the actual
/// value.
fn note_missing_outputs(outputs: &[v1::Output]) {
    for output in outputs.iter().filter(|output| !output.error.is_empty()) {
        let reason = text::indented(&with_addresses(&output.error), 2);
        let name = text::cell(&output.name);
        note(&format!("note: output {name} is null: {reason}"));
    }
}

/// Prints a diagnostic line to standard error, or to the log if the member logs JSON.
pub fn note(text: &str) {
    if log::is_json_only() {
        tracing::info!(target: log::LIFECYCLE_TARGET, "{text}")
    } else {
        drop(writeln!(io::stderr(), "{}", text::printable(text)))
    }
}

/// Like [`note`], for a warning.
pub fn warn(problem: &str) {
    note(&format!("warning: {problem}"));
}

/// Returns `true` if standard output is an interactive terminal.
pub fn is_interactive() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}
