//! Terraform's providers in clusters of several hosts.

mod calls;
mod credentials;
mod imports;
mod previews;
mod programs;
mod replacing;
mod results;
mod safety;
mod stage;
