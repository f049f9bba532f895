//! Detects Unicode characters that resemble YAML or JSON syntax, such as no-break spaces and
//! typographic quotes. They usually come from word processors, web pages and chat tools.

use anneal_definition::Position;

/// Returns the name of `c` if it looks like a space but is not whitespace in YAML or JSON.
pub(super) fn lookalike_space_name(c: char) -> Option<&'static str> {
    Some(match c {
        '\u{a0}' => "a no-break space",
        '\u{202f}' => "a narrow no-break space",
        '\u{2000}'..='\u{200a}' => "a typographic space",
        '\u{200b}' => "a zero-width space",
        '\u{3000}' => "an ideographic space",
        '\u{feff}' => "a byte order mark",
        _ => return None,
    })
}

/// Typographic opening quotes, each with its possible closing quotes.
const TYPOGRAPHIC_QUOTES: [(char, &[char]); 5] = [
    ('“', &['”']),
    ('„', &['“', '”']),
    ('‘', &['’']),
    ('‚', &['‘', '’']),
    ('«', &['»']),
];

/// A lookalike character found in an unquoted scalar.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lookalike {
    /// Offset within the scalar, in characters.
    pub(super) offset: usize,
    pub(super) message: String,
    /// Whether the lookalike character probably changed the document's structure. For example, `a:
    /// b` with a no-break space is a string instead of a key-value pair.
    pub(super) breaks_layout: bool,
}

/// Searches an unquoted scalar for a Unicode character that resembles YAML syntax, such as a
/// no-break space in place of a space.
pub(super) fn find_lookalike(text: &str) -> Option<Lookalike> {
    // Fast path: ASCII strings contain no lookalikes.
    if text.is_ascii() {
        return None;
    }
    let lookalike = |at: usize, message: String, breaks_layout: bool| {
        Some(Lookalike {
            offset: at,
            message,
            breaks_layout,
        })
    };
    let first = text.chars().next()?;
    if let Some(space_character) = lookalike_space_name(first) {
        let message =
            format!("found {space_character} before the value; indent with regular spaces only");
        return lookalike(0, message, true);
    }
    if let Some((_, ends)) = TYPOGRAPHIC_QUOTES.iter().find(|(begin, _)| *begin == first)
        && text.ends_with(*ends)
        && text.chars().count() > 1
    {
        let message = format!(
            "the typographic quote {first} becomes part of the string; use \" to quote strings \
         in YAML and JSON"
        );
        return lookalike(0, message, false);
    }
    if let Some(found) = find_after_indicator(text) {
        return Some(found);
    }
    let last = text.chars().next_back()?;
    let name = lookalike_space_name(last)?;
    let message = format!(
        "found {name} at the end of the string; remove this invisible character, or it becomes \
         part of the value"
    );
    lookalike(text.chars().count() - 1, message, false)
}

/// Finds a non-ASCII space, such as U+00A0, directly after the colon of a key or the `-` of a list
/// item.
fn find_after_indicator(text: &str) -> Option<Lookalike> {
    let is_key_letter = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '$');
    let indicator_offset = text.find(|c: char| !is_key_letter(c)).unwrap_or(text.len());
    let (indicator_offset, indicator) = if text.starts_with('-') && indicator_offset == 1 {
        (0, "-")
    } else {
        (indicator_offset, "colon")
    };
    let mut rest = text[indicator_offset..].chars();
    if !matches!((rest.next()?, indicator), ('-', "-") | (':', "colon")) {
        return None;
    }
    let space_character = lookalike_space_name(rest.next()?)?;
    Some(Lookalike {
        offset: text[..indicator_offset].chars().count() + 1,
        message: format!(
            "found {space_character} after the {indicator}; replace it with a regular space"
        ),
        breaks_layout: true,
    })
}

/// Number of lines before a syntax error to search for its cause. An unquoted scalar can span
/// several lines before the parser fails.
const LOOKBACK_LINES: usize = 5;

/// Searches backwards from the line of a syntax error for a lookalike character that could have
/// caused the error.
pub(super) fn find_lookalike_before(text: &str, line: u32) -> Option<(Position, String)> {
    let line = line as usize;
    let first = line.saturating_sub(LOOKBACK_LINES + 1);
    let lines = text.lines().enumerate().skip(first);
    let lines: Vec<(usize, &str)> = lines.take(line - first.min(line)).collect();
    lines.into_iter().rev().find_map(|(index, line)| {
        let indent = line.len() - line.trim_start_matches([' ', '\t']).len();
        let mut begin = indent;
        // Nested list items can start on the same line as their parent item.
        while line[begin..].starts_with("- ") {
            begin += 2;
        }
        let found = find_lookalike(&line[begin..]).filter(|found| found.breaks_layout)?;
        let position = Position {
            line: u32::try_from(index + 1).ok()?,
            column: u32::try_from(line[..begin].chars().count() + found.offset + 1).ok()?,
        };
        Some((position, found.message))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookalikes_are_reported_with_their_offset() {
        let found = |text: &str| {
            find_lookalike(text).map(|lookalike| (lookalike.offset, lookalike.breaks_layout))
        };
        assert_eq!(found("type:\u{a0} X"), Some((5, true)));
        assert_eq!(found("-\u{a0}x"), Some((1, true)));
        assert_eq!(found("\u{3000}a: b"), Some((0, true)));
        assert_eq!(found("x\u{a0}"), Some((1, false)));
        assert_eq!(found("“x”"), Some((0, false)));
        for valid in ["Köln", "a\u{a0}b", "10\u{a0}%", "”", "é: x"] {
            assert_eq!(found(valid), None, "{valid}");
        }
    }

    #[test]
    fn finds_cause_of_syntax_error_in_preceding_lines() {
        let text = "a:\n  - b:\u{202f}c\n    d: e\n";
        let (position, message) = find_lookalike_before(text, 3).unwrap();
        assert_eq!((position.line, position.column), (2, 7));
        assert!(message.starts_with("found a narrow no-break space after the colon"));
        assert_eq!(find_lookalike_before("a: ü\nb\n", 2), None);
    }
}
