//! Integration tests of the protocol definitions.

mod defaults;
mod python;
mod released;
