//! What a member shows to browsers, looked at with one. Each test ends by asking the browser whether it had to complain: of an error in a
//! script, or of something that the strict content policy forbids.

mod access;
mod changes;
mod cluster;
mod everybody;
mod large;
mod stack;
mod stacks;
mod stage;
