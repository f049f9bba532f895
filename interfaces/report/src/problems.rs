//! Formats document errors and warnings with their location, a source excerpt with a caret, and any
//! suggested spelling.
//!
//! This module uses the submitted source text, but does not parse templates.

use std::collections::BTreeMap;

use anneal_client::conflict::Conflict;
use anneal_client::v1;

/// Maximum number of characters shown from a source line. Longer lines are cut around the caret.
const EXCERPT_CHARACTERS: usize = 100;
/// Characters shown before the caret when a line is cut.
const BEFORE_CARET: usize = 60;

/// The source text of the submitted documents, keyed by the document name that appears in problems.
#[derive(Debug, Default)]
pub struct Sources(BTreeMap<String, String>);

impl Sources {
    /// Registers the source text of a document.
    pub fn add(&mut self, name: &str, text: &[u8]) {
        self.0
            .insert(name.to_string(), String::from_utf8_lossy(text).into_owned());
    }
}

/// Describes a problem in one line, for a summary that has no room for its source excerpt.
pub fn headline(problem: &v1::Problem) -> String {
    if let Some(conflict) = Conflict::of(problem) {
        return super::text::one_line(&format!("{conflict}; {}", conflict.way_out));
    }
    // Only the problems of a Terraform configuration are rendered, and have a separate detail.
    match problem.arguments.get("detail") {
        Some(detail) if !problem.rendered.is_empty() => {
            let parts = [&problem.field, &problem.message, detail].map(String::as_str);
            let parts = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty()));
            super::text::one_line(&parts.join(": "))
        }
        _ => problem.message.clone(),
    }
}

/// Formats all problems with their source excerpts.
pub fn show(problems: &[v1::Problem], sources: &Sources) -> String {
    let mut text = String::new();
    for problem in problems {
        text.push_str(&format_problem(problem, sources));
    }
    text
}

/// Formats the problem counts, such as `2 errors, 1 warning` or `150 errors, the first 100 listed`.
pub fn summarize(problems: &[v1::Problem], unlisted: usize) -> String {
    let warnings = problems.iter().filter(|it| is_warning(it)).count() as u64;
    let listed = problems.len() as u64 - warnings;
    let count = super::text::pluralize;
    let mut errors = count(listed + unlisted as u64, "error");
    if unlisted > 0 {
        errors.push_str(&format!(", the first {listed} listed"));
    }
    match (listed, warnings) {
        (_, 0) => errors,
        (0, warnings) => count(warnings, "warning"),
        (_, warnings) => format!("{errors}, {}", count(warnings, "warning")),
    }
}

/// Formats the problem counts, prefixed with the document's name if all problems are in the same
/// document.
pub fn summarize_with_source(problems: &[v1::Problem], unlisted: usize) -> String {
    let sum = summarize(problems, unlisted);
    let source = problems.first().map_or("", |first| &first.source);
    let is_single_source = problems.iter().all(|problem| problem.source == source);
    if is_single_source && !source.is_empty() {
        format!("{source}: {sum}")
    } else {
        sum
    }
}

/// Builds the entry that ends a truncated JSON problem list, such as "3 more errors not listed".
/// Returns `None` if `more` is 0.
pub fn unlisted(more: usize) -> Option<v1::Problem> {
    (more > 0).then(|| v1::Problem {
        severity: "error".into(),
        message: format!(
            "{} not listed",
            super::text::pluralize(more as u64, "more error")
        ),
        code: anneal_definition::ProblemCode::ProblemsOmitted.to_string(),
        arguments: [("count".to_owned(), more.to_string())].into(),
        ..Default::default()
    })
}

fn is_warning(problem: &v1::Problem) -> bool {
    problem.severity == "warning"
}

