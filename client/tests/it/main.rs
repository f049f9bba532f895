//! Integration tests of the client library.

mod crashes;
mod failover;
mod fake;
mod guide;
mod uploads;
mod watching;
