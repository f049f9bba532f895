//! Integration tests of hosted Terraform providers, run against the test provider.

mod aws;
mod calls;
mod cloud;
mod cluster;
mod host;
mod hosts;
mod lost;
mod plugins;
mod types;
