//! Parses YAML into events.
//!
//! `libyaml-safer` accepts the same documents as OpenTofu, including some that YAML 1.2 forbids,
//! such as a closing bracket in the first column.
//!
//! Version 0.3 panics on a last line without a line break, and on a comma directly after a tag.
//! This module ensures that such input never reaches the parser.

use anneal_budget as budget;
use anneal_tf_value::MAX_DEPTH;
use libyaml_safer::{Event, EventData, Parser, ScalarStyle};

use crate::error::{Error, ErrorKind, Result};
use crate::output;

/// Estimated cost of parsing one YAML event and building its value, in steps of the evaluation
/// budget.
const STEPS_PER_EVENT: usize = 8;

/// Calls `visit` with each event of `text`, and adds the line number to errors.
pub(super) fn for_each_event(
    text: &str,
    mut visit: impl FnMut(EventData) -> Result<()>,
) -> Result<()> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let unpadded = text.trim_end_matches(' ');
    let (source, added_break) = if unpadded.ends_with('\n') {
        (unpadded.to_owned(), false)
    } else {
        (format!("{text}\n"), true)
    };
    reject_comma_after_tag(&source)?;
    parse(&source, |mut event| {
        if let EventData::Scalar {
            value,
            style: ScalarStyle::Literal | ScalarStyle::Folded,
            ..
        } = &mut event.data
            && added_break
            && event.end_mark.index == source.len() as u64
            && value.ends_with('\n')
        {
            value.pop();
        }
        visit(event.data)
    })
}

/// Rejects a tag that is directly followed by a comma, as in `[!a, b]`, which would make the parser
/// panic.
///
/// A `!` may also be ordinary text, so this function parses a copy with a space before each suspect
/// comma. In that copy, a real tag shows up as a tagged, empty scalar.
fn reject_comma_after_tag(source: &str) -> Result<()> {
    let mut spaced = String::new();
    let mut in_tag = false;
    for c in source.chars() {
        if in_tag && c == ',' {
            spaced.push(' ');
        }
        in_tag = c == '!' || (in_tag && c != ',' && !c.is_whitespace());
        spaced.push(c);
    }
    if spaced.len() == source.len() {
        return Ok(());
    }
    parse(&spaced, |event| match event.data {
        EventData::Scalar {
            tag: Some(_),
            value,
            style: ScalarStyle::Plain,
            ..
        } if value.is_empty() => Err(Error::new("a value must follow the tag")),
        _ => Ok(()),
    })
}

fn parse(source: &str, mut visit: impl FnMut(Event) -> Result<()>) -> Result<()> {
    output::charge_parsing(source.len())?;
    let located = |line: u64, reason: &str| {
        Error::new(format!("invalid YAML on line {}: {reason}", line + 1))
    };
    let mut parser = Parser::new();
    parser.set_input(source.as_bytes());
    let mut depth = 0;
    for event in parser {
        budget::spend(STEPS_PER_EVENT)?;
        let event = event.map_err(|error| match error.problem_mark() {
            Some(mark) => located(mark.line, error.problem()),
            None => Error::new(format!("invalid YAML: {}", error.problem())),
        })?;
        let line = event.start_mark.line;
        match event.data {
            EventData::SequenceStart { .. } | EventData::MappingStart { .. } => depth += 1,
            EventData::SequenceEnd | EventData::MappingEnd => depth -= 1,
            _ => {}
        }
        if depth > MAX_DEPTH {
            return Err(located(
                line,
                &format!("collections are nested more than {MAX_DEPTH} levels deep"),
            ));
        }
        visit(event).map_err(|error| match error.kind {
            ErrorKind::Exhausted => error,
            _ => located(line, &error.message),
        })?;
    }
    Ok(())
}
