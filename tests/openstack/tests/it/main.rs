//! The stand-in behaves as a cloud does, and goes wrong when it is told to.

mod client;
mod faults;
mod life;
mod sdk;
