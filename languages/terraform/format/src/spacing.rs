//! Decides which neighbouring tokens of a line are separated by a space.
//!
//! The canonical style looks only at neighbours, not at the syntax tree. Its oddities, such as
//! `for x in(list)` and `k => - v`, are kept: `fmt -check` must agree with OpenTofu's.

use crate::token::{Kind, Token};

/// Returns whether a space separates `right` from the tokens that precede it on its line.
pub(crate) fn is_spaced(preceding: &[Token<'_>], right: &Token<'_>) -> bool {
    let Some((left, earlier)) = preceding.split_last() else {
        return false;
    };
    if attaches_to_previous(right) || attaches_to_next(left, earlier.last()) {
        return false;
    }
    match (left.kind, right.kind) {
        _ if left.is(",") => true,
        (Kind::Name, _) if right.is("(") || right.is("::") => false,
        (Kind::Name, _) if right.is("[") => {
            left.text == "in" && earlier.last().is_some_and(|name| name.kind == Kind::Name)
        }
        (Kind::Number | Kind::Close, _) if right.is("[") => false,
        (Kind::Symbol, Kind::Name) if left.is("::") => false,
        // Braces are padded inside, unless they are empty.
        _ if left.is("{") || right.is("}") => !(left.is("{") && right.is("}")),
        // An object is set off from the braces of the sequence that contains it.
        (Kind::Open, _) => left.delimits_sequence && right.is("{"),
        (_, Kind::Close) => right.delimits_sequence && left.is("}"),
        (Kind::Close, Kind::Open) => !right.delimits_sequence,
        _ => true,
    }
}

fn attaches_to_previous(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::LineBreak | Kind::Text | Kind::TemplateEnd => true,
        Kind::Symbol => matches!(token.text, "." | "," | "..."),
        _ => false,
    }
}

fn attaches_to_next(token: &Token<'_>, previous: Option<&Token<'_>>) -> bool {
    match token.kind {
        Kind::StringStart | Kind::HeredocStart | Kind::Text => true,
        Kind::Symbol if token.text == "-" => previous.is_none_or(precedes_negation),
        Kind::Symbol => matches!(token.text, "." | "!"),
        _ => false,
    }
}

/// Returns whether a `-` after `token` is written as a sign, not as a subtraction.
fn precedes_negation(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::Open => !token.delimits_sequence,
        Kind::Symbol => !matches!(token.text, "=>" | "." | "..." | "::"),
        _ => false,
    }
}
