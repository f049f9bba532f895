//! Integration tests of the protocol definitions.

mod progress;
mod python;
mod released;
