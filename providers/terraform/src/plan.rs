//! The host's part in planning: what is proposed to a provider, whether what it plans and makes is what was asked for, and what
//! differs between two values.
//!
//! Values go in and values come out: nothing here calls a provider or knows a template.

mod differences;
mod fault;
mod normalised;
mod planned;
mod proposed;
mod replacing;
mod result;
mod storable;
mod unconfirmed;

#[cfg(test)]
mod tests;

pub use differences::differences;
pub use normalised::normalised;
pub use planned::plan_faults;
pub use proposed::proposed;
pub use replacing::{property_path, replacing};
pub use result::result_faults;
pub use storable::storable;
pub(crate) use unconfirmed::{FailedUpdate, prior_for_retry, still_unconfirmed};
