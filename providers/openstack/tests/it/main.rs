//! Integration tests of the OpenStack provider.

mod absence;
mod admin;
mod data_loss;
mod drift;
mod engine;
mod imports;
mod key_pair_owner;
mod lifecycle;
mod location;
mod login;
mod lost;
mod names;
mod networks;
mod ownership;
mod replacements;
mod security_groups;
mod servers;
mod support;
mod types;
mod volumes;
