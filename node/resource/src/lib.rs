//! Prepares resource data for providers: attribute values, provider configuration and secrets.
//!
//! The planner and the runtime share this crate, so that a preview sends a provider the same
//! request, and masks the same secrets, as the action that follows. The crate does not depend on
//! submissions, assignments or leases, and never changes an object.

pub mod cascade;
pub mod ceilings;
pub mod compliance;
pub mod computed;
pub mod config;
pub mod credentials;
pub mod external_read;
pub mod ignore;
pub mod imports;
pub mod mask;
pub mod options;
pub mod parameters;
pub mod planned_result;
pub mod quoted;
pub mod sandbox;
pub mod secrets;
pub mod storage;
pub mod tokens;
pub mod values;
