//! Integration tests of the template compiler.

mod authoring;
mod budget;
mod catalog;
mod delegated;
mod golden;
mod hostile;
mod hostile_text;
mod laws;
mod leniency;
mod patterns;
mod settings;
