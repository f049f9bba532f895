//! Tests of `plan`, `apply`, `destroy` and approvals, and of the questions that commands ask.

mod apply;
mod approvals;
mod arguments;
mod guesses;
mod project;
mod protection;
mod rendering;
mod rollback;
mod saved;
