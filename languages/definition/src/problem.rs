//! Diagnostics for source documents. Each problem has a position, a message and an optional
//! spelling suggestion. This module does not depend on the template language.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::budget;
use crate::problem_code::{ProblemCode, ProblemMessage};

/// A position in a source document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Line number, starting at 1. Zero if the problem has no position.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
}

/// Whether a problem stops the compilation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The compilation fails.
    Error,
    /// The compilation can still succeed.
    Warning,
}

/// An error or warning in a source document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The document's name, as given by the caller.
    pub source: Arc<str>,
    /// Line number, starting at 1. Zero if the problem has no position.
    pub line: u32,
    /// Column in characters, starting at 1.
    pub column: u32,
    /// The path of the field, such as `resources.web.properties.port`.
    pub path: String,
    /// The path from the root template to the nested template that contains the problem, such as
    /// `resources.web<page.yaml>`. Empty for a problem in the root template.
    pub within: String,
    /// The message, without the position and the suggestion.
    pub message: String,
    /// A stable code that identifies the kind of problem.
    pub code: ProblemCode,
    /// The values that the message mentions, by name.
    pub arguments: BTreeMap<String, String>,
    /// The closest valid name, for a misspelt name.
    pub suggestion: Option<String>,
    /// Whether the problem is an error or a warning.
    pub severity: Severity,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.source)?;
        if self.line > 0 {
            write!(f, ":{}:{}", self.line, self.column)?;
        }
        f.write_str(": ")?;
        if self.severity == Severity::Warning {
            f.write_str("warning: ")?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)?;
        match &self.suggestion {
            Some(word) => write!(f, "; did you mean {word}?"),
            None => Ok(()),
        }
    }
}

/// The problems of a failed compilation, sorted by position and truncated to
/// [`Limits::problems`](crate::Limits).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    /// The first problems, up to the limit.
    pub list: Vec<Problem>,
    /// The total number of problems, including those not listed.
    pub total: usize,
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in &self.list {
            writeln!(f, "{problem}")?;
        }
        if self.total > self.list.len() {
            writeln!(f, "and {} more", self.total - self.list.len())?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}

/// Size of the problem buffer, as a multiple of the number of problems shown to the user. Problems
/// are not found in source order, so the collector keeps extra problems, sorts them and shows the
/// earliest.
const BUFFERED_PER_LISTED: usize = 10;
/// Maximum number of problems that get a spelling suggestion, as a multiple of the number of
/// problems shown to the user. Each suggestion can take several milliseconds.
const SUGGESTED_PER_LISTED: usize = 2;
/// Maximum number of candidates compared for a suggestion. The search is linear, and a stack can
/// have 10^6 names.
const SUGGESTION_CANDIDATES: usize = 10_000;
/// Minimum Jaro-Winkler similarity for a suggestion.
const SUGGESTION_SIMILARITY: f64 = 0.8;

/// Maximum length of the words compared for a suggestion, in bytes: the comparison is quadratic.
const SUGGESTION_BYTES: usize = 256;
/// Maximum length of a problem's message or path, in bytes. Either could otherwise quote a value of
/// many megabytes.
const MESSAGE_BYTES: usize = 16 << 10;

/// Collects a bounded number of problems.
#[derive(Debug)]
pub struct Collector {
    /// The sources in reporting order, as `(name, has_positions)` pairs. Positions in generated
    /// sources mean nothing to the user.
    sources: Vec<(Arc<str>, bool)>,
    buffered: Vec<(usize, Problem)>,
    errors: usize,
    warnings: usize,
    listed: usize,
    /// The path to the nested template being compiled, such as `resources.web<page.yaml>`. Empty
    /// for the root template.
    within: String,
    /// The error reported when the budget ran out. Any later problems are side effects of it.
    over_budget: Option<Problem>,
    /// Whether the `over_budget` error already mentions an include cycle. Set by `blame_cycle`.
    names_cycle: bool,
}

/// Index of a source text in its collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceId(usize);

/// Marker for an error that has already been added to the collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reported;

/// A position in a [`Collector`]'s list of problems. The errors reported after this position can be
/// removed again with `withdraw`.
#[derive(Clone, Copy, Debug)]
pub struct Checkpoint {
    buffered: usize,
    errors: usize,
}

/// An error that was withdrawn from a [`Collector`], and can be reported later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WithdrawnError {
    source: usize,
    /// The error that was removed from the collector.
    pub problem: Problem,
}

impl Collector {
    pub fn new(listed: usize) -> Self {
        Self {
            sources: Vec::new(),
            buffered: Vec::new(),
            errors: 0,
            warnings: 0,
            listed,
            within: String::new(),
            over_budget: None,
            names_cycle: false,
        }
    }

