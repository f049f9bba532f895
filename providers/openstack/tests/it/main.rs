//! Integration tests of the OpenStack provider.

mod absence;
mod admin;
mod credentials;
mod data_loss;
mod drift;
mod engine;
mod front;
mod heat_parity;
mod imports;
mod key_pair_owner;
mod lifecycle;
mod load;
mod location;
mod login;
mod lost;
mod names;
mod networks;
mod ownership;
mod replacements;
mod restore;
mod security_groups;
mod servers;
mod support;
mod types;
mod volumes;
