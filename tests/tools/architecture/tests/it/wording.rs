//! Measures three signs of unclear wording: doc comments that open with a pronoun, vague words, and
//! project jargon that has a standard equivalent. Each crate is measured separately. All Markdown
//! files form one group, and all Python, JavaScript and shell files form another.
//!
//! The word lists are in `wording.txt`. To fix a failure, name the subject and use the standard
//! term. A synonym that merely evades the list is no clearer.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;

use regex::Regex;

use super::assert_no_violations;
use super::workspace::{self, Crate};

const WORD_LISTS: &str = include_str!("wording.txt");

/// Paths that are not checked, because they hold files and stored messages from earlier releases
/// that must not change.
const EXCLUDED_PATHS: [&str; 2] = ["tests/released", "common/message/src/stored"];

const SCRIPT_EXTENSIONS: [&str; 3] = ["py", "js", "sh"];

const PRONOUN_OPENERS: Limit = Limit {
    symptom: "pronoun openers",
    below: 1,
    per: 100,
    unit: "doc comments",
};
const VAGUE_WORDS: Limit = Limit {
    symptom: "vague words",
    below: 20,
    per: 1_000,
    unit: "words",
};
const HOUSE_WORDS: Limit = Limit {
    symptom: "house words",
    below: 1,
    per: 1_000,
    unit: "lines",
};

/// Minimum sample size for a group of files, such as a crate. Rates such as vague words per 1,000
/// are meaningful only above this many words of prose.
const MIN_SAMPLE_WORDS: usize = 500;

/// Maximum number of offending lines that the failure message prints for each group of files and
/// each kind of wording problem.
const MAX_LISTED_LINES: usize = 40;

/// A limit on how often a wording problem, such as vague words, may occur in a group of files. For
/// example, `below: 20` and `per: 1000` allow fewer than 20 occurrences per 1,000 units of text.
struct Limit {
    symptom: &'static str,
    below: usize,
    per: usize,
    unit: &'static str,
}

struct Vocabulary {
    opener: Regex,
    vague: Regex,
    house: Regex,
    released: Regex,
}

impl Vocabulary {
    fn parse(lists: &str) -> Self {
        let compile = |header: &str, before: &str, after: &str| {
            let patterns: Vec<_> = lists
                .lines()
                .skip_while(|line| *line != header)
                .skip(1)
                .take_while(|line| !line.starts_with('['))
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .collect();
            assert!(!patterns.is_empty(), "the list {header} is empty");
            Regex::new(&format!("{before}(?:{}){after}", patterns.join("|")))
                .expect("valid patterns")
        };
        Self {
            opener: compile("[openers]", "^", r"\b"),
            vague: compile("[vague]", "^", "$"),
            house: compile("[house]", r"\b", r"\b"),
            released: compile("[released]", r"\b", r"\b"),
        }
    }
}

/// Counts one sign of unclear wording, such as vague words, and collects the offending lines.
#[derive(Default)]
struct Tally {
    occurrences: usize,
    /// The denominator of the measured rate: the number of doc comments, words or lines that were
    /// examined.
    sample: usize,
    offending_lines: Vec<String>,
}

impl Tally {
    fn add(&mut self, sample: usize, occurrences: usize, describe_line: impl Fn() -> String) {
        self.sample += sample;
        self.occurrences += occurrences;
        if occurrences > 0 {
            self.offending_lines.push(describe_line());
        }
    }

    fn violation(&self, group: &str, limit: &Limit) -> Option<String> {
        let Self {
            occurrences,
            sample,
            offending_lines,
        } = self;
        let Limit {
            symptom,
            below,
            per,
            unit,
        } = limit;
        if *occurrences == 0 || occurrences * per < below * sample {
            return None;
        }
        let mut report = vec![format!(
            "{group}: {occurrences} {symptom} in {sample} {unit}; the rate must be under {below} per {per}"
        )];
        report.extend(offending_lines.iter().take(MAX_LISTED_LINES).cloned());
        let unlisted = offending_lines.len().saturating_sub(MAX_LISTED_LINES);
        if unlisted > 0 {
            report.push(format!("and {unlisted} more lines"));
        }
        Some(report.join("\n    "))
    }
}

