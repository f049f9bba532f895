//! Client library for Anneal's gRPC API (`anneal.v1`), used by the CLI and by other Rust programs.
//!
//! A [`Client`] takes a list of endpoints and fails over between them. It skips members that are
//! down, unresponsive or not yet part of a cluster, and follows redirects to the leader. Mutating
//! calls carry a request id, so retries are idempotent.
//!
//! [`Error`] distinguishes the cases that a caller must handle: the request was rejected, the
//! template is invalid (with line and column), the cluster is *unavailable* (no change was
//! applied), or the *outcome is unknown* (the request may still be committed; retry with the same
//! request id).
//!
//! ```no_run
//! use anneal_client::{Client, Ended, Goal, StackName, Submission};
//!
//! # async fn run() -> Result<(), anneal_client::Error> {
//! let client = Client::connect("127.0.0.1:7400,127.0.0.1:7401")?;
//! let name = StackName::new("web");
//! let template = "heat_template_version: 2021-04-16\nresources: {}\n";
//!
//! let reply = client.submit(&Submission::up(name.clone(), "web.yaml", template)).await?;
//! println!("revision {} is committed", reply.revision);
//!
//! let mut follow = client.follow(&name, Goal::Converged { revision: reply.revision }, reply.index);
//! match follow.to_end(None).await? {
//!     Ended::Reached(stack) => println!("{} is {}", stack.name, stack.status),
//!     Ended::Failed(stack) => println!("failed: {}", stack.reason),
//!     Ended::Gone => println!("the stack was deleted"),
//!     Ended::DeadlinePassed(_) => unreachable!("no deadline was set"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! See `client/examples/up.rs` for a runnable version, and [`worker`] to implement custom resource
//! types.
//!
//! This crate depends only on the wire protocol, not on templates, the state machine or member
//! internals.

#![warn(missing_docs)]

mod access;
mod approvals;
mod call;
mod client;
mod cluster;
mod configuration;
mod crash;
mod endpoint;
mod error;
mod events;
mod flow;
mod follow;
mod name;
mod namespaces;
mod pages;
mod resources;
mod reviews;
mod secrets;
mod signals;
mod stacks;
mod submission;
mod submit;
mod token;
mod watch;
mod webhooks;
pub mod worker;

pub use anneal_proto::{codes, v1};

pub use client::{Client, ClientBuilder};
pub use configuration::{ConfigurationPlan, ConfigurationRequest};
pub use endpoint::{EndpointError, parse_endpoints};
pub use error::{Attempt, Error, Refusal};
pub use flow::{FlowHandle, FlowOutcome, Wait};
pub use follow::{Ended, Follow, Goal, Step};
pub use name::{Read, RequestId, ResourceName, StackName};
pub use pages::Pages;
pub use stacks::Preview;
pub use submission::{PlanOptions, Submission, SubmitOptions, Text, chunks};
pub use token::{NewToken, SharedToken, TokenError};
pub use watch::{Cursor, From, Watch, WatchItem};

/// Alias for [`SubmitOptions`], kept for compatibility with earlier releases.
#[doc(hidden)]
pub use SubmitOptions as More;
