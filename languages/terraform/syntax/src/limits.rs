//! Limits on the input of the parsers.

/// Maximum height of an expression tree, and maximum nesting of blocks and JSON values. Code that
/// recurses over a syntax tree relies on this limit to fit in a 2 MiB stack.
pub const MAX_DEPTH: usize = 200;

/// Maximum size of a source in bytes. A syntax tree takes up to 60 times the size of its source.
pub const MAX_SOURCE_BYTES: usize = 16 << 20;

/// Maximum number of syntax errors reported for a source. Parsing stops at this number.
pub const MAX_ERRORS: usize = 50;
