//! Applies Terraform configurations with the `anneal` binary.

mod audit;
mod cluster;
mod commands;
mod converter;
mod deferral;
mod directories;
mod edits;
mod expressions;
mod failures;
mod identity;
mod incremental;
mod lifecycle;
mod messages;
mod modes;
mod moving;
mod order;
mod planning;
mod plugins;
mod providers;
mod provisioners;
mod remote_state;
mod retention;
mod showing;
mod templates;
mod transient;
mod unfinished;
