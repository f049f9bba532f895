//! What is wrong with a text, said so that a person can mend it: where, what, and the nearest word that
//! would have been right. Knows nothing of templates.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::budget;
use crate::problem_code::{ProblemCode, ProblemMessage};

/// A place in a source text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Line, from 1; 0 if the problem belongs to no line.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
}

/// Whether a problem stops the compilation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is compiled.
    Error,
    /// Compiled all the same.
    Warning,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Name of the text, as the caller gave it.
    pub source: Arc<str>,
    /// Line, from 1; 0 if the problem belongs to no line.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// The field, as a path: `resources.web.properties.port`.
    pub path: String,
    /// The resources around it, if it is in a nested template: `resources.web<page.yaml>`. Empty: it is in none.
    pub within: String,
    /// What is wrong, without place and suggestion.
    pub message: String,
    /// The stable class of the problem.
    pub code: ProblemCode,
    /// The values that the message mentions, by name.
    pub arguments: BTreeMap<String, String>,
    /// The nearest known word.
    pub suggestion: Option<String>,
    /// Whether it stops the compilation.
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

/// All that is wrong, sorted by position, the list bounded by [`Limits::problems`](crate::Limits).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    /// The first ones.
    pub list: Vec<Problem>,
    /// How many were found, listed or not.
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

/// How many problems are held per listed one, so that sorting by position has something to choose from.
const HELD_PER_LISTED: usize = 10;
/// How many problems get a suggestion per listed one: looking for it costs up to some milliseconds.
const SUGGESTED_PER_LISTED: usize = 2;
/// How many known words a suggestion is looked for in: comparing is linear, and a stack has up to 10^6 names.
const SUGGESTION_CANDIDATES: usize = 10_000;
/// Similarity (Jaro-Winkler) from which on two words are taken to be meant the same.
const SUGGESTION_SIMILARITY: f64 = 0.8;

/// Maximum length of the words compared for a suggestion, in bytes: the comparison is quadratic.
const SUGGESTION_BYTES: usize = 256;
/// Longest message or path of a problem, in bytes: both may quote values of many megabytes.
const MESSAGE_BYTES: usize = 16 << 10;

/// Gathers problems; bounded.
#[derive(Debug)]
pub struct Collector {
    /// Sources in the order they are listed in, and whether their positions mean anything to a person.
    sources: Vec<(Arc<str>, bool)>,
    held: Vec<(usize, Problem)>,
    errors: usize,
    warnings: usize,
    listed: usize,
    /// The resources around what is looked at.
    within: String,
    /// The error that reports the exhausted budget. Later problems are only its consequences.
    over_budget: Option<Problem>,
    /// Whether `over_budget` names an include cycle.
    names_cycle: bool,
}

/// Index of a source text in its collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceId(usize);

/// Says that the problem has been told already; carries nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reported;

impl Collector {
    pub fn new(listed: usize) -> Self {
        Self {
            sources: Vec::new(),
            held: Vec::new(),
            errors: 0,
            warnings: 0,
            listed,
            within: String::new(),
            over_budget: None,
            names_cycle: false,
        }
    }

    /// What is told from now on is in the template that stands for this resource. Gives what it was in.
    pub fn enter(&mut self, resource: &str) -> String {
        let dot = if self.within.is_empty() { "" } else { "." };
        let inner = format!("{}{dot}{resource}", self.within);
        std::mem::replace(&mut self.within, inner)
    }

    /// What is told from now on is in what was around that.
    pub fn leave(&mut self, outer: String) {
        self.within = outer;
    }

    pub fn source(&mut self, name: &str) -> SourceId {
        self.sources.push((Arc::from(name), true));
        SourceId(self.sources.len() - 1)
    }

    /// Whether it is a text that a person has written.
    pub fn is_placed(&self, source: SourceId) -> bool {
        self.sources[source.0].1
    }

    /// A source that no person has seen as a text.
    pub fn unplaced_source(&mut self, name: &str) -> SourceId {
        self.sources.push((Arc::from(name), false));
        SourceId(self.sources.len() - 1)
    }

