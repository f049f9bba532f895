//! From the syntax of Python's `re` to that of Rust's crates, where the two have other meanings.

/// The pattern in the syntax of Rust's crates, where Python's has another meaning: there `[`, `&`, `~` and a minus sign that joins
/// nothing are just these characters in a class, and so are `\<` and `\>` everywhere; `\Z` is the end of the text.
pub(super) fn translated(pattern: &str) -> String {
    let mut translated = String::with_capacity(pattern.len());
    let mut rest = pattern.chars().peekable();
    let mut class = None;
    while let Some(c) = rest.next() {
        let joins = c == '-' && class == Some(Before::Character) && rest.peek() != Some(&']');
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
                // As the first one it is a character of the class.
                let first = rest.next_if_eq(&']');
                if first.is_some() {
                    translated.push_str("\\]");
                }
                class = Some(first.map_or(Before::Nothing, |_| Before::Character));
                continue;
            }
            // `[[:alpha:]]` is a class to Rust, and hardly meant as anything else.
            '[' if names_class(rest.clone()) => {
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
            _ if joins => Before::Join,
            // A range is complete, and begins no other.
            Before::Join => Before::Nothing,
            Before::Nothing | Before::Character => Before::Character,
        });
    }
    translated
}

/// What stands before a character of a class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    Character,
    /// The minus sign of a range.
    Join,
}

/// Whether this goes on as `[:alpha:]` does after its first bracket.
fn names_class(mut rest: impl Iterator<Item = char>) -> bool {
    let begins = rest.next() == Some(':');
    let after_name = rest.find(|c| !c.is_ascii_lowercase() && *c != '^');
    begins && after_name == Some(':') && rest.next() == Some(']')
}
