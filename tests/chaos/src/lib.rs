//! Runs real members under load while injecting faults, and judges the recorded history.
//!
//! `chaos` drives a run, `checker` has the pure functions that judge its history, and `soak` looks
//! for leaks in a long run without faults.

pub mod chaos;
pub mod checker;
pub mod soak;