    /// Enters the nested template of `resource`, so that subsequent problems include that resource
    /// in their location. Returns the previous context, to be passed to [`Self::leave`].
    pub fn enter(&mut self, resource: &str) -> String {
        let dot = if self.within.is_empty() { "" } else { "." };
        let inner = format!("{}{dot}{resource}", self.within);
        std::mem::replace(&mut self.within, inner)
    }

    /// Restores the context that [`Self::enter`] returned.
    pub fn leave(&mut self, outer: String) {
        self.within = outer;
    }

    pub fn source(&mut self, name: &str) -> SourceId {
        self.sources.push((Arc::from(name), true));
        SourceId(self.sources.len() - 1)
    }

    /// Returns whether the user wrote the source, so that its positions are meaningful.
    pub fn has_positions(&self, source: SourceId) -> bool {
        self.sources[source.0].1
    }

    /// Registers a generated source, whose problems are reported without positions.
    pub fn generated_source(&mut self, name: &str) -> SourceId {
        self.sources.push((Arc::from(name), false));
        SourceId(self.sources.len() - 1)
    }

    /// Returns whether the buffer has room for a new problem. The caller must increment `errors` or
    /// `warnings` first. The two have separate limits, so that warnings never displace an error.
    fn has_room(&self, severity: Severity) -> bool {
        let count = match severity {
            Severity::Error => self.errors,
            Severity::Warning => self.warnings,
        };
        count <= self.listed * BUFFERED_PER_LISTED
    }

