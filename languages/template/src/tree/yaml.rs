//! Reads YAML, event by event. The only place that knows the YAML parser.

use anneal_definition::{Limits, Position};
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, Tag};

use super::builder::Builder;
use super::layout::{Adjusted, unclosed_before};
use super::odd::{odd_before, odd_in};
use super::{NodeKind, SyntaxError, Tree};

/// What the parser says of lines that PyYAML takes as they stand.
const LAYOUT_ERRORS: [&str; 7] = [
    "invalid indentation",
    "invalid indentation in quoted scalar",
    "invalid indentation in flow construct",
    "plain scalar cannot start with '-' followed by ,[]{}",
    "tab cannot be used as indentation",
    "tabs disallowed within this context (block indentation)",
    "while scanning a plain scalar, found a tab",
];

/// What the parser says of lines that go on with what is in brackets, where the closing one is missing.
const BRACKET_ERRORS: [&str; 8] = [
    "mapping values are not allowed in this context",
    "illegal placement of ':' indicator",
    "simple key expect ':'",
    "simple key expected",
    "invalid indentation",
    "invalid indentation in flow construct",
    "while parsing a flow mapping, did not find expected ',' or '}'",
    "while parsing a flow sequence, expected ',' or ']'",
];

/// What the parser says, and what it comes from. Where only the layout was in its way, that was mended before.
const EXPLAINED: [(&[&str], &str); 9] = [
    (
        &[
            "mapping values are not allowed in this context",
            "illegal placement of ':' indicator",
        ],
        "a colon and a space within text, or a line that is indented otherwise than those around it; quote the text if it is \
         one",
    ),
    (
        &["simple key expect ':'", "simple key expected"],
        "a line that is neither a key with a colon and a space, nor an item with \"- \"",
    ),
    (
        &[
            "while parsing a block mapping, did not find expected key",
            "while parsing a block collection, did not find expected '-' indicator",
            "wrongly indented line in block scalar",
        ],
        "this line is indented otherwise than those around it",
    ),
    (
        &[
            "invalid indentation in quoted scalar",
            "while scanning a quoted scalar, found unexpected end of stream",
        ],
        "a quote that begins text, which does not end where it should",
    ),
    (
        &[
            "invalid indentation in flow construct",
            "invalid indentation",
        ],
        "an opening bracket before this has no closing one",
    ),
    (
        &["invalid trailing content after double-quoted scalar"],
        "something follows text in quotes: quote the whole, and write quotes in it as '' between single and \\\" between double ones",
    ),
    (
        &["while parsing a quoted scalar, found unknown escape character"],
        "a \\ in double quotes begins a special character, and this is none: write \\\\, or use single quotes",
    ),
    (
        &["while parsing node, found unknown anchor"],
        "* stands for a value that was marked with & before, and none was; quote it if it is meant as text",
    ),
    (
        &[
            "tabs disallowed within this context (block indentation)",
            "tabs disallowed in this context",
            "tab cannot be used as indentation",
        ],
        "a tab indents this line; YAML takes spaces only",
    ),
];

/// What the parser says of more than [`BRACKETS_MOST`], before it gives anything of them.
const TOO_MANY_BRACKETS: &str = "recursion limit exceeded";
/// Levels of brackets that the parser follows.
const BRACKETS_MOST: usize = 255;

pub(super) fn read(text: &str, limits: &Limits) -> Result<Tree, SyntaxError> {
    let text = text.trim_start_matches('\u{feff}');
    let stopped = match Reading::new(text, None, limits)?.tree() {
        Ok(tree) => return Ok(tree),
        Err(stopped) => stopped,
    };
    if stopped.by_layout
        && let Some(adjusted) = Adjusted::of(text, limits)
    {
        return match Reading::new(&adjusted.text, Some(&adjusted), limits)?.tree() {
            Ok(tree) => Ok(tree),
            Err(later) if later.error.position > stopped.error.position => {
                Err(explained(text, later, limits))
            }
            Err(_) => Err(explained(text, stopped, limits)),
        };
    }
    Err(explained(text, stopped, limits))
}