fn format_problem(problem: &v1::Problem, sources: &Sources) -> String {
    if problem.is_conflict() {
        return format!("{}\n", super::text::printable(&problem.rendered));
    }
    let location = if problem.line > 0 {
        format!("{}:{}:{}", problem.source, problem.line, problem.column)
    } else {
        problem.source.clone()
    };
    let severity = if problem.severity.is_empty() {
        "error"
    } else {
        &problem.severity
    };
    let mut text = if location.is_empty() {
        format!("{severity}: ")
    } else {
        format!("{location}: {severity}: ")
    };
    if !problem.field.is_empty() {
        text.push_str(&format!("{}: ", problem.field));
    }
    text.push_str(&super::text::indented(&problem.message, 2));
    if !problem.suggestion.is_empty() {
        text.push_str(&format!("; did you mean `{}`?", problem.suggestion));
    }
    text.push('\n');
    if let Some(excerpt) = excerpt(problem, sources) {
        text.push_str(&excerpt);
    }
    text
}

fn excerpt(problem: &v1::Problem, sources: &Sources) -> Option<String> {
    let index = (problem.line as usize).checked_sub(1)?;
    let line = sources.0.get(&problem.source)?.lines().nth(index)?;
    let caret = (problem.column as usize).saturating_sub(1);
    let characters = line.chars().count();
    let skipped = if characters > EXCERPT_CHARACTERS {
        caret.saturating_sub(BEFORE_CARET)
    } else {
        0
    };
    let visible: String = line
        .chars()
        .skip(skipped)
        .take(EXCERPT_CHARACTERS)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    let margin = " ".repeat(problem.line.to_string().len());
    let padding = " ".repeat(caret.min(characters) - skipped.min(caret.min(characters)));
    Some(format!(
        "{margin} |\n{} | {}\n{margin} | {padding}^\n",
        problem.line,
        visible.trim_end()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(line: u32, column: u32) -> v1::Problem {
        v1::Problem {
            severity: "error".into(),
            source: "web.yaml".into(),
            line,
            column,
            field: "resources.a.type".into(),
            message: "unknown resource type Anneal::Fiel".into(),
            suggestion: "Anneal::File".into(),
            ..Default::default()
        }
    }

    fn sources(text: &str) -> Sources {
        let mut sources = Sources::default();
        sources.add("web.yaml", text.as_bytes());
        sources
    }

    #[test]
    fn caret_points_at_the_error_column() {
        let text = show(
            &[problem(2, 9)],
            &sources("resources:\n  type: Anneal::Fiel\n"),
        );
        assert_eq!(
            text,
            "web.yaml:2:9: error: resources.a.type: unknown resource type Anneal::Fiel; did you mean \
             `Anneal::File`?\n  |\n2 |   type: Anneal::Fiel\n  |         ^\n"
        );
    }

    #[test]
    fn long_line_is_cut_around_the_error() {
        let text = show(&[problem(1, 5_000)], &sources(&"x".repeat(10_000)));
        assert!(
            text.lines().all(|line| line.chars().count() < 200),
            "{text}"
        );
        assert!(text.lines().last().is_some_and(|line| line.ends_with('^')));
    }

    #[test]
    fn out_of_range_position_is_reported_without_excerpt() {
        for (line, column) in [(0, 0), (9, 9), (1, u32::MAX), (u32::MAX, 1)] {
            let text = show(&[problem(line, column)], &sources("a: 1"));
            assert!(text.contains("unknown resource type"), "{text}");
        }
    }

    #[test]
    fn problems_are_counted_by_severity() {
        let warning = v1::Problem {
            severity: "warning".into(),
            ..problem(1, 1)
        };
        let both = [problem(1, 1), warning.clone()];
        assert_eq!(summarize(&both, 0), "1 error, 1 warning");
        assert_eq!(
            summarize(&both, 50),
            "51 errors, the first 1 listed, 1 warning"
        );
        assert_eq!(summarize(&[warning.clone(), warning], 0), "2 warnings");
        assert_eq!(summarize(&[], 0), "0 errors");
    }

    #[test]
    fn summary_names_the_document_with_the_problems() {
        let elsewhere = v1::Problem {
            source: "test.env.yaml".into(),
            ..problem(1, 1)
        };
        let summary = summarize_with_source(std::slice::from_ref(&elsewhere), 0);
        assert_eq!(summary, "test.env.yaml: 1 error");
        assert_eq!(
            summarize_with_source(&[elsewhere, problem(1, 1)], 0),
            "2 errors"
        );
    }
}
