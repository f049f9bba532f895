//! Builds a tree from YAML parser events. No other module depends on the YAML parser.

use anneal_definition::{Limits, Position};
use saphyr_parser::{Event, Marker, ParseOptions, Parser, ScalarStyle, ScanError, Span, Tag};

use super::builder::TreeBuilder;
use super::layout::{AdjustedSource, find_unclosed_bracket};
use super::lookalike::{find_lookalike, find_lookalike_before};
use super::{NodeKind, SyntaxError, Tree};

/// Parser errors about indentation, tabs or quoting that can occur in documents that PyYAML
/// accepts.
const LAYOUT_ERRORS: [&str; 7] = [
    "invalid indentation",
    "invalid indentation in quoted scalar",
    "invalid indentation in flow construct",
    "plain scalar cannot start with '-' followed by ,[]{}",
    "tab cannot be used as indentation",
    "tabs disallowed within this context (block indentation)",
    "while scanning a plain scalar, found a tab",
];

/// Parser errors that a missing closing bracket can cause on the following lines.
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

/// Maps YAML parser errors to messages that explain their likely cause. The messages can assume a
/// real mistake, because indentation and quoting that only PyYAML accepts have already been fixed
/// by `AdjustedSource`.
const ERROR_EXPLANATIONS: [(&[&str], &str); 9] = [
    (
        &[
            "mapping values are not allowed in this context",
            "illegal placement of ':' indicator",
        ],
        "unexpected colon followed by a space; check the indentation of this line, or quote \
         the value if it is a string",
    ),
    (
        &["simple key expect ':'", "simple key expected"],
        "expected a key followed by a colon and a space, or a list item starting with \"- \"",
    ),
    (
        &[
            "while parsing a block mapping, did not find expected key",
            "while parsing a block collection, did not find expected '-' indicator",
            "wrongly indented line in block scalar",
        ],
        "the indentation of this line does not match the surrounding lines",
    ),
    (
        &[
            "invalid indentation in quoted scalar",
            "while scanning a quoted scalar, found unexpected end of stream",
        ],
        "unterminated quoted string; check for a missing closing quote",
    ),
    (
        &[
            "invalid indentation in flow construct",
            "invalid indentation",
        ],
        "an earlier opening bracket is not closed",
    ),
    (
        &["invalid trailing content after double-quoted scalar"],
        "unexpected content after a quoted string; quote the whole value, and escape inner \
         quotes as '' in single quotes or \\\" in double quotes",
    ),
    (
        &["while parsing a quoted scalar, found unknown escape character"],
        "invalid escape sequence in a double-quoted string; write \\\\ for a backslash, or \
         use single quotes",
    ),
    (
        &["while parsing node, found unknown anchor"],
        "the alias (*) refers to an undefined anchor (&); if the value is a string, quote it",
    ),
    (
        &[
            "tabs disallowed within this context (block indentation)",
            "tabs disallowed in this context",
            "tab cannot be used as indentation",
        ],
        "this line is indented with a tab; YAML allows only spaces",
    ),
];

/// The parser's error for more than [`MAX_BRACKET_DEPTH`] nested brackets. The parser fails before
/// reporting the start of any of the nested collections.
const TOO_MANY_BRACKETS: &str = "recursion limit exceeded";
/// Maximum nesting depth of flow collections that the parser supports.
const MAX_BRACKET_DEPTH: usize = 255;

/// Returns the number of leading spaces of the first line that has other characters.
fn first_indentation(text: &str) -> Option<usize> {
    text.split('\n')
        .find_map(|line| line.find(|character| character != ' '))
}

pub(super) fn read(text: &str, limits: &Limits) -> Result<Tree, SyntaxError> {
    let text = text.trim_start_matches('\u{feff}');
    let failure = match YamlReader::new(text, None, limits)?.parse() {
        Ok(tree) => return Ok(tree),
        Err(failure) => failure,
    };
    if failure.maybe_layout
        && let Some(adjusted) = AdjustedSource::new(text, limits)
    {
        return match YamlReader::new(&adjusted.text, Some(&adjusted), limits)?.parse() {
            Ok(tree) => Ok(tree),
            Err(later) if later.error.position > failure.error.position => {
                Err(diagnose(text, later, limits))
            }
            Err(_) => Err(diagnose(text, failure, limits)),
        };
    }
    Err(diagnose(text, failure, limits))
}

/// Replaces a parser error with its root cause, if one is found. The parser often fails several
/// lines after the actual mistake.
fn diagnose(text: &str, failure: YamlError, limits: &Limits) -> SyntaxError {
    let error = failure.error;
    if let Some((position, message)) = find_lookalike_before(text, error.position.line) {
        return SyntaxError::new(position, message);
    }
    let unclosed = failure
        .maybe_unclosed_bracket
        .then(|| find_unclosed_bracket(text, error.position, limits));
    match unclosed.flatten() {
        Some((position, bracket)) => {
            let missing = if bracket == '[' { ']' } else { '}' };
            let message = format!("this {bracket} has no closing {missing}");
            SyntaxError::new(position, message)
        }
        None => error,
    }
}

