//! Answers: JSON for programs, tables and lines for people.
//!
//! Knows the client API's messages and nothing of how they were got.

pub(crate) mod access;
pub(crate) mod classify;
mod coded;
pub(crate) mod columns;
mod difference;
pub(crate) mod dot;
pub(crate) mod history;
pub(crate) mod json;
pub(crate) mod listing;
pub(crate) mod problems;
pub(crate) mod progress;
mod running;
pub(crate) mod schema;
pub(crate) mod seen;
pub(crate) mod table;
pub(crate) mod text;

use std::io::{self, BufWriter, IsTerminal, Write};

use anneal_client::v1;
use serde::Serialize;

use crate::exit::{Failure, Outcome};
use crate::log;

/// Standard output, buffered; every write can fail, and a closed pipe is not a crash.
pub(crate) struct Out(BufWriter<io::Stdout>);

impl Out {
    /// Standard output from here on.
    pub(crate) fn new() -> Self {
        Self(BufWriter::new(io::stdout()))
    }

    /// One line of text for people.
    pub(crate) fn line(&mut self, text: &str) -> Outcome {
        writeln!(self.0, "{}", text::printable(text))?;
        Ok(())
    }

    /// Text for people.
    pub(crate) fn text(&mut self, text: &str) -> Outcome {
        self.bytes(text::printable(text).as_bytes())
    }

    /// JSON in which nothing is left that a terminal would not show: strings may say it in another way.
    fn escaped(&mut self, json: &str) -> Outcome {
        let mut rest = json;
        while let Some(at) = rest.find(text::misleads) {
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

    /// Bytes as they are.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Outcome {
        self.0.write_all(bytes)?;
        Ok(())
    }

    /// One value as JSON on lines of its own.
    pub(crate) fn json<T: Serialize>(&mut self, value: &T) -> Outcome {
        self.escaped(&serde_json::to_string_pretty(value).map_err(json_failure)?)?;
        writeln!(self.0)?;
        Ok(())
    }

    /// A stack as JSON.
    pub(crate) fn stack(&mut self, stack: v1::Stack, show_secrets: bool) -> Outcome {
        // Before that, they wait for resources, and nothing is wrong.
        if stack.status == "converged" {
            note_missing(&stack.outputs);
        }
        self.json(&json::Stack::new(stack, show_secrets))
    }

    /// Outputs as JSON: nothing but their values.
    pub(crate) fn outputs(&mut self, outputs: Vec<v1::Output>, show_secrets: bool) -> Outcome {
        note_missing(&outputs);
        self.json(&json::outputs(outputs, show_secrets))
    }

    /// One value as JSON on one line, written through at once: the reader of a stream waits for it.
    pub(crate) fn json_line<T: Serialize>(&mut self, value: &T) -> Outcome {
        self.escaped(&serde_json::to_string(value).map_err(json_failure)?)?;
        writeln!(self.0)?;
        self.flush()
    }

    /// Writes through what is buffered.
    pub(crate) fn flush(&mut self) -> Outcome {
        self.0.flush()?;
        Ok(())
    }

    /// The end of an answer: nothing may be lost silently in a buffer.
    pub(crate) fn done(mut self) -> Outcome {
        self.flush()
    }
}

/// A character as JSON writes it by number.
fn utf16(c: char) -> Vec<u16> {
    c.encode_utf16(&mut [0; 2]).to_vec()
}

fn json_failure(error: serde_json::Error) -> Failure {
    Failure::Output(error.into())
}

/// One JSON array that is written as its pages arrive, so that a listing of any length takes little memory.
pub(crate) struct JsonArray {
    empty: bool,
}

impl JsonArray {
    /// An array of which nothing is written yet: if the first page is refused, nobody gets half of one.
    pub(crate) fn new() -> Self {
        Self { empty: true }
    }

    /// One element more.
    pub(crate) fn push<T: Serialize>(&mut self, out: &mut Out, value: &T) -> Outcome {
        out.text(if self.empty { "[\n" } else { ",\n" })?;
        self.empty = false;
        out.escaped(&serde_json::to_string(value).map_err(json_failure)?)
    }

    /// Closes it.
    pub(crate) fn close(self, out: &mut Out) -> Outcome {
        out.line(if self.empty { "[]" } else { "\n]" })
    }
}

/// Tells a failure on standard error; if even that is closed there is nobody left to tell.
pub(crate) fn complain(failure: &Failure) {
    match log::is_for_programs() {
        true => tracing::error!(target: log::SAID, "{failure}"),
        false => note(&failure.to_string()),
    }
}

/// Says why outputs are null: a script may take that for their value.
fn note_missing(outputs: &[v1::Output]) {
    for output in outputs.iter().filter(|output| !output.error.is_empty()) {
        let why = text::indented(&output.error, 2);
        let name = text::cell(&output.name);
        note(&format!("note: output {name} is null: {why}"));
    }
}

/// A line on standard error that belongs to no answer.
pub(crate) fn note(text: &str) {
    match log::is_for_programs() {
        true => tracing::info!(target: log::SAID, "{text}"),
        false => drop(writeln!(io::stderr(), "{}", text::printable(text))),
    }
}

/// Whether a person watches standard output.
pub(crate) fn on_terminal() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}
