//! Prints the plan of a Terraform configuration as text ([`render`]) or in Terraform's JSON format
//! ([`json`]). The crate only writes to the buffers that it is given.

mod deposed;
pub mod json;
pub mod render;
