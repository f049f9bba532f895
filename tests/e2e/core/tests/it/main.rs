//! The end-to-end tests of the main guarantees, in templates, `.tf` files and Python.
//!
//! `make test` builds no other end-to-end suite, so this one must stay small.

mod access;
mod backup;
mod changes;
mod commands;
mod deferral;
mod failover;
mod members;
mod released;
mod released_api;
mod secrets;
mod steps;
