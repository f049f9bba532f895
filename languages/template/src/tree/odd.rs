//! Characters that look like ones that mean something to YAML and JSON, and don't: word processors, web pages and chats put them
//! into texts. Knows characters, not what the text is about.

use anneal_definition::Position;

/// A space that is none to YAML and JSON, by its name.
pub(super) fn odd_space(c: char) -> Option<&'static str> {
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

/// How quoted text begins and ends in print.
const PRINTED_QUOTES: [(char, &[char]); 5] = [
    ('“', &['”']),
    ('„', &['“', '”']),
    ('‘', &['’']),
    ('‚', &['‘', '’']),
    ('«', &['»']),
];

/// Something odd in a text without quotes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Odd {
    /// Characters before it.
    pub(super) at: usize,
    pub(super) message: String,
    /// The text was hardly meant to be text: it is a key and its value, or an item.
    pub(super) breaks_layout: bool,
}

/// What is odd in a text without quotes.
pub(super) fn odd_in(text: &str) -> Option<Odd> {
    // Most texts are ASCII, and nothing of that is odd.
    if text.is_ascii() {
        return None;
    }
    let odd = |at: usize, message: String, breaks_layout: bool| {
        Some(Odd {
            at,
            message,
            breaks_layout,
        })
    };
    let first = text.chars().next()?;
    if let Some(name) = odd_space(first) {
        let message = format!("{name} at the beginning; only common spaces indent");
        return odd(0, message, true);
    }
    if let Some((_, ends)) = PRINTED_QUOTES.iter().find(|(begin, _)| *begin == first)
        && text.ends_with(*ends)
        && text.chars().count() > 1
    {
        let message = format!("{first} is part of the text; YAML and JSON quote with \"");
        return odd(0, message, false);
    }
    if let Some(found) = after_sign(text) {
        return Some(found);
    }
    let last = text.chars().next_back()?;
    let name = odd_space(last)?;
    let message = format!("{name} at the end is part of the text; delete it");
    odd(text.chars().count() - 1, message, false)
}

/// An odd space right after the colon of a key or the `-` of an item.
fn after_sign(text: &str) -> Option<Odd> {
    let is_key_letter = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '$');
    let sign = text.find(|c: char| !is_key_letter(c)).unwrap_or(text.len());
    let (sign, what) = if text.starts_with('-') && sign == 1 {
        (0, "-")
    } else {
        (sign, "colon")
    };
    let mut rest = text[sign..].chars();
    if !matches!((rest.next()?, what), ('-', "-") | (':', "colon")) {
        return None;
    }
    let name = odd_space(rest.next()?)?;
    Some(Odd {
        at: text[..sign].chars().count() + 1,
        message: format!("{name} after the {what}, where a common one has to be"),
        breaks_layout: true,
    })
}

/// How many lines before an error its cause is looked for: text without quotes goes on until something can't be part of it.
const LINES_BEFORE: usize = 5;

/// What is odd in the lines that end with the one of a syntax error, nearest first.
pub(super) fn odd_before(text: &str, line: u32) -> Option<(Position, String)> {
    let line = line as usize;
    let first = line.saturating_sub(LINES_BEFORE + 1);
    let lines = text.lines().enumerate().skip(first);
    let lines: Vec<(usize, &str)> = lines.take(line - first.min(line)).collect();
    lines.into_iter().rev().find_map(|(index, line)| {
        let common = line.len() - line.trim_start_matches([' ', '\t']).len();
        let mut begin = common;
        // Items may begin in the line of the one around them.
        while line[begin..].starts_with("- ") {
            begin += 2;
        }
        let found = odd_in(&line[begin..]).filter(|found| found.breaks_layout)?;
        let position = Position {
            line: u32::try_from(index + 1).ok()?,
            column: u32::try_from(line[..begin].chars().count() + found.at + 1).ok()?,
        };
        Some((position, found.message))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_spaces_are_named_where_they_stand() {
        let found = |text: &str| odd_in(text).map(|odd| (odd.at, odd.breaks_layout));
        assert_eq!(found("type:\u{a0} X"), Some((5, true)));
        assert_eq!(found("-\u{a0}x"), Some((1, true)));
        assert_eq!(found("\u{3000}a: b"), Some((0, true)));
        assert_eq!(found("x\u{a0}"), Some((1, false)));
        assert_eq!(found("“x”"), Some((0, false)));
        for right in ["Köln", "a\u{a0}b", "10\u{a0}%", "”", "é: x"] {
            assert_eq!(found(right), None, "{right}");
        }
    }

    #[test]
    fn the_cause_of_a_syntax_error_is_looked_for_in_the_lines_before() {
        let text = "a:\n  - b:\u{202f}c\n    d: e\n";
        let (position, message) = odd_before(text, 3).unwrap();
        assert_eq!((position.line, position.column), (2, 7));
        assert!(message.starts_with("a narrow no-break space after the colon"));
        assert_eq!(odd_before("a: ü\nb\n", 2), None);
    }
}
