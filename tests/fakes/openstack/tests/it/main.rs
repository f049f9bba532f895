//! Integration tests for the fake OpenStack and its fault injection.

mod client;
mod discovery;
mod faults;
mod lifecycle;
