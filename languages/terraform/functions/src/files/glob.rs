//! The patterns of `fileset`: `*`, `**`, `?`, `[a-z]`, `[^a-z]`, `{a,b}` and backslash escapes.

use std::collections::BTreeSet;
use std::str::Chars;

use anneal_budget as budget;

use super::{STEPS_PER_ACCESS, clean, inaccessible};
use crate::error::{Error, Result};
use crate::host::{FileError, FileKind, Host};
use crate::output;

/// Maximum number of patterns that the alternatives in braces may expand to.
const MAX_ALTERNATIVES: usize = 10_000;

enum Token {
    Literal(char),
    AnyCharacter,
    AnyRun,
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
}

/// The part of a pattern between two slashes.
enum Segment {
    Name(String),
    Wildcard(Vec<Token>),
    AnyDepth,
}

/// Returns the paths of the regular files that match `pattern`. Fails if a path that could match is
/// unavailable, whereas OpenTofu skips a directory that it cannot read.
pub(super) fn find(host: &dyn Host, pattern: &str) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for pattern in expand_braces(pattern)? {
        let root = if pattern.starts_with('/') { "/" } else { "." };
        let mut segments = pattern
            .trim_start_matches('/')
            .split('/')
            .map(parse_segment)
            .collect::<Result<Vec<_>>>()?;
        segments.dedup_by(|a, b| matches!((a, b), (Segment::AnyDepth, Segment::AnyDepth)));
        if matches!(segments.last(), Some(Segment::AnyDepth)) {
            segments.push(Segment::Wildcard(vec![Token::AnyRun]));
        }
        walk(host, root, &segments, &mut found)?;
    }
    Ok(found)
}

fn walk(
    host: &dyn Host,
    root: &str,
    segments: &[Segment],
    found: &mut BTreeSet<String>,
) -> Result<()> {
    let mut pending = vec![(root.to_owned(), 0)];
    while let Some((path, matched)) = pending.pop() {
        budget::spend(STEPS_PER_ACCESS + path.len())?;
        output::check_values(pending.len())?;
        let child = |name: &str| format!("{}/{name}", path.trim_end_matches('/'));
        let names = || available(&path, host.list_directory(&path));
        let kind = || available(&path, host.file_kind(&path));
        let is_directory = || available(&path, host.is_directory(&path));
        match segments.get(matched) {
            None if kind()? == Some(FileKind::File) => drop(found.insert(path)),
            Some(Segment::Name(name)) => pending.push((child(name), matched + 1)),
            Some(Segment::Wildcard(tokens)) if is_directory()? => {
                for name in names()? {
                    budget::spend(1)?;
                    if matches(tokens, &name) {
                        pending.push((child(&name), matched + 1));
                    }
                }
            }
            Some(Segment::AnyDepth) if is_directory()? => {
                pending.extend(names()?.iter().map(|name| (child(name), matched)));
                pending.push((path, matched + 1));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Fails if `path` is unavailable. An invalid path, such as a name below a regular file, matches
/// nothing.
fn available<T: Default>(path: &str, answer: std::result::Result<T, FileError>) -> Result<T> {
    match answer {
        Err(FileError::Invalid(_)) => Ok(T::default()),
        answer => answer.map_err(|error| inaccessible(&clean(path), error)),
    }
}

fn expand_braces(pattern: &str) -> Result<Vec<String>> {
    let mut pending = vec![pattern.to_owned()];
    let mut expanded = Vec::new();
    while let Some(pattern) = pending.pop() {
        let delimiters = first_alternation(&pattern)?;
        let (Some(open), Some(close)) = (delimiters.first(), delimiters.last()) else {
            expanded.push(pattern);
            continue;
        };
        if pending.len() + expanded.len() + delimiters.len() > MAX_ALTERNATIVES {
            return Err(Error::new(
                "the braces in the pattern expand to more than 10,000 patterns",
            ));
        }
        budget::spend(pattern.len().saturating_mul(delimiters.len()))?;
        let (before, after) = (&pattern[..*open], &pattern[close + 1..]);
        let alternatives = delimiters
            .windows(2)
            .map(|pair| &pattern[pair[0] + 1..pair[1]]);
        pending.extend(alternatives.map(|alternative| [before, alternative, after].concat()));
    }
    Ok(expanded)
}

/// Returns the positions of the first opening brace, its commas and its closing brace, if any.
fn first_alternation(pattern: &str) -> Result<Vec<usize>> {
    let mut delimiters = Vec::new();
    let (mut depth, mut in_class) = (0, false);
    let mut bytes = pattern.bytes().enumerate();
    while let Some((position, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'[' | b']' => in_class = byte == b'[',
            _ if in_class => {}
            b'{' => {
                depth += 1;
                delimiters.extend((depth == 1).then_some(position));
            }
            b',' if depth == 1 => delimiters.push(position),
            b'}' if depth == 1 => {
                delimiters.push(position);
                return Ok(delimiters);
            }
            b'}' if depth > 1 => depth -= 1,
            _ => {}
        }
    }
    match depth {
        0 => Ok(delimiters),
        _ => Err(Error::new("a closing brace is missing in the pattern")),
    }
}

fn parse_segment(text: &str) -> Result<Segment> {
    if text == "**" {
        return Ok(Segment::AnyDepth);
    }
    let malformed = || Error::new("the pattern has an incomplete class or escape sequence");
    let mut tokens = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        tokens.push(match c {
            '*' => Token::AnyRun,
            '?' => Token::AnyCharacter,
            '[' => parse_class(&mut chars).ok_or_else(malformed)?,
            '\\' => Token::Literal(chars.next().ok_or_else(malformed)?),
            _ => Token::Literal(c),
        });
    }
    let literal = |token: &Token| match token {
        Token::Literal(c) => Some(*c),
        _ => None,
    };
    let name: Option<String> = tokens.iter().map(literal).collect();
    Ok(name.map_or(Segment::Wildcard(tokens), Segment::Name))
}

fn parse_class(chars: &mut Chars<'_>) -> Option<Token> {
    let member = |chars: &mut Chars<'_>| {
        chars
            .next()
            .and_then(|c| if c == '\\' { chars.next() } else { Some(c) })
    };
    let negated = chars.as_str().starts_with(['^', '!']);
    if negated {
        chars.next();
    }
    let mut ranges = Vec::new();
    while !chars.as_str().starts_with(']') {
        let low = member(chars)?;
        let mut high = low;
        if chars.as_str().starts_with('-') && !chars.as_str().starts_with("-]") {
            chars.next();
            high = member(chars)?;
        }
        ranges.push((low, high));
    }
    chars.next();
    (!ranges.is_empty()).then_some(Token::Class { negated, ranges })
}

/// Returns whether `name` matches `tokens`. Instead of backtracking, tracks every position in
/// `name` at which the tokens processed so far can end.
fn matches(tokens: &[Token], name: &str) -> bool {
    let name: Vec<char> = name.chars().collect();
    let mut ends = vec![0];
    for token in tokens {
        let Some(&shortest) = ends.first() else {
            return false;
        };
        let accepts = |c: &char| match token {
            Token::Literal(literal) => literal == c,
            Token::Class { negated, ranges } => {
                *negated != ranges.iter().any(|(low, high)| (low..=high).contains(&c))
            }
            Token::AnyCharacter | Token::AnyRun => true,
        };
        ends = match token {
            Token::AnyRun => (shortest..=name.len()).collect(),
            _ => ends
                .iter()
                .filter(|end| name.get(**end).is_some_and(accepts))
                .map(|end| end + 1)
                .collect(),
        };
    }
    ends.last() == Some(&name.len())
}