    /// Whether another problem would still be kept: what costs time to word is worded only then.
    fn has_room(&self) -> bool {
        self.held.len() < self.listed * HELD_PER_LISTED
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

    /// An error about a word that is not known, with the nearest of the known ones.
    pub fn unknown_word<'w>(
        &mut self,
        source: SourceId,
        position: Position,
        path: String,
        message: impl Into<ProblemMessage>,
        word: &str,
        known: impl Iterator<Item = &'w str>,
    ) -> Reported {
        let suggestion = if self.held.len() < self.listed * SUGGESTED_PER_LISTED {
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
                    ..self.place(source, position, truncated(path))
                });
            }
            self.errors += 1;
            return;
        }
        match severity {
            Severity::Error => self.errors += 1,
            Severity::Warning => self.warnings += 1,
        }
        if !self.has_room() {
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
            ..self.place(source, position, truncated(path))
        };
        self.held.push((source.0, problem));
    }

    /// Counts an error whose cause has been reported already.
    pub fn repeat_error(&mut self) {
        self.errors += 1;
    }

    /// Adds the include cycle in which the budget ran out to that error, unless it names one already.
    pub fn blame_cycle(&mut self, cycle: impl FnOnce() -> Option<String>) {
        if let (Some(problem), false) = (&mut self.over_budget, self.names_cycle)
            && let Some(cycle) = cycle()
        {
            problem.message = format!("include cycle {cycle}: {}", problem.message);
            self.names_cycle = true;
        }
    }

    /// A place for an error that is still to be worded.
    pub fn place(&self, source: SourceId, position: Position, path: String) -> Problem {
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

    /// Returns the number of errors so far. An exhausted budget counts as one.
    pub fn errors(&self) -> usize {
        self.errors + usize::from(budget::exhausted().is_some())
    }

    /// The errors if there are any (with the warnings among them), else the warnings.
    pub fn finish(mut self) -> Result<Vec<Problem>, Problems> {
        if budget::exhausted().is_some() && !self.sources.is_empty() {
            self.error(SourceId(0), Position::default(), String::new(), "");
        }
        self.held.sort_by(|(a, p), (b, q)| {
            (a, p.line, p.column, p.severity).cmp(&(b, q.line, q.column, q.severity))
        });
        let mut list: Vec<Problem> = self.held.into_iter().map(|(_, problem)| problem).collect();
        // One template may stand for many resources.
        list.dedup_by(|next, first| {
            next.within.clone_from(&first.within);
            next == first
        });
        // Listed first, so that the limit on listed problems never drops this error.
        list.splice(0..0, self.over_budget);
        if self.errors == 0 {
            list.truncate(self.listed);
            return Ok(list);
        }
        let total = if list.len() < self.listed * HELD_PER_LISTED {
            list.len()
        } else {
            self.errors + self.warnings
        };
        list.truncate(self.listed);
        Err(Problems { list, total })
    }
}

fn truncated(text: String) -> String {
    match text.len() > MESSAGE_BYTES {
        true => format!("{}…", &text[..text.floor_char_boundary(MESSAGE_BYTES)]),
        false => text,
    }
}

/// The known word most like `word`, if any is like it enough.
pub fn nearest<'w>(word: &str, known: impl Iterator<Item = &'w str>) -> Option<String> {
    if word.len() > SUGGESTION_BYTES {
        return None;
    }
    let known = known.filter(|candidate| candidate.len() <= SUGGESTION_BYTES);
    let lower: String = word.chars().map(narrow).collect::<String>().to_lowercase();
    let mut best: Option<(f64, &str)> = None;
    for candidate in known.take(SUGGESTION_CANDIDATES) {
        let similarity = similarity(&lower, &candidate.to_lowercase());
        if similarity >= SUGGESTION_SIMILARITY && best.is_none_or(|(s, _)| similarity > s) {
            best = Some((similarity, candidate));
        }
    }
    best.map(|(_, candidate)| candidate.to_owned())
}

/// Letters as wide as Chinese ones, which some keyboards give, as common ones.
fn narrow(c: char) -> char {
    const WIDER_BY: u32 = 0xfee0;
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - WIDER_BY).unwrap_or(c),
        _ => c,
    }
}

/// Jaro-Winkler similarity, but that of a short word with a single slip counts as just enough. Names of types are as similar as their
/// least similar parts: `OS::Heat::Stack` is not a slip of `OS::Heat::None`.
fn similarity(word: &str, candidate: &str) -> f64 {
    /// A shorter word is one slip away from too many.
    const LETTERS: usize = 3;
    if let (Some((family, word)), Some((other, candidate))) =
        (word.rsplit_once("::"), candidate.rsplit_once("::"))
    {
        return similarity(family, other).min(similarity(word, candidate));
    }
    let similarity = strsim::jaro_winkler(word, candidate);
    if similarity < SUGGESTION_SIMILARITY
        && word.len() >= LETTERS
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
    fn problems_come_sorted_by_position_and_bounded_with_the_count_of_the_rest() {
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
    fn warnings_alone_stop_nothing() {
        let mut collector = Collector::new(2);
        let source = collector.source("a.yaml");
        collector.warning(source, Position::default(), String::new(), "old");
        assert_eq!(collector.finish().unwrap().len(), 1);
    }

    #[test]
    fn a_misspelt_word_is_answered_with_the_nearest_one_and_a_strange_one_with_none() {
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
