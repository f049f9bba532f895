//! Tests for the web UI in a real browser.
//!
//! Each test ends by checking the browser console for script errors and Content Security Policy
//! violations.

mod access;
mod accessibility;
mod approvals;
mod changes;
mod cluster;
mod fixture;
mod folders;
mod graph;
mod history;
mod large;
mod links;
mod plans;
mod stack;
mod stacks;
mod sync;