/// A parse error, with hints about its likely cause.
struct YamlError {
    error: SyntaxError,
    /// Whether the error may be caused by indentation or quoting that PyYAML accepts but this
    /// parser rejects. If so, parsing an adjusted copy of the text may succeed.
    maybe_layout: bool,
    /// Whether an earlier unclosed bracket may have caused the error.
    maybe_unclosed_bracket: bool,
}

impl From<SyntaxError> for YamlError {
    fn from(error: SyntaxError) -> Self {
        Self {
            error,
            maybe_layout: false,
            maybe_unclosed_bracket: false,
        }
    }
}

/// State for parsing one YAML document.
struct YamlReader<'a> {
    text: &'a str,
    adjusted: Option<&'a AdjustedSource>,
    builder: TreeBuilder<'a>,
    /// Positions of unquoted scalars with an anchor (`&name`) that has not been used yet, indexed
    /// by anchor ID. An unused anchor causes a warning, because the `&` may be meant as text.
    unused_anchors: Vec<Option<Position>>,
    /// Line number of the most recent scalar.
    last_line: u32,
    /// Length of the document in characters, or `None` if the document ends with a newline. Lets
    /// `strip_added_newline` recognize a scalar that ends the document without a newline.
    unterminated_len: Option<usize>,
    /// Maximum nesting depth.
    max_depth: usize,
}

impl<'a> YamlReader<'a> {
    fn new(
        text: &'a str,
        adjusted: Option<&'a AdjustedSource>,
        limits: &'a Limits,
    ) -> Result<Self, SyntaxError> {
        let lacks_newline = !text.ends_with(['\n', '\r']);
        Ok(Self {
            text,
            adjusted,
            builder: TreeBuilder::new(limits, text.len())?,
            unused_anchors: Vec::new(),
            last_line: 0,
            unterminated_len: lacks_newline.then(|| text.chars().count()),
            max_depth: limits.nesting,
        })
    }

