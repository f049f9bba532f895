//! Who calls, and who may do what.
//!
//! `calls` has every call of the port with what it needs. The listener finds out who is at the other end of a connection
//! (`line`, `certificate`, `visitor`), looks up what that caller may do (`caller`), and lets a call in or refuses it (`member/door.rs`). What
//! hangs on the namespace that a request names is decided where the request is read (`permit`). Web pages of others are kept out
//! (`page`), and those of the member stand for whoever has signed their browser in (`sessions`). `disclosure` decides which secrets
//! a response may contain.

pub(crate) mod asks;
pub mod caller;
pub mod calls;
pub(crate) mod disclosure;
pub mod line;
mod local_user;
pub mod page;
pub mod permit;
pub mod sessions;
pub mod token;
pub mod visitor;
