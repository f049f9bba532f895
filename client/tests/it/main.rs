//! Integration tests of the client library.

mod crashes;
mod fake;
mod finding_a_member;
mod watching;
