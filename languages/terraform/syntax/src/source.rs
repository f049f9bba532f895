//! Source files, and ranges within them.

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock},
};

/// A named source text. Clones share the text.
#[derive(Clone)]
pub struct Source(Arc<File>);

struct File {
    name: String,
    text: String,
    /// Byte offset of each line. Computed on first use, because only diagnostics need lines.
    line_starts: OnceLock<Vec<usize>>,
}

impl Source {
    /// Creates a source. Diagnostics show `name`, which is usually a relative path.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Self {
        Self(Arc::new(File {
            name: name.into(),
            text: text.into(),
            line_starts: OnceLock::new(),
        }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// Returns the span of a byte range. Offsets are clamped to the text's length and rounded down
    /// to character boundaries.
    pub fn span(&self, range: Range<usize>) -> Span {
        let offset = |offset: usize| {
            let limited = offset.min(u32::MAX as usize);
            self.text().floor_char_boundary(limited) as u32
        };
        Span {
            source: self.clone(),
            start: offset(range.start),
            end: offset(range.end.max(range.start)),
        }
    }

    /// Returns the text of a line, counted from 1, without its line ending.
    pub fn line(&self, number: usize) -> Option<&str> {
        let start = *self.line_starts().get(number.checked_sub(1)?)?;
        Some(self.text()[start..].lines().next().unwrap_or_default())
    }

    fn line_starts(&self) -> &[usize] {
        self.0.line_starts.get_or_init(|| {
            let breaks = self.text().match_indices('\n').map(|(at, _)| at + 1);
            std::iter::once(0).chain(breaks).collect()
        })
    }

    fn position(&self, byte: usize) -> Position {
        let starts = self.line_starts();
        let line = starts.partition_point(|start| *start <= byte);
        let column = self.text()[starts[line - 1]..byte].chars().count() + 1;
        Position { line, column, byte }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Source").field(&self.name()).finish()
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self.name() == other.name() && self.text() == other.text())
    }
}

impl Eq for Source {}

/// A place in a source. Lines and columns count from 1, and columns count characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub line: usize,
    pub column: usize,
    pub byte: usize,
}

/// A byte range in a source file. Displays as `FILE:LINE:COLUMN`.
///
/// A span keeps its source alive, so a diagnostic can be rendered without a table of files. The
/// struct occupies 16 bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Span {
    source: Source,
    start: u32,
    end: u32,
}

impl Span {
    pub fn source(&self) -> &Source {
        &self.source
    }

    pub fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }

    pub fn text(&self) -> &str {
        &self.source.text()[self.range()]
    }

    pub fn start(&self) -> Position {
        self.source.position(self.start as usize)
    }

    /// Returns the position after the last character.
    pub fn end(&self) -> Position {
        self.source.position(self.end as usize)
    }

    /// Returns the range from the start of `self` to the end of `last`, in the source of `self`.
    pub fn to(&self, last: &Self) -> Self {
        self.source.span(self.start as usize..last.end as usize)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { line, column, .. } = self.start();
        write!(f, "{}:{line}:{column}", self.source.name())
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
