//! Errors and warnings, and their rendering for a terminal.

use std::{borrow::Cow, fmt, sync::Arc};

use crate::source::Span;

/// Maximum number of source lines in an excerpt.
const EXCERPT_LINES: usize = 4;

/// Maximum number of characters shown of a source line. Generated JSON is often a single line.
const EXCERPT_COLUMNS: usize = 160;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Error,
    Warning,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

/// An error or a warning about a configuration.
///
/// `Display` renders several lines without a final newline, and escapes control characters:
///
/// ```text
/// error: unknown variable `zone`
///   --> network/main.tf:3:10
///    |
///  3 |   zone = var.zone
///    |          ^^^^^^^^
///    = in module.network
///    = Declare the variable with a `variable` block.
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    pub severity: Severity,
    /// A short phrase in lower case, without a final period.
    pub summary: Cow<'static, str>,
    /// Full sentences that give the reason and the fix. May be empty.
    pub detail: Cow<'static, str>,
    pub span: Option<Span>,
    /// Path of the module, such as `module.a["x"].module.b`. `None` for the root module.
    pub module: Option<Arc<str>>,
    /// Address of the object that the diagnostic is about. The module path prefix is optional.
    pub address: Option<Arc<str>>,
    /// Whether `try` and `can` may hide the error. An untaken branch hides its errors regardless.
    pub is_catchable: bool,
}

/// Diagnostics in the order of their discovery.
pub type Diagnostics = Vec<Diagnostic>;

/// Returns whether any of the diagnostics is an error.
pub fn has_errors(diagnostics: &[Diagnostic]) -> bool {
    diagnostics.iter().any(Diagnostic::is_error)
}

impl Diagnostic {
    pub fn error(summary: impl Into<Cow<'static, str>>) -> Self {
        Self {
            severity: Severity::Error,
            summary: summary.into(),
            detail: Cow::Borrowed(""),
            span: None,
            module: None,
            address: None,
            is_catchable: true,
        }
    }

    pub fn warning(summary: impl Into<Cow<'static, str>>) -> Self {
        Self {
            severity: Severity::Warning,
            ..Self::error(summary)
        }
    }

    #[must_use]
    pub fn with_detail(mut self, detail: impl Into<Cow<'static, str>>) -> Self {
        self.detail = detail.into();
        self
    }

    /// Sets the span, replacing any earlier span.
    #[must_use]
    pub fn at(mut self, span: &Span) -> Self {
        self.span = Some(span.clone());
        self
    }

    /// Sets the span if the diagnostic has none.
    #[must_use]
    pub fn or_at(mut self, span: &Span) -> Self {
        self.span.get_or_insert_with(|| span.clone());
        self
    }

    /// Sets the module path if the diagnostic has none. An empty path means the root module.
    #[must_use]
    pub fn in_module(mut self, path: impl fmt::Display) -> Self {
        self.module = self.module.or_else(|| non_empty(path));
        self
    }

    /// Sets the address if the diagnostic has none.
    #[must_use]
    pub fn for_address(mut self, address: impl fmt::Display) -> Self {
        self.address = self.address.or_else(|| non_empty(address));
        self
    }

    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }

    /// Combines `module` and `address` for display, as in `module.a: aws_vpc.b`. If only one is
    /// set, returns that field.
    pub fn context(&self) -> Option<String> {
        match (self.module.as_deref(), self.address.as_deref()) {
            (Some(module), Some(address)) if !address.starts_with(module) => {
                Some(format!("{module}: {address}"))
            }
            (module, address) => address.or(module).map(str::to_owned),
        }
    }
}

fn non_empty(text: impl fmt::Display) -> Option<Arc<str>> {
    let text = text.to_string();
    (!text.is_empty()).then(|| text.into())
}

impl From<Diagnostic> for Diagnostics {
    fn from(diagnostic: Diagnostic) -> Self {
        vec![diagnostic]
    }
}

impl std::error::Error for Diagnostic {}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {}",
            self.severity.as_str(),
            printable(&self.summary)
        )?;
        let last_line = self.span.as_ref().map_or(0, |span| span.end().line);
        let width = last_line.to_string().len().max(2);
        if let Some(span) = &self.span {
            write!(f, "\n{:width$}--> {}", "", printable(&span.to_string()))?;
            write_excerpt(f, span, width)?;
        }
        if let Some(context) = self.context() {
            write!(f, "\n{:width$} = in {}", "", printable(&context))?;
        }
        for (index, line) in self.detail.lines().enumerate() {
            let marker = if index == 0 { '=' } else { ' ' };
            let line = format!("{:width$} {marker} {}", "", printable(line));
            write!(f, "\n{}", line.trim_end())?;
        }
        Ok(())
    }
}

fn write_excerpt(f: &mut fmt::Formatter<'_>, span: &Span, width: usize) -> fmt::Result {
    let (start, end) = (span.start(), span.end());
    let ends_with_newline = end.line > start.line && end.column == 1;
    let last = end.line - usize::from(ends_with_newline);
    write!(f, "\n{:width$} |", "")?;
    for number in (start.line..=last).take(EXCERPT_LINES) {
        let line = span.source().line(number).unwrap_or_default();
        let first = if number == start.line {
            start.column - 1
        } else {
            line.chars().take_while(|c| c.is_whitespace()).count()
        };
        let length = if number == end.line {
            (end.column - 1).saturating_sub(first)
        } else {
            EXCERPT_COLUMNS
        };
        let (text, underline) = underlined(line, first, length);
        write!(f, "\n{}", format!("{number:>width$} | {text}").trim_end())?;
        if number == start.line || !line.trim().is_empty() {
            write!(f, "\n{:width$} | {underline}", "")?;
        }
    }
    if last - start.line >= EXCERPT_LINES {
        write!(f, "\n{:width$} | ...", "")?;
    }
    Ok(())
}

/// Returns the visible part of `line`, and carets under `length` characters from index `first`.
fn underlined(line: &str, first: usize, length: usize) -> (String, String) {
    let skipped = if first < EXCERPT_COLUMNS * 3 / 4 {
        0
    } else {
        first - EXCERPT_COLUMNS / 4
    };
    let mut rest = line.chars().skip(skipped);
    let mut take = |count: usize| printable(&rest.by_ref().take(count).collect::<String>());
    let room = EXCERPT_COLUMNS - (first - skipped);
    let ellipsis = if skipped == 0 { "" } else { "..." };
    let before = format!("{ellipsis}{}", take(first - skipped));
    let marked = take(length.min(room));
    let after = take(room.saturating_sub(length));
    let cut = if rest.next().is_some() { "..." } else { "" };
    let underline = " ".repeat(before.chars().count()) + &"^".repeat(marked.chars().count().max(1));
    (format!("{before}{marked}{after}{cut}"), underline)
}

/// Escapes the characters that a terminal would interpret, and expands tabs.
pub fn printable(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\t' => result.push_str("  "),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                result.extend(character.escape_unicode());
            }
            _ if character.is_control() => result.extend(character.escape_default()),
            _ => result.push(character),
        }
    }
    result
}