    /// Marks the current end of the problem list, so that [`Self::withdraw`] can remove the errors
    /// reported after this point.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            buffered: self.buffered.len(),
            errors: self.errors,
        }
    }

    /// Removes and returns the errors reported after `since`, so that the caller can downgrade them
    /// or report them later. `count` is the number of errors that the caller expects. Removes
    /// nothing if the actual number differs or the budget is exhausted.
    pub fn withdraw(&mut self, since: Checkpoint, count: usize) -> Vec<WithdrawnError> {
        if count == 0 || self.errors() != since.errors + count || budget::exhausted().is_some() {
            return Vec::new();
        }
        self.errors = since.errors;
        let is_error = |(_, problem): &mut (usize, Problem)| problem.severity == Severity::Error;
        let errors = self.buffered.extract_if(since.buffered.., is_error);
        let errors = errors.map(|(source, problem)| WithdrawnError { source, problem });
        let errors: Vec<_> = errors.collect();
        if errors.is_empty() {
            // The buffer was full, so these errors were counted but not stored. They cannot be
            // handed to the caller and would be lost, so keep counting them in `self.errors`.
            self.errors += count;
        }
        errors
    }

    /// Reports an error again after `withdraw` removed it.
    pub fn restore(&mut self, error: &WithdrawnError) -> Reported {
        self.push_withdrawn(error, error.problem.message.clone(), Severity::Error);
        Reported
    }

    /// Turns an error that `withdraw` removed into a warning, and appends `consequence` to its
    /// message.
    pub fn downgrade(&mut self, error: &WithdrawnError, consequence: &str) {
        let text = format!("{}; {consequence}", error.problem.message);
        self.push_withdrawn(error, text, Severity::Warning);
    }

    fn push_withdrawn(&mut self, error: &WithdrawnError, text: String, severity: Severity) {
        let Problem { line, column, .. } = error.problem;
        let message = ProblemMessage {
            code: (severity == Severity::Error).then_some(error.problem.code),
            arguments: error.problem.arguments.clone(),
            text,
        };
        self.push(
            SourceId(error.source),
            Position { line, column },
            error.problem.path.clone(),
            message,
            error.problem.suggestion.clone(),
            severity,
        );
    }

    pub fn error(
        &mut self,
        source: SourceId,
        position: Position,
        path: String,
        message: impl Into<ProblemMessage>,
    ) -> Reported {
        self.push(
            source,
            position,
            path,
            message.into(),
            None,
            Severity::Error,
        );
        Reported
    }

    pub fn warning(
        &mut self,
        source: SourceId,
        position: Position,
        path: String,
        message: impl Into<ProblemMessage>,
    ) {
        self.push(
            source,
            position,
            path,
            message.into(),
            None,
            Severity::Warning,
        );
    }

    /// Reports an unknown name, suggesting the closest of `known`.
    pub fn unknown_word<'w>(
        &mut self,
        source: SourceId,
        position: Position,
        path: String,
        message: impl Into<ProblemMessage>,
        word: &str,
        known: impl Iterator<Item = &'w str>,
    ) -> Reported {
        let suggestion = if self.buffered.len() < self.listed * SUGGESTED_PER_LISTED {
            nearest(word, known)
        } else {
            None
        };
        self.push(
            source,
            position,
            path,
            message.into(),
            suggestion,
            Severity::Error,
        );
        Reported
    }

    fn push(
        &mut self,
        source: SourceId,
        position: Position,
        path: String,
        message: ProblemMessage,
        suggestion: Option<String>,
        severity: Severity,
    ) {
        if let Err(exhausted) = budget::spend_bytes(message.text.len() + path.len()) {
            if self.over_budget.is_none() {
                self.over_budget = Some(Problem {
                    message: exhausted.to_string(),
                    code: ProblemCode::BudgetExhausted,
                    ..self.problem_at(source, position, truncated(path))
                });
            }
            self.errors += 1;
            return;
        }
        match severity {
            Severity::Error => self.errors += 1,
            Severity::Warning => self.warnings += 1,
        }
        if !self.has_room(severity) {
            return;
        }
        let category = match severity {
            Severity::Error => ProblemCode::for_field(&path),
            Severity::Warning => ProblemCode::Warning,
        };
        let problem = Problem {
            message: truncated(message.text),
            code: message.code.unwrap_or(category),
            arguments: message.arguments,
            suggestion,
            severity,
            ..self.problem_at(source, position, truncated(path))
        };
        self.buffered.push((source.0, problem));
    }

    /// Increments the error count without adding a message, because the cause has already been
    /// reported.
    pub fn repeat_error(&mut self) {
        self.errors += 1;
    }

    /// Adds a description of the include cycle to the budget error, if the budget ran out inside a
    /// cycle and the error does not mention one yet.
    pub fn blame_cycle(&mut self, cycle: impl FnOnce() -> Option<String>) {
        if let (Some(problem), false) = (&mut self.over_budget, self.names_cycle)
            && let Some(cycle) = cycle()
        {
            problem.message = format!("include cycle {cycle}: {}", problem.message);
            self.names_cycle = true;
        }
    }

    /// Returns an error at this location with an empty message, for the caller to fill in.
    pub fn problem_at(&self, source: SourceId, position: Position, path: String) -> Problem {
        let (name, placed) = &self.sources[source.0];
        let position = if *placed {
            position
        } else {
            Position::default()
        };
        Problem {
            source: name.clone(),
            line: position.line,
            column: position.column,
            code: ProblemCode::for_field(&path),
            arguments: BTreeMap::new(),
            path,
            within: self.within.clone(),
            message: String::new(),
            suggestion: None,
            severity: Severity::Error,
        }
    }

    /// Returns the number of errors so far. An exhausted budget counts as an error.
    pub fn errors(&self) -> usize {
        self.errors + usize::from(budget::exhausted().is_some())
    }

    /// Returns the number of warnings so far.
    pub fn warnings(&self) -> usize {
        self.warnings
    }

    /// Returns the warnings if no error was reported. Otherwise fails with all errors and warnings.
    pub fn finish(mut self) -> Result<Vec<Problem>, Problems> {
        if budget::exhausted().is_some() && !self.sources.is_empty() {
            self.error(SourceId(0), Position::default(), String::new(), "");
        }
        self.buffered.sort_by(|(a, p), (b, q)| {
            (a, p.line, p.column, p.severity).cmp(&(b, q.line, q.column, q.severity))
        });
        let mut list: Vec<Problem> = self
            .buffered
            .into_iter()
            .map(|(_, problem)| problem)
            .collect();
        // Remove duplicates. A problem in a nested template is reported once for every resource
        // that uses the template.
        list.dedup_by(|next, first| {
            next.within.clone_from(&first.within);
            // The same problem may have been reported both as an error and, through `downgrade`, as
            // a warning. Keep only the error.
            let is_downgraded = (first.severity, next.severity)
                == (Severity::Error, Severity::Warning)
                && (&next.source, &next.path) == (&first.source, &first.path)
                && next.message.starts_with(&first.message);
            next == first || is_downgraded
        });
        // Put the budget exhaustion error first, so that truncating the list never drops that
        // error.
        list.splice(0..0, self.over_budget);
        if self.errors == 0 {
            list.truncate(self.listed);
            return Ok(list);
        }
        let total = if list.len() < self.listed * BUFFERED_PER_LISTED {
            list.len()
        } else {
            self.errors + self.warnings
        };
        let errors = list.iter().filter(|it| it.severity == Severity::Error);
        let mut warning_slots = 0..self.listed.saturating_sub(errors.count());
        list.retain(|it| it.severity == Severity::Error || warning_slots.next().is_some());
        list.truncate(self.listed);
        Err(Problems { list, total })
    }
}