/// A syntax error often comes lines after its cause.
fn explained(text: &str, stopped: Stopped, limits: &Limits) -> SyntaxError {
    let error = stopped.error;
    if let Some((position, message)) = odd_before(text, error.position.line) {
        return SyntaxError::new(position, message);
    }
    let unclosed = stopped
        .by_bracket
        .then(|| unclosed_before(text, error.position, limits));
    match unclosed.flatten() {
        Some((position, bracket)) => {
            let missing = if bracket == '[' { ']' } else { '}' };
            let message = format!("this {bracket} has no closing {missing}");
            SyntaxError::new(position, message)
        }
        None => error,
    }
}

/// Why a text could not be read to its end.
struct Stopped {
    error: SyntaxError,
    /// Another layout may help.
    by_layout: bool,
    /// A bracket before it may lack its closing one.
    by_bracket: bool,
}

impl From<SyntaxError> for Stopped {
    fn from(error: SyntaxError) -> Self {
        Self {
            error,
            by_layout: false,
            by_bracket: false,
        }
    }
}

/// One text while it is read.
struct Reading<'a> {
    text: &'a str,
    adjusted: Option<&'a Adjusted>,
    builder: Builder<'a>,
    /// Where texts are that were marked, by the number of the mark, as long as nothing stands for them.
    marked: Vec<Option<Position>>,
    /// Line of the last scalar.
    last_line: u32,
    /// How many characters the text has, if it ends within a line.
    open_end: Option<usize>,
    /// Levels that may be read.
    nesting: usize,
}

impl<'a> Reading<'a> {
    fn new(
        text: &'a str,
        adjusted: Option<&'a Adjusted>,
        limits: &'a Limits,
    ) -> Result<Self, SyntaxError> {
        let ends_open = !text.ends_with(['\n', '\r']);
        Ok(Self {
            text,
            adjusted,
            builder: Builder::new(limits, text.len())?,
            marked: Vec::new(),
            last_line: 0,
            open_end: ends_open.then(|| text.chars().count()),
            nesting: limits.nesting,
        })
    }

    fn tree(mut self) -> Result<Tree, Stopped> {
        let mut parser = Parser::new_from_str(self.text);
        while let Some(next) = parser.next_event() {
            let (event, span) = next.map_err(|error| self.stopped(&error))?;
            let position = self.position_of(&span.start);
            match event {
                Event::Scalar(text, style, anchor, tag) => {
                    let text = self.without_added_line(&text, style, &span);
                    let plain = plainness(style, tag.as_deref(), position)?;
                    if style == ScalarStyle::Plain {
                        self.look_at(text, anchor, tag.is_some(), position);
                    }
                    self.builder.scalar(text, plain, anchor, position)?;
                    self.last_line = position.line;
                }
                Event::SequenceStart(anchor, tag) => {
                    refuse_tag(tag.as_deref(), "seq", position)?;
                    self.builder.start(NodeKind::List, anchor, position)?;
                }
                Event::MappingStart(anchor, tag) => {
                    refuse_tag(tag.as_deref(), "map", position)?;
                    self.builder.start(NodeKind::Map, anchor, position)?;
                }
                Event::SequenceEnd | Event::MappingEnd => self.builder.end()?,
                Event::Alias(anchor) => {
                    if let Some(marked) = self.marked.get_mut(anchor) {
                        *marked = None;
                    }
                    self.builder.alias(anchor, position)?;
                }
                Event::DocumentStart(_) if self.builder.is_done() => {
                    return Err(SyntaxError::new(position, "more than one document").into());
                }
                Event::StreamEnd => break,
                _ => {}
            }
        }
        for position in self.marked.iter().flatten() {
            let message = "the word with & marks this value for others to repeat, and none does; quote the whole if it is \
                           meant as text";
            self.builder.doubt(*position, message.to_owned());
        }
        Ok(self.builder.finish()?)
    }

    fn position_of(&self, marker: &Marker) -> Position {
        let bounded = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let position = Position {
            line: bounded(marker.line()),
            column: bounded(marker.col() + 1),
        };
        self.adjusted
            .map_or(position, |adjusted| adjusted.original(position))
    }

