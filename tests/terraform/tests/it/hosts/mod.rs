//! Terraform's providers in clusters of several hosts.

mod calls;
mod imports;
mod previews;
mod programs;
mod replacing;
mod stage;
