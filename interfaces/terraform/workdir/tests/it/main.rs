//! Integration tests of loading, installing and planning configurations.

mod install;
mod json;
mod load;
