//! Tests Terraform providers in clusters that span several hosts.

mod calls;
mod credentials;
mod distribution;
mod drift;
mod endpoints;
mod fixture;
mod imports;
mod previews;
mod replacement;
mod results;
mod safety;
