//! Integration tests of the built-in providers.

mod command;
mod command_ownership;
mod deployment;
mod file_modes;
mod file_owners;
mod files;
mod foreign_files;
mod guard;
mod heat;
mod host_secrets;
mod http;
mod http_leaks;
mod http_ownership;
mod http_transport;
mod http_updates;
mod leases;
mod logs;
mod lost_cluster;
mod process;
mod process_health;
mod process_watch;
mod sandbox;
mod simple;
mod support;
mod wait_condition;
