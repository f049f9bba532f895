//! Plans against an existing stack.
