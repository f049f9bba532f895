//! Finds, chooses and installs the programs that are Terraform's providers: in folders as Terraform lays them out, in
//! mirrors and in registries.
//!
//! Knows nothing about what a provider says once it runs.

mod address;
mod choose;
mod constraint;
mod digest;
mod error;
mod fetch;
mod folder;
mod known;
mod lent;
mod mirror;
mod obtain;
mod places;
mod platform;
mod reach;
mod registry;
mod server;
mod settings;
#[cfg(feature = "openpgp")]
mod signature;
mod staged;
mod syntax;

pub use address::Address;
pub use choose::{Chosen, choose, executable, here, program_here};
pub use constraint::Constraint;
pub use error::Error;
pub use obtain::{Installed, Origin, install, installed};
pub use places::Places;
pub use platform::Platform;
