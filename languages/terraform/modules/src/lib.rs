//! Decodes and checks the modules of a Terraform configuration.
//!
//! [`load()`] decodes each directory into a [`Module`], follows the module calls to build a
//! [`Config`], and determines the values of the root variables. Files come from a
//! [`ModuleLoader`]. Expressions stay unevaluated, except for constants and module sources.
//!
//! This crate knows nothing about provider schemas, instances or state.

pub mod address;
pub mod backend;
mod config;
mod decode;
mod inputs;
mod load;
mod module;
mod newer;
mod version;

pub use config::{Config, ModuleNode, ResolvedProvider};
pub use decode::{decode_module, is_override, select_files};
pub use inputs::{InputSource, InputValue, InputValues, resolve_inputs};
pub use load::{
    Loaded, MAX_MODULE_DEPTH, MAX_MODULES, MemoryLoader, ModuleLoader, ModuleLocation,
    ModuleRequest, backend_settings, load,
};
pub use module::*;
pub use version::{LANGUAGE_VERSION, VersionConstraints};
