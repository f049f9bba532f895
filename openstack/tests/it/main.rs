//! Integration tests of the OpenStack provider.

mod admin;
mod drift;
mod lives;
mod lost;
mod names;
mod networks;
mod security_groups;
mod servers;
mod support;
mod types;
mod volumes;