/// The measurements of a group of files.
#[derive(Default)]
struct Measurements {
    openers: Tally,
    vague: Tally,
    house: Tally,
}

impl Measurements {
    fn add_file(&mut self, vocabulary: &Vocabulary, path: &Path, contents: &str) {
        let mut previous_is_doc = false;
        for (number, line) in (1..).zip(contents.lines().map(str::trim)) {
            let describe_line = || format!("{}:{number}: {line}", path.display());
            let (prose, is_doc) = prose_of(path, line);
            if is_doc && !previous_is_doc {
                let is_pronoun = vocabulary.opener.is_match(prose);
                self.openers.add(1, is_pronoun.into(), describe_line);
            }
            previous_is_doc = is_doc;

            let prose = prose.to_lowercase();
            let words: Vec<_> = prose
                .split(|c: char| !c.is_ascii_lowercase() && c != '\'')
                .filter(|word| !word.is_empty())
                .collect();
            let vague = words.iter().filter(|word| vocabulary.vague.is_match(word));
            self.vague.add(words.len(), vague.count(), describe_line);

            let renamable = split_identifiers(&vocabulary.released.replace_all(line, "_"));
            let house = vocabulary.house.find_iter(&renamable).count();
            self.house.add(1, house, describe_line);
        }
    }

    fn violations(&self, group: &str) -> Vec<String> {
        if self.vague.sample <= MIN_SAMPLE_WORDS {
            return Vec::new();
        }
        let violations = [
            self.openers.violation(group, &PRONOUN_OPENERS),
            self.vague.violation(group, &VAGUE_WORDS),
            self.house.violation(group, &HOUSE_WORDS),
        ];
        violations.into_iter().flatten().collect()
    }
}

/// Returns the prose in a trimmed line, and whether that prose belongs to a doc comment. Only the
/// first line of a Python docstring is recognized.
fn prose_of<'a>(path: &Path, line: &'a str) -> (&'a str, bool) {
    let (doc_markers, comment_marker): (&[&str], _) = match extension(path) {
        "md" => return (line, false),
        "py" | "sh" => (&["\"\"\"", "#:"], "# "),
        "js" => (&["/** ", "* "], "//"),
        _ => (&["///", "//!"], "//"),
    };
    let doc = doc_markers
        .iter()
        .find_map(|marker| line.strip_prefix(marker));
    let prose = doc.or_else(|| line.strip_prefix(comment_marker));
    // A lone `"""` closes a string, and must not count as another doc comment.
    let is_doc = doc.is_some() && line != "\"\"\"";
    (prose.unwrap_or_default().trim_start(), is_doc)
}

/// Converts `snake_case`, `kebab-case` and `CamelCase` to separate lower-case words.
fn split_identifiers(line: &str) -> String {
    let mut words = String::with_capacity(line.len());
    let mut previous = ' ';
    for c in line.chars() {
        if previous.is_ascii_lowercase() && c.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(if c == '_' || c == '-' {
            ' '
        } else {
            c.to_ascii_lowercase()
        });
        previous = c;
    }
    words
}

fn extension(path: &Path) -> &str {
    path.extension().and_then(OsStr::to_str).unwrap_or_default()
}

/// Returns the name of the group that `path` belongs to. Wording statistics are computed per group.
///
/// Each crate is a group. Markdown files, scripts, and the remaining files outside any crate form
/// three more groups.
fn group_of<'a>(path: &Path, crates: &'a [Crate]) -> &'a str {
    if SCRIPT_EXTENSIONS.contains(&extension(path)) {
        return "Python, JavaScript and shell files";
    }
    if extension(path) == "md" {
        return "Markdown files";
    }
    crates
        .iter()
        .filter(|member| path.starts_with(&member.directory))
        .max_by_key(|member| member.directory.components().count())
        .map_or("files outside the workspace's crates", |member| {
            &member.name
        })
}

