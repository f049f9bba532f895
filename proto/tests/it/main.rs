//! Integration tests of the protocol definitions.

mod python;
mod released;
