//! Runs Terraform provider plugins, so that templates can use their resource types.
//!
//! A provider plugin is an executable that serves gRPC (see [`wire`]). This crate does not depend
//! on stacks, Raft or templates.

mod aws;
mod builtin;
mod call_error;
mod child;
mod client;
mod companion;
mod confirmed_account;
mod connection;
mod created;
mod credential_files;
mod data_source;
mod diagnostics;
mod digest;
mod empty_plans;
mod file_access;
mod host;
mod identity;
mod identity_table;
mod input_digest;
pub mod install;
mod installed;
mod isolation;
mod named_files;
pub mod plan;
mod plan_conditions;
mod plan_programs;
mod planned_reads;
mod pool;
mod portable;
mod provider;
mod provision;
mod realm;
mod refreshed;
mod relative_paths;
pub mod reserved;
mod resource;
mod run_credentials;
mod running;
pub mod schema;
mod schema_cache;
mod session;
pub mod state_file;
mod stored;
mod supervisor;
mod tokens;
pub mod typed;
pub mod value;
#[allow(missing_docs)]
pub mod wire;
mod working_directory;

#[doc(hidden)]
pub use aws::token::hide_token_tag;
pub use call_error::CallError;
pub use child::ChildPlugin;
#[doc(hidden)]
pub use client::{ApplyCall, CallLease};
pub use client::{Client, Outcome, PreparedConfig, Schemas, Version};
pub use companion::companion_main;
pub use created::CreatedObject;
pub use file_access::{CONFIGURATIONS_DIR, FileAccess, directory_name, local_directory};
pub use host::{Executable, Host, PluginTimeouts};
pub use input_digest::{path_digest, variable_digest};
pub use isolation::{PluginSandbox, runs_programs, schema_key};
pub use plan_conditions::PlanConditions;
pub use plan_programs::{PlanMarker, kill_abandoned_programs};
pub use planned_reads::ReadSource;
pub use pool::{PluginLease, PoolEntry, plugin_memory, set_plugin_memory};
pub use portable::PortableState;
pub use provider::TerraformProviders;
pub use provision::{ProvisionRequest, ProvisionWhen, Provisioners};
pub use refreshed::RefreshedState;
pub use resource::{arn_account, probe_may_create};
pub use schema_cache::{FetchSchemasError, SchemaCache, SchemaKind};
pub use session::TERRAFORM_VERSION;
pub use stored::{has_unfinished_update, is_tainted_by_lost_create};
pub use supervisor::{Lifetime, StartError, StartProblem, is_call_running};
