//! Tests which stack a command selects, and when it refuses to select one.

mod arguments;
mod directories;
mod remotes;
mod templates;
