//! Tests that start no plugin process and contact no registry.

mod files;
mod lock_file;
mod project;
mod selection;
mod sources;
