//! Integration tests of the built-in functions.

mod calls;
mod effects;
mod limits;
mod recorded;
mod support;
