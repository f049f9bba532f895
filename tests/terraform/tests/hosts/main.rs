//! Terraform's providers in clusters of several hosts.

mod calls;
mod imports;
mod programs;
mod replacing;
mod stage;
