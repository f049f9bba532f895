//! Integration tests of hosted Terraform providers, run against the test provider.

mod calls;
mod cluster;
mod host;
mod hosts;
mod types;
