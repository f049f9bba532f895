//! Translates Python `re` syntax to the syntax of Rust's regex crates, where the two differ.

/// Translates a Python pattern to Rust syntax.
///
/// In Python, `[`, `&`, `~` and a `-` that does not form a range are literals inside a character
/// class. `\<` and `\>` are always literals, and `\Z` matches the end of the input.
pub(super) fn translate_python(pattern: &str) -> String {
    let mut translated = String::with_capacity(pattern.len());
    let mut rest = pattern.chars().peekable();
    let mut class = None;
    while let Some(c) = rest.next() {
        let joins = c == '-' && class == Some(ClassToken::Character) && rest.peek() != Some(&']');
        match c {
            '\\' => match rest.next() {
                Some(sign @ ('<' | '>')) => translated.push(sign),
                Some('Z') if class.is_none() => translated.push_str("\\z"),
                Some(other) => translated.extend(['\\', other]),
                None => translated.push('\\'),
            },
            '[' if class.is_none() => {
                translated.push('[');
                translated.extend(rest.next_if_eq(&'^'));
                // A `]` at the start of a class is a literal.
                let first = rest.next_if_eq(&']');
                if first.is_some() {
                    translated.push_str("\\]");
                }
                class = Some(first.map_or(ClassToken::Start, |_| ClassToken::Character));
                continue;
            }
            // Leave POSIX classes such as `[[:alpha:]]` unchanged. The user almost certainly
            // intends Rust's meaning.
            '[' if is_posix_class(rest.clone()) => {
                translated.push('[');
                translated.extend(rest.by_ref().take_while(|c| *c != ']'));
                translated.push(']');
            }
            '-' if class.is_some() && !joins => translated.push_str("\\-"),
            '[' | '&' | '~' if class.is_some() => translated.extend(['\\', c]),
            ']' => {
                class = None;
                translated.push(']');
            }
            _ => translated.push(c),
        }
        class = class.map(|before| match before {
            _ if joins => ClassToken::RangeDash,
            // The end of a range cannot start another range.
            ClassToken::RangeDash => ClassToken::Start,
            ClassToken::Start | ClassToken::Character => ClassToken::Character,
        });
    }
    translated
}

/// The previous token inside a character class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClassToken {
    Start,
    Character,
    /// The `-` of a range.
    RangeDash,
}

/// Returns whether the input after a `[` continues as a POSIX class, such as `[:alpha:]`.
fn is_posix_class(mut rest: impl Iterator<Item = char>) -> bool {
    let begins = rest.next() == Some(':');
    let after_name = rest.find(|c| !c.is_ascii_lowercase() && *c != '^');
    begins && after_name == Some(':') && rest.next() == Some(']')
}