#[test]
fn wording_is_standard_technical_english() {
    let vocabulary = Vocabulary::parse(WORD_LISTS);
    let crates = workspace::crates();
    let mut groups = BTreeMap::<_, Measurements>::new();
    let extensions = [["rs", "proto", "md"], SCRIPT_EXTENSIONS].concat();
    for path in workspace::files(Path::new(""), &extensions) {
        let name = path.to_string_lossy();
        if !EXCLUDED_PATHS.iter().any(|prefix| name.starts_with(prefix)) {
            let group = groups.entry(group_of(&path, &crates)).or_default();
            group.add_file(&vocabulary, &path, &workspace::read(&path));
        }
    }
    let violations: Vec<_> = groups
        .iter()
        .flat_map(|(group, measurements)| measurements.violations(group))
        .collect();
    assert_no_violations(&violations);
}

/// Runs the wording check on `lines`, as if they were the content of the file `path`.
///
/// Uses made-up lists of discouraged words. The real check also scans this file, and would count
/// any real discouraged words in these tests.
fn measure(path: &str, lines: &[&str]) -> Measurements {
    let vocabulary = Vocabulary::parse(
        "[openers]\nFoo\n[vague]\nbar\n# Note.\n[house]\nbaz qux\n[released]\nold_baz_qux\n",
    );
    let mut measurements = Measurements::default();
    measurements.add_file(&vocabulary, Path::new(path), &lines.join("\n"));
    measurements
}

#[test]
fn only_the_first_word_of_a_doc_comment_is_an_opener() {
    let lines = [
        "//! Foo runs.",
        "//! Foo stops.",
        "// Foo",
        "/// Food",
        "",
        "  /// A Foo",
    ];
    let openers = measure("a.rs", &lines).openers;
    assert_eq!((openers.occurrences, openers.sample), (1, 3));
    assert_eq!(openers.offending_lines, ["a.rs:1: //! Foo runs."]);
}

#[test]
fn vague_words_are_counted_in_comments_and_markdown() {
    let lines = ["// Bar, bar's barn", "let bar;"];
    let (rust, markdown) = (measure("a.rs", &lines).vague, measure("a.md", &lines).vague);
    assert_eq!((rust.occurrences, rust.sample), (1, 3));
    assert_eq!((markdown.occurrences, markdown.sample), (2, 5));
}

#[test]
fn script_comments_are_measured() {
    for (path, lines, doc_comments) in [
        ("a.py", ["\"\"\"Foo bar.", "", "\"\"\"", "# bar", "bar"], 1),
        ("a.js", ["/**", " * Foo bar.", " */", "// bar", "bar"], 1),
        ("a.sh", ["#!/bin/bar", "# Foo bar.", "", "# bar", "bar"], 0),
    ] {
        let Measurements { openers, vague, .. } = measure(path, &lines);
        assert_eq!(openers.occurrences, doc_comments, "{path}");
        assert_eq!(openers.sample, doc_comments, "{path}");
        assert_eq!((vague.occurrences, vague.sample), (2, 3), "{path}");
    }
}

#[test]
fn house_words_are_counted_inside_identifiers() {
    let lines = [
        "fn is_baz_qux(_: BazQux) {} // baz-qux",
        "BAZ_QUX",
        "bazqux baz quxx old_baz_qux",
    ];
    let house = measure("a.rs", &lines).house;
    assert_eq!((house.occurrences, house.sample), (4, 3));
}

#[test]
fn rate_at_the_limit_fails_and_lists_the_line() {
    let violations = |total_lines: usize| {
        let mut lines = vec!["Plain text."; total_lines];
        lines[1] = "Baz qux.";
        measure("a.md", &lines).violations("docs")
    };
    let report = "docs: 1 house words in 1000 lines; the rate must be under 1 per 1000\n    \
                  a.md:2: Baz qux.";
    assert_eq!(violations(1_000), [report]);
    assert!(violations(1_001).is_empty());
    assert!(violations(MIN_SAMPLE_WORDS / 2).is_empty());
}
