//! The data of a resource as providers see it: attribute values, provider configuration and secrets.
//!
//! A preview must send a provider the same request as the action that follows, and mask the same
//! secrets, so the planner and the runtime share this crate. It knows nothing of submissions,
//! assignments or leases, and calls no provider.

pub mod along;
pub mod config;
pub mod mask;
pub mod parameters;
pub mod refer;
pub mod secrets;
pub mod values;
