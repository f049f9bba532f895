//! Integration tests for the fake OpenStack and its fault injection.

mod client;
mod faults;
mod lifecycle;
mod sdk;
