//! The system calls that only Linux has, which isolate and supervise the programs of a stack.
//!
//! A member needs these calls, but a client does not. The client shares this crate with the member,
//! so on other systems each call exists, and fails with `ENOSYS`. No call is emulated, because a
//! weaker substitute would leave a program unconfined.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod other;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use other::*;

/// The files that [`open_without_magic_links`] may reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only the files below the start directory. Any other path fails with `EXDEV`.
    Beneath,
    /// Any file.
    Anywhere,
}
