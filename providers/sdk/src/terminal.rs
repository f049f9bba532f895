//! Converts output that a program wrote for a terminal into plain text.

use std::iter::Peekable;
use std::str::Chars;

const ESCAPE: char = '\x1b';
const BELL: char = '\x07';

/// Removes escape sequences, such as colour codes, and all control characters except line feeds and
/// tabs.
///
/// Mask secrets in the result, because a sequence may have separated the parts of a secret.
pub fn plain_text(output: &str) -> String {
    let mut plain = String::with_capacity(output.len());
    let mut rest = output.chars().peekable();
    while let Some(character) = rest.next() {
        if character == ESCAPE {
            skip_sequence(&mut rest);
        } else if !character.is_control() || matches!(character, '\n' | '\t') {
            plain.push(character);
        }
    }
    plain
}

/// Skips the ECMA-48 sequence that follows an escape character. A sequence that was cut off ends
/// with its line, so that it hides no further output.
fn skip_sequence(rest: &mut Peekable<Chars<'_>>) {
    if rest.next_if_eq(&']').is_some() {
        // A window title or a link. Its terminator is a bell, or is itself a sequence.
        while rest
            .next_if(|it| !matches!(*it, BELL | ESCAPE | '\n'))
            .is_some()
        {}
        return;
    }
    let last_parameter = if rest.next_if_eq(&'[').is_some() {
        '?'
    } else {
        '/'
    };
    while rest
        .next_if(|it| (' '..=last_parameter).contains(it))
        .is_some()
    {}
    rest.next_if(char::is_ascii_graphic);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_removed_whole() {
        for (output, plain) in [
            ("\x1b[1;31mError\x1b[0m: a[0]\r\n\tb", "Error: a[0]\n\tb"),
            ("\x1b[?25l\x1b[2K\x1b(B\x1b[mä\x1b7", "ä"),
            (
                "\x1b]0;title\x07a \x1b]8;;https://a\x1b\\link\x1b]8;;\x1b\\",
                "a link",
            ),
            ("a\x1b[31\nb\x1b]cut\nc\x1b", "a\nb\nc"),
        ] {
            assert_eq!(plain_text(output), plain);
        }
    }
}