fn truncated(text: String) -> String {
    if text.len() > MESSAGE_BYTES {
        format!("{}…", &text[..text.floor_char_boundary(MESSAGE_BYTES)])
    } else {
        text
    }
}

/// Returns the candidate most similar to `word`, if any is similar enough.
pub fn nearest<'w>(word: &str, known: impl Iterator<Item = &'w str>) -> Option<String> {
    if word.len() > SUGGESTION_BYTES {
        return None;
    }
    let known = known.filter(|candidate| candidate.len() <= SUGGESTION_BYTES);
    let lower: String = word
        .chars()
        .map(to_half_width)
        .collect::<String>()
        .to_lowercase();
    let mut best: Option<(f64, &str)> = None;
    for candidate in known.take(SUGGESTION_CANDIDATES) {
        let similarity = similarity(&lower, &candidate.to_lowercase());
        if similarity >= SUGGESTION_SIMILARITY && best.is_none_or(|(s, _)| similarity > s) {
            best = Some((similarity, candidate));
        }
    }
    best.map(|(_, candidate)| candidate.to_owned())
}

/// Maps a full-width character, as produced by CJK input methods, to its ASCII equivalent.
fn to_half_width(c: char) -> char {
    const WIDER_BY: u32 = 0xfee0;
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - WIDER_BY).unwrap_or(c),
        _ => c,
    }
}

/// Returns the Jaro-Winkler similarity of two names. A short word with a single typo scores at
/// least the suggestion threshold.
///
/// Type names are split at `::`, and the least similar pair of segments determines the score.
/// Otherwise, the shared prefix would make `OS::Heat::None` a suggestion for `OS::Heat::Stack`.
fn similarity(word: &str, candidate: &str) -> f64 {
    /// A candidate that differs by one edit always counts as similar, provided that the word has at
    /// least this length. Shorter words would match too many candidates.
    const MIN_LENGTH: usize = 3;
    if let (Some((family, word)), Some((other, candidate))) =
        (word.rsplit_once("::"), candidate.rsplit_once("::"))
    {
        return similarity(family, other).min(similarity(word, candidate));
    }
    let similarity = strsim::jaro_winkler(word, candidate);
    if similarity < SUGGESTION_SIMILARITY
        && word.len() >= MIN_LENGTH
        && strsim::osa_distance(word, candidate) == 1
    {
        return SUGGESTION_SIMILARITY;
    }
    similarity
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_sorted_truncated_and_counted() {
        let mut collector = Collector::new(2);
        let source = collector.source("a.yaml");
        for line in [9, 3, 7] {
            collector.error(
                source,
                Position { line, column: 1 },
                String::new(),
                format!("at {line}"),
            );
        }
        let problems = collector.finish().unwrap_err();
        assert_eq!(
            problems.to_string(),
            "a.yaml:3:1: at 3\na.yaml:7:1: at 7\nand 1 more\n"
        );
    }

    #[test]
    fn warnings_do_not_fail_the_compilation() {
        let mut collector = Collector::new(2);
        let source = collector.source("a.yaml");
        collector.warning(source, Position::default(), String::new(), "old");
        assert_eq!(collector.finish().unwrap().len(), 1);
    }

    #[test]
    fn warnings_do_not_displace_an_error() {
        let mut collector = Collector::new(2);
        let source = collector.source("a.yaml");
        let at = |line| Position { line, column: 1 };
        for line in 1..50 {
            collector.warning(source, at(line), String::new(), "old");
        }
        collector.error(source, at(50), String::new(), "wrong");
        let problems = collector.finish().unwrap_err();
        assert_eq!(problems.list[1].message, "wrong");
    }

    #[test]
    fn suggests_only_similar_names() {
        let known = ["get_param", "get_attr", "str_replace"];
        assert_eq!(
            nearest("get_parm", known.into_iter()).as_deref(),
            Some("get_param")
        );
        assert_eq!(
            nearest("wbe", ["db", "web"].into_iter()).as_deref(),
            Some("web")
        );
        assert_eq!(
            nearest("ｗｅｂ", ["db", "web"].into_iter()).as_deref(),
            Some("web")
        );
        assert_eq!(nearest("xyzzy", known.into_iter()), None);
        let types = ["OS::Heat::None", "OS::Neutron::Net", "OS::Nova::Server"];
        let type_near = |word: &str| nearest(word, types.into_iter());
        assert_eq!(type_near("OS::Heat::Nome").as_deref(), Some(types[0]));
        assert_eq!(type_near("OS::Neutron::Network").as_deref(), Some(types[1]));
        assert_eq!(type_near("OS::Noav::Server").as_deref(), Some(types[2]));
        assert_eq!(type_near("OS::Heat::AutoScalingGroup"), None);
    }
}
