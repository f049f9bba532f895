//! Rewrites Terraform configuration files in the canonical style.
//!
//! The result is that of `tofu fmt`, byte for byte, except where `tofu fmt` damages a file: it
//! drops the key of `a[true]` and labels that contain `$` or `%`, and unwraps some multi-line
//! interpolations into invalid code. The crate knows nothing about files or schemas.

mod layout;
mod modernize;
mod spacing;
#[cfg(test)]
mod tests;
mod token;

use anneal_tf_syntax::{Diagnostics, Source, has_errors, parse_native};

/// Returns the text of a source in the native syntax, formatted, or the source's syntax errors.
pub fn format(source: &Source) -> Result<String, Diagnostics> {
    let (body, diagnostics) = parse_native(source);
    if has_errors(&diagnostics) {
        return Err(diagnostics);
    }
    let modern = Source::new(source.name(), modernize::modernize(source.text(), &body));
    // An interpolation may contain comments and line breaks that are invalid without it.
    let is_valid = !has_errors(&parse_native(&modern).1);
    let text = if is_valid {
        modern.text()
    } else {
        source.text()
    };
    Ok(layout::lay_out(text))
}
