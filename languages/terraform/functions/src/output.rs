//! Helpers with which functions enforce size limits on their results, and charge their work and
//! memory to the evaluation budget.

use anneal_budget as budget;
use anneal_tf_value::{Type, Value};
use unicode_segmentation::UnicodeSegmentation;

use crate::error::{Error, Result};
use crate::function::{Function, Param};

/// Maximum size of a string that a function returns. Allows the base64 form of a 150 MiB file.
pub(crate) const MAX_STRING_BYTES: usize = 256 << 20;
/// Results of at least this size count against the budget's memory limit. Smaller results do not,
/// because they are mostly temporary and the step limit already bounds their total size.
const RETAINED_BYTES: usize = 16 << 10;
/// Estimated memory of a value, excluding the bytes of a string.
const VALUE_BYTES: usize = 128;
/// Character-by-character processing costs one budget step per this many bytes.
const PARSED_BYTES_PER_STEP: usize = 16;

/// Fails if a string of `bytes` would be too large. Call this before building a string that can be
/// much larger than the arguments.
pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > MAX_STRING_BYTES {
        return Err(Error::new("the result would be larger than 256 MiB"));
    }
    if bytes >= RETAINED_BYTES {
        budget::probe(bytes)?;
    }
    Ok(())
}

fn charge_memory(bytes: usize) -> Result<()> {
    if bytes >= RETAINED_BYTES {
        budget::retain(bytes)?;
    }
    Ok(())
}

/// Wraps a function's string result in a `Value`. Enforces the length limit, and charges the
/// string's size to the evaluation budget.
pub(crate) fn string(text: impl Into<String>) -> Result<Value> {
    let text = text.into();
    check_length(text.len())?;
    budget::spend_bytes(text.len())?;
    charge_memory(text.len())?;
    Ok(Value::string(text))
}

/// Fails if `count` values would not fit in the remaining memory.
pub(crate) fn check_values(count: usize) -> Result<()> {
    Ok(budget::probe(count.saturating_mul(VALUE_BYTES))?)
}

/// Charges for creating `count` values.
pub(crate) fn charge_values(count: usize) -> Result<()> {
    budget::spend(count)?;
    charge_memory(count.saturating_mul(VALUE_BYTES))
}

/// Charges for inspecting `bytes` one character at a time.
pub(crate) fn charge_parsing(bytes: usize) -> Result<()> {
    Ok(budget::spend(bytes / PARSED_BYTES_PER_STEP)?)
}

/// Splits `text` into grapheme clusters, and charges the work to the evaluation budget.
pub(crate) fn graphemes(text: &str) -> Result<impl DoubleEndedIterator<Item = &str> + Clone> {
    charge_parsing(text.len())?;
    Ok(text.graphemes(true))
}

/// Creates a function from a string to a string. Errors are attributed to the argument.
pub(crate) fn string_function(
    name: &'static str,
    param: &'static str,
    transform: impl Fn(&str) -> Result<String> + Send + Sync + 'static,
) -> Function {
    Function::new(name, [Param::string(param)], Type::String, move |call| {
        let text = call.string(0)?;
        charge_parsing(text.len())?;
        string(transform(text).map_err(|error| error.at(0))?)
    })
}

/// Quotes the start of `text` for an error message, with control characters escaped.
pub(crate) fn quote(text: &str) -> String {
    const MAX_CHARS: usize = 200;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
