//! Integration tests of the protocol definitions.

mod defaults;
mod progress;
mod python;
mod released;
