//! Integration tests of loading, installing and planning configurations.

mod caller_inputs;
mod environment;
mod history;
mod inputs;
mod install;
mod json;
mod load;