    fn parse(mut self) -> Result<Tree, YamlError> {
        // The builder enforces the nesting limit.
        let options = ParseOptions::default().max_block_depth(usize::MAX);
        let mut parser = Parser::new_from_str_with_options(self.text, options);
        while let Some(next) = parser.next_event() {
            let (event, span) = next.map_err(|error| self.convert_error(&error))?;
            let position = self.position_of(&span.start);
            match event {
                Event::Scalar(text, style, anchor, tag) => {
                    let text = self.strip_added_newline(&text, style, &span);
                    let plain = should_infer_type(style, tag.as_deref(), position)?;
                    if style == ScalarStyle::Plain {
                        self.lint_plain_scalar(text, anchor, tag.is_some(), position);
                    }
                    self.builder.scalar(text, plain, anchor, position)?;
                    self.last_line = position.line;
                }
                Event::SequenceStart(anchor, tag) => {
                    reject_unsupported_tag(tag.as_deref(), "seq", position)?;
                    self.builder.start(NodeKind::List, anchor, position)?;
                }
                Event::MappingStart(anchor, tag) => {
                    reject_unsupported_tag(tag.as_deref(), "map", position)?;
                    self.builder.start(NodeKind::Map, anchor, position)?;
                }
                Event::SequenceEnd | Event::MappingEnd => self.builder.end()?,
                Event::Alias(anchor) => {
                    if let Some(unused) = self.unused_anchors.get_mut(anchor) {
                        *unused = None;
                    }
                    self.builder.alias(anchor, position)?;
                }
                Event::DocumentStart(_) if self.builder.is_done() => {
                    return Err(SyntaxError::new(
                        position,
                        "found more than one document; only one is allowed",
                    )
                    .into());
                }
                Event::StreamEnd => break,
                _ => {}
            }
        }
        for position in self.unused_anchors.iter().flatten() {
            let message = "the & starts a YAML anchor that is never used; if it is part of the string, \
             quote the whole value";
            self.builder.add_warning(*position, message.to_owned());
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
            .map_or(position, |adjusted| adjusted.original_position(position))
    }

    fn convert_error(&self, error: &ScanError) -> YamlError {
        let info = error.info();
        let explained = ERROR_EXPLANATIONS
            .iter()
            .find(|(parser_messages, _)| parser_messages.contains(&info));
        let message = match explained {
            Some((_, explanation)) => (*explanation).to_owned(),
            None if info == TOO_MANY_BRACKETS && self.max_depth > MAX_BRACKET_DEPTH => format!(
                "YAML supports at most {MAX_BRACKET_DEPTH} levels of nested brackets. For deeper \
                 parameters or metadata, write the file in JSON. Properties and outputs are \
                 limited to {} levels in both formats",
                anneal_definition::body::MAX_DEPTH
            ),
            None if info == TOO_MANY_BRACKETS => {
                format!(
                    "the document is nested deeper than {} levels",
                    self.max_depth
                )
            }
            None if info.starts_with("unexpected character")
                && self.is_fence(error.marker().line()) =>
            {
                "found a Markdown code fence; remove this line and the closing fence".to_owned()
            }
            None if info.starts_with("unexpected character") => {
                format!("invalid YAML: {info}; if the value is a string, quote it")
            }
            None => format!("invalid YAML: {info}"),
        };
        YamlError {
            error: SyntaxError::new(self.position_of(error.marker()), message),
            maybe_layout: LAYOUT_ERRORS.contains(&info),
            maybe_unclosed_bracket: BRACKET_ERRORS.contains(&info),
        }
    }

    /// Returns `true` if the one-based `line` is a Markdown code fence.
    fn is_fence(&self, line: usize) -> bool {
        let line = line.checked_sub(1).and_then(|at| self.text.lines().nth(at));
        line.is_some_and(|line| line.trim_start().starts_with("```"))
    }

    /// Removes the newline that the parser appends to a `|` or `>` block scalar when the document
    /// has no trailing newline.
    fn strip_added_newline<'t>(&self, text: &'t str, style: ScalarStyle, span: &Span) -> &'t str {
        let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
        let is_last = self.unterminated_len == Some(span.end.index());
        if is_block && is_last && self.last_line_adds_newline(text, span) {
            text.strip_suffix('\n').unwrap_or(text)
        } else {
            text
        }
    }

    /// Returns whether the parser has appended a newline to `value` for the document's unterminated
    /// last line. A line of spaces counts only if it reaches the block scalar's indentation.
    fn last_line_adds_newline(&self, value: &str, span: &Span) -> bool {
        let start = self.text.char_indices().nth(span.start.index());
        let source = start.map_or("", |(offset, _)| &self.text[offset..]);
        let source = source.replace("\r\n", "\n").replace('\r', "\n");
        // The span includes a tag or an anchor before the indicator.
        let scalar = source.split_once(['|', '>']).map_or("", |(_, rest)| rest);
        let Some((header, body)) = scalar.split_once('\n') else {
            return false;
        };
        let last_line = body.rsplit('\n').next().unwrap_or_default();
        if first_indentation(last_line).is_some() {
            return true;
        }
        let longest = |text: &str| text.split('\n').map(str::len).max().unwrap_or(0);
        let (written, kept) = match first_indentation(body).zip(first_indentation(value)) {
            Some(indentations) => indentations,
            None if value.contains(' ') => (longest(body), longest(value)),
            None => return body == last_line,
        };
        let keeps_empty_lines = header.bytes().take(2).any(|byte| byte == b'+');
        last_line.len() + usize::from(keeps_empty_lines) > written.saturating_sub(kept)
    }

    /// Reports likely mistakes in an unquoted scalar: accidental anchors and lookalike characters.
    fn lint_plain_scalar(
        &mut self,
        text: &str,
        anchor: usize,
        is_tagged: bool,
        position: Position,
    ) {
        if anchor > 0 && text.is_empty() && !is_tagged {
            let message = "the & starts a YAML anchor with no value after it, so the value is empty; quote \
             it to use it as a string";
            self.builder.add_error(position, message.to_owned());
        } else if anchor > 0 {
            if self.unused_anchors.len() <= anchor {
                self.unused_anchors.resize(anchor + 1, None);
            }
            self.unused_anchors[anchor] = Some(position);
        }
        if let Some(lookalike) = find_lookalike(text) {
            let at = Position {
                line: position.line,
                column: position.column + u32::try_from(lookalike.offset).unwrap_or_default(),
            };
            // A lookalike character may be intentional in a value that is on the same line as its
            // key (`note: a:\u{a0}b`). Report only a warning in that case.
            if lookalike.breaks_layout && position.line > self.last_line {
                self.builder.add_structural_error(at, lookalike.message);
            } else {
                self.builder.add_warning(at, lookalike.message);
            }
        }
    }
}

/// Returns whether a scalar's type should be inferred from its text, based on its style and tag.
/// Rejects unsupported tags.
fn should_infer_type(
    style: ScalarStyle,
    tag: Option<&Tag>,
    position: Position,
) -> Result<bool, SyntaxError> {
    let Some(tag) = tag else {
        return Ok(style == ScalarStyle::Plain);
    };
    if !tag.is_yaml_core_schema() {
        return reject_unsupported_tag(Some(tag), "", position).map(|()| false);
    }
    match tag.suffix.as_str() {
        "str" | "timestamp" => Ok(false),
        "int" | "float" | "bool" | "null" => Ok(true),
        _ => reject_unsupported_tag(Some(tag), "", position).map(|()| false),
    }
}

fn reject_unsupported_tag(
    tag: Option<&Tag>,
    allowed: &str,
    position: Position,
) -> Result<(), SyntaxError> {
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
                    "unsupported YAML tag {handle}{}; quote it to use it as a string",
                    tag.suffix
                ),
            ))
        }
        _ => Ok(()),
    }
}
