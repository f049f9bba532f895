//! Expressions that are evaluated during the apply.
