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
//! | To | Call |
//! |---|---|
//! | plan and apply a template | [`Client::plan`], then [`Client::apply`] |
//! | plan and apply `.tf` files | [`Client::plan_configuration`], then [`Client::apply_configuration`] |
//! | wait for a change to converge | [`Client::follow`] |
//! | stream events | [`Client::watch`] |
//! | implement resource types | [`worker`] |
//!
//! ```no_run
//! use anneal_client::{Client, Goal, PlanOptions, StackName, Submission};
//!
//! # async fn run() -> Result<(), anneal_client::Error> {
//! let client = Client::connect("127.0.0.1:7400,127.0.0.1:7401")?;
//! let stack = StackName::new("web");
//! let template = "heat_template_version: 2021-04-16\nresources: {}\n";
//! let mut submission = Submission::up(stack.clone(), "web.yaml", template);
//! let options = PlanOptions::default();
//!
//! let plan = client.plan(&submission, &options).await?;
//! submission.plan_id = Some(plan.summary.plan_id);
//! let reply = client.apply(&submission, &options).await?;
//!
//! let goal = Goal::Converged { revision: reply.revision };
//! let ended = client.follow(&stack, goal, reply.index).to_end(None).await?;
//! println!("{ended:?}");
//! # Ok(())
//! # }
//! ```
//!
//! `client/examples/apply.rs` is a complete program with TLS, a token and retries, and
//! `docs/guides/grpc-api.md` explains that program.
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
mod issued_credentials;
mod issuer;
mod listener;
mod name;
mod namespaces;
mod pages;
mod resources;
mod reviews;
mod secrets;
mod signals;
mod stacks;
mod stored_files;
mod submission;
mod submit;
mod token;
mod watch;
mod webhooks;
pub mod worker;

pub use anneal_proto::{codes, conflict, snapshot_stack, v1};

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
