//! End-to-end tests of several teams that share a cluster.

mod credential_rules;
mod issuer;
mod plugins;
mod policy;
mod review;
mod sandbox;
mod secrets;
mod sso;
mod webhooks;
