//! Parses YAML and JSON documents into a compact [`tree`] with source positions.
//!
//! The crate is pure, and knows nothing about templates.

pub mod scalar;
pub mod tree;
