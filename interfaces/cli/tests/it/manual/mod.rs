//! Checks the manual against the product: the generated reference, the examples and all links.
//!
//! `BLESS=1 make test CRATE=cli ONLY=manual::` regenerates the reference and the examples' output.

mod examples;
mod links;
mod reference;
mod resource_types;

use std::fs;
use std::path::{Path, PathBuf};

use anneal_test_support::isolated_command;

const BINARY: &str = env!("CARGO_BIN_EXE_anneal");

fn repository() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

fn is_blessing() -> bool {
    std::env::var_os("BLESS").is_some()
}

/// Runs the binary in an empty directory and returns its standard output.
fn stdout_of(arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut command = isolated_command(BINARY);
    command.current_dir(&directory).env("COLUMNS", "100");
    let output = command.args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Compares a page in `docs/reference/` with the text generated from the code.
fn assert_reference_page(name: &str, body: &str) {
    let path = repository().join("docs/reference").join(name);
    let lines = body.trim_end().lines();
    let body: String = lines.flat_map(|line| [line.trim_end(), "\n"]).collect();
    let generated = format!("<!-- Generated from the code. Do not edit. -->\n\n{body}");
    if is_blessing() {
        return fs::write(path, generated).unwrap();
    }
    let committed = fs::read_to_string(path).unwrap_or_default();
    let mut pairs = committed.lines().zip(generated.lines());
    assert!(
        committed == generated,
        "docs/reference/{name} is out of date; run `BLESS=1 make test CRATE=cli ONLY=manual::`\n{:#?}",
        pairs.find(|(committed, generated)| committed != generated),
    );
}

/// Formats a Markdown table.
fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = format!("| {} |\n|{}\n", header.join(" | "), "---|".repeat(N));
    for row in rows {
        let cells = row.map(|cell| cell.replace('|', "\\|").replace('\n', " "));
        table += &format!("| {} |\n", cells.join(" | "));
    }
    table
}
