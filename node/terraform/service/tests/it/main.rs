//! Plans configurations of `terraform_data` resources against an in-memory stack. The tests need no
//! member and no plugin.

mod deferral;
mod directories;
mod plans;
mod project;
mod reuse;
mod review;
mod secrets;
mod state_files;
mod store;
mod tokens;
