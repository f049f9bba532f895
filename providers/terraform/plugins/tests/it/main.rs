//! Integration tests of the Terraform provider host.

mod choose;
mod host;
mod install;
mod locked;
mod packages;
mod peers;
mod servers;
mod settings;
mod signing;
mod site;
