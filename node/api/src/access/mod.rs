//! Authentication and authorization.
//!
//! `calls` lists every RPC with the permission that it requires. The listener identifies the peer
//! of a connection (`connection_info`, `certificate`, `external_user`), resolves the peer's roles
//! (`caller`), and admits or rejects the call (`member/auth_layer.rs`). Checks that depend on the
//! request's namespace run after the request is decoded (`permit`).
//!
//! `cross_origin` blocks requests from other websites, and `sessions` maps a web UI session to the
//! credentials that were used to sign in. `disclosure` decides which secrets a response may
//! contain.

pub mod caller;
pub mod calls;
pub mod connection_info;
pub mod credentials;
pub mod cross_origin;
pub(crate) mod disclosure;
pub mod external_user;
pub(crate) mod identity;
mod local_user;
pub mod oidc;
pub mod permit;
pub(crate) mod request_scope;
pub mod revocation;
pub mod sessions;
pub(crate) mod stored_credential;
pub mod token;
