//! OpenID Connect (OIDC) for members and clients.
//!
//! A member reads a [`Config`] and checks bearer tokens with a [`Verifier`]. The CLI and the web UI
//! obtain ID tokens through a [`LoginClient`], and renew them through a [`LoginCache`] or a
//! [`Session`].
//!
//! This crate knows nothing about gRPC, storage or the meaning of a role.

mod cache;
mod config;
mod crypto;
mod error;
mod identity;
mod keys;
mod login;
mod loopback;
mod provider;
mod rules;
mod session;
mod token;
mod verifier;

pub use cache::{Cluster, LoginCache, SavedLogin};
pub use config::Config;
pub use error::Error;
pub use identity::Identity;
pub use login::{DeviceLogin, LoginClient, PendingLogin, Registration};
pub use loopback::Loopback;
pub use session::Session;
pub use token::{Tokens, is_oidc_token};
pub use verifier::Verifier;
