//! Integration tests of the built-in providers.

mod command;
mod deployment;
mod file_owners;
mod files;
mod files_of_others;
mod guard;
mod heat;
mod http;
mod http_ways;
mod http_whose;
mod logs;
mod lost_cluster;
mod only_ours;
mod out_of_sight;
mod process;
mod process_health;
mod process_watch;
mod simple;
mod support;
mod wait_condition;