    fn stopped(&self, error: &ScanError) -> Stopped {
        let info = error.info();
        let explained = EXPLAINED.iter().find(|(said, _)| said.contains(&info));
        let message = match explained {
            Some((_, meant)) => (*meant).to_owned(),
            None if info == TOO_MANY_BRACKETS && self.nesting > BRACKETS_MOST => format!(
                "more than {BRACKETS_MOST} levels of brackets, which are too many for YAML; in JSON, parameters and metadata may \
                 have more, but properties and outputs {} at most, whatever is allowed",
                anneal_definition::body::LEVELS
            ),
            None if info == TOO_MANY_BRACKETS => {
                format!("nested deeper than {} levels", self.nesting)
            }
            None if info.starts_with("unexpected character")
                && self.is_fence(error.marker().line()) =>
            {
                "a fence from a page in Markdown: delete this line, and the one at the end"
                    .to_owned()
            }
            None if info.starts_with("unexpected character") => {
                format!("not valid YAML: {info}; quote it if it is meant as text")
            }
            None => format!("not valid YAML: {info}"),
        };
        Stopped {
            error: SyntaxError::new(self.position_of(error.marker()), message),
            by_layout: LAYOUT_ERRORS.contains(&info),
            by_bracket: BRACKET_ERRORS.contains(&info),
        }
    }

    /// Whether a line, counted from 1, marks the beginning or end of code in Markdown.
    fn is_fence(&self, line: usize) -> bool {
        let line = line.checked_sub(1).and_then(|at| self.text.lines().nth(at));
        line.is_some_and(|line| line.trim_start().starts_with("```"))
    }

    /// The parser ends the last line of `|` and `>` at the end of a text that does not.
    fn without_added_line<'t>(&self, text: &'t str, style: ScalarStyle, span: &Span) -> &'t str {
        let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
        let is_last = self.open_end == Some(span.end.index());
        // Only a line that reaches the text's indentation is one of it.
        if is_block && is_last && span.end.col() >= span.start.col().max(1) {
            text.strip_suffix('\n').unwrap_or(text)
        } else {
            text
        }
    }

    /// Tells of unquoted text that is hardly what was meant.
    fn look_at(&mut self, text: &str, anchor: usize, is_tagged: bool, position: Position) {
        if anchor > 0 && text.is_empty() && !is_tagged {
            let message = "what begins with & only marks the value that follows it, and none does: it is empty; quote it if it \
                           is meant as text";
            self.builder.fault(position, message.to_owned());
        } else if anchor > 0 {
            if self.marked.len() <= anchor {
                self.marked.resize(anchor + 1, None);
            }
            self.marked[anchor] = Some(position);
        }
        if let Some(odd) = odd_in(text) {
            let at = Position {
                line: position.line,
                column: position.column + u32::try_from(odd.at).unwrap_or_default(),
            };
            // After its key in the same line it may be meant so: `note: a:\u{a0}b`.
            if odd.breaks_layout && position.line > self.last_line {
                self.builder.misshape(at, odd.message);
            } else {
                self.builder.doubt(at, odd.message);
            }
        }
    }
}

/// Whether a scalar is to be resolved, given its style and tag.
fn plainness(
    style: ScalarStyle,
    tag: Option<&Tag>,
    position: Position,
) -> Result<bool, SyntaxError> {
    let Some(tag) = tag else {
        return Ok(style == ScalarStyle::Plain);
    };
    if !tag.is_yaml_core_schema() {
        return refuse_tag(Some(tag), "", position).map(|()| false);
    }
    match tag.suffix.as_str() {
        "str" | "timestamp" => Ok(false),
        "int" | "float" | "bool" | "null" => Ok(true),
        _ => refuse_tag(Some(tag), "", position).map(|()| false),
    }
}

fn refuse_tag(tag: Option<&Tag>, allowed: &str, position: Position) -> Result<(), SyntaxError> {
    match tag {
        Some(tag) if !(tag.is_yaml_core_schema() && tag.suffix == allowed) => {
            let handle = if tag.is_yaml_core_schema() {
                "!!"
            } else {
                &tag.handle
            };
            Err(SyntaxError::new(
                position,
                format!(
                    "the tag {handle}{} is not taken; quote it if it is meant as text",
                    tag.suffix
                ),
            ))
        }
        _ => Ok(()),
    }
}
