//! This crate has only integration tests, which are in `tests/it/`.
