//! The messages of the protocol that Terraform's providers speak, versions 5 and 6.
//!
//! Both versions have the same messages but for [`v5`] and [`v6`], the schemas. Fields that a host has no use for are left out.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// A value, encoded by the type that the schema gives it. Providers answer in msgpack.
#[derive(Clone, PartialEq, Message)]
pub struct DynamicValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub msgpack: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub json: Bytes,
}

/// How grave a [`Diagnostic`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Severity {
    Invalid = 0,
    Error = 1,
    Warning = 2,
}

/// What a provider has to say to people.
#[derive(Clone, PartialEq, Message)]
pub struct Diagnostic {
    #[prost(enumeration = "Severity", tag = "1")]
    pub severity: i32,
    #[prost(string, tag = "2")]
    pub summary: String,
    #[prost(string, tag = "3")]
    pub detail: String,
    #[prost(message, optional, tag = "4")]
    pub attribute: Option<AttributePath>,
}

/// The way to a value within a resource.
#[derive(Clone, PartialEq, Message)]
pub struct AttributePath {
    #[prost(message, repeated, tag = "1")]
    pub steps: Vec<Step>,
}

/// One step of it.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    #[prost(oneof = "Selector", tags = "1, 2, 3")]
    pub selector: Option<Selector>,
}

/// Where a step leads.
#[derive(Clone, PartialEq, Oneof)]
pub enum Selector {
    #[prost(string, tag = "1")]
    AttributeName(String),
    #[prost(string, tag = "2")]
    ElementKeyString(String),
    #[prost(int64, tag = "3")]
    ElementKeyInt(i64),
}

/// A state as it was stored, whatever version of the schema it has.
#[derive(Clone, PartialEq, Message)]
pub struct RawState {
    #[prost(bytes = "bytes", tag = "1")]
    pub json: Bytes,
    #[prost(btree_map = "string, string", tag = "2")]
    pub flatmap: BTreeMap<String, String>,
}

/// How nested blocks or objects stand within a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Nesting {
    Invalid = 0,
    Single = 1,
    List = 2,
    Set = 3,
    Map = 4,
    /// Of blocks only: one that is always there.
    Group = 5,
}

/// The messages that hold schemas, of one version of the protocol.
macro_rules! schemas {
    ($(#[$about:meta])* $version:ident { $($own:tt)* }) => {
        $(#[$about])*
        pub mod $version {
            use super::*;

            /// The schema of a provider's configuration, a resource type or a data source.
            #[derive(Clone, PartialEq, Message)]
            pub struct Schema {
                #[prost(int64, tag = "1")]
                pub version: i64,
                #[prost(message, optional, tag = "2")]
                pub block: Option<Block>,
            }

            /// Attributes, and blocks within.
            #[derive(Clone, PartialEq, Message)]
            pub struct Block {
                #[prost(int64, tag = "1")]
                pub version: i64,
                #[prost(message, repeated, tag = "2")]
                pub attributes: Vec<Attribute>,
                #[prost(message, repeated, tag = "3")]
                pub block_types: Vec<NestedBlock>,
                #[prost(string, tag = "4")]
                pub description: String,
                #[prost(bool, tag = "6")]
                pub deprecated: bool,
            }

            /// Blocks of one name.
            #[derive(Clone, PartialEq, Message)]
            pub struct NestedBlock {
                #[prost(string, tag = "1")]
                pub type_name: String,
                #[prost(message, optional, tag = "2")]
                pub block: Option<Block>,
                #[prost(enumeration = "Nesting", tag = "3")]
                pub nesting: i32,
                #[prost(int64, tag = "4")]
                pub min_items: i64,
                #[prost(int64, tag = "5")]
                pub max_items: i64,
            }

            /// All that a provider has.
            #[derive(Clone, PartialEq, Message)]
            pub struct GetProviderSchemaResponse {
                #[prost(message, optional, tag = "1")]
                pub provider: Option<Schema>,
                #[prost(btree_map = "string, message", tag = "2")]
                pub resource_schemas: BTreeMap<String, Schema>,
                #[prost(btree_map = "string, message", tag = "3")]
                pub data_source_schemas: BTreeMap<String, Schema>,
                #[prost(message, repeated, tag = "4")]
                pub diagnostics: Vec<Diagnostic>,
                #[prost(message, optional, tag = "6")]
                pub server_capabilities: Option<ServerCapabilities>,
                #[prost(btree_map = "string, message", tag = "9")]
                pub list_resource_schemas: BTreeMap<String, Schema>,
            }

            $($own)*
        }
    };
}

schemas! {
    /// Schemas of version 5.
    v5 {
        /// One value.
        #[derive(Clone, PartialEq, Message)]
        pub struct Attribute {
            #[prost(string, tag = "1")]
            pub name: String,
            #[prost(bytes = "bytes", tag = "2")]
            pub r#type: Bytes,
            #[prost(string, tag = "3")]
            pub description: String,
            #[prost(bool, tag = "4")]
            pub required: bool,
            #[prost(bool, tag = "5")]
            pub optional: bool,
            #[prost(bool, tag = "6")]
            pub computed: bool,
            #[prost(bool, tag = "7")]
            pub sensitive: bool,
            #[prost(bool, tag = "9")]
            pub deprecated: bool,
            #[prost(bool, tag = "10")]
            pub write_only: bool,
        }
    }
}

schemas! {
    /// Schemas of version 6.
    v6 {
        /// One value.
        #[derive(Clone, PartialEq, Message)]
        pub struct Attribute {
            #[prost(string, tag = "1")]
            pub name: String,
            /// Empty where there is a `nested_type`.
            #[prost(bytes = "bytes", tag = "2")]
            pub r#type: Bytes,
            #[prost(string, tag = "3")]
            pub description: String,
            #[prost(bool, tag = "4")]
            pub required: bool,
            #[prost(bool, tag = "5")]
            pub optional: bool,
            #[prost(bool, tag = "6")]
            pub computed: bool,
            #[prost(bool, tag = "7")]
            pub sensitive: bool,
            #[prost(bool, tag = "9")]
            pub deprecated: bool,
            #[prost(message, optional, tag = "10")]
            pub nested_type: Option<Object>,
            #[prost(bool, tag = "11")]
            pub write_only: bool,
        }

        /// Attributes within an attribute.
        #[derive(Clone, PartialEq, Message)]
        pub struct Object {
            #[prost(message, repeated, tag = "1")]
            pub attributes: Vec<Attribute>,
            #[prost(enumeration = "Nesting", tag = "3")]
            pub nesting: i32,
        }
    }
}

/// What a provider can do beyond the first of its version.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ServerCapabilities {
    #[prost(bool, tag = "1")]
    pub plan_destroy: bool,
    #[prost(bool, tag = "2")]
    pub get_provider_schema_optional: bool,
}

/// What the host can do.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ClientCapabilities {
    #[prost(bool, tag = "1")]
    pub deferral_allowed: bool,
    #[prost(bool, tag = "2")]
    pub write_only_attributes_allowed: bool,
}

/// A provider can't say yet.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Deferred {
    #[prost(int32, tag = "1")]
    pub reason: i32,
}

/// What names an object for good.
#[derive(Clone, PartialEq, Message)]
pub struct ResourceIdentityData {
    #[prost(message, optional, tag = "1")]
    pub identity_data: Option<DynamicValue>,
}

/// A message without fields.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Empty {}

/// Whether a provider accepts its configuration: `PrepareProviderConfig` in version 5, `ValidateProviderConfig` in 6.
#[derive(Clone, PartialEq, Message)]
pub struct ValidateProviderConfigRequest {
    #[prost(message, optional, tag = "1")]
    pub config: Option<DynamicValue>,
}

/// The answer of version 5.
#[derive(Clone, PartialEq, Message)]
pub struct PrepareProviderConfigResponse {
    #[prost(message, optional, tag = "1")]
    pub prepared_config: Option<DynamicValue>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
}

/// The answer of version 6.
#[derive(Clone, PartialEq, Message)]
pub struct ValidateProviderConfigResponse {
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
}

/// Once a process, before anything else that reaches the outside.
#[derive(Clone, PartialEq, Message)]
pub struct ConfigureRequest {
    #[prost(string, tag = "1")]
    pub terraform_version: String,
    #[prost(message, optional, tag = "2")]
    pub config: Option<DynamicValue>,
    #[prost(message, optional, tag = "3")]
    pub client_capabilities: Option<ClientCapabilities>,
}

/// The answer to several questions: only what is wrong.
#[derive(Clone, PartialEq, Message)]
pub struct DiagnosticsResponse {
    #[prost(message, repeated, tag = "1")]
    pub diagnostics: Vec<Diagnostic>,
}

/// Whether a resource, or a data source, may be configured so.
#[derive(Clone, PartialEq, Message)]
pub struct ValidateConfigRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub config: Option<DynamicValue>,
    #[prost(message, optional, tag = "3")]
    pub client_capabilities: Option<ClientCapabilities>,
}

/// A stored state as the present schema has it.
#[derive(Clone, PartialEq, Message)]
pub struct UpgradeResourceStateRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(int64, tag = "2")]
    pub version: i64,
    #[prost(message, optional, tag = "3")]
    pub raw_state: Option<RawState>,
}

/// Its answer.
#[derive(Clone, PartialEq, Message)]
pub struct UpgradeResourceStateResponse {
    #[prost(message, optional, tag = "1")]
    pub upgraded_state: Option<DynamicValue>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
}

/// What is there now?
#[derive(Clone, PartialEq, Message)]
pub struct ReadResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub current_state: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "3")]
    pub private: Bytes,
    #[prost(message, optional, tag = "5")]
    pub client_capabilities: Option<ClientCapabilities>,
    #[prost(message, optional, tag = "6")]
    pub current_identity: Option<ResourceIdentityData>,
}

/// Its answer; a null state: nothing.
#[derive(Clone, PartialEq, Message)]
pub struct ReadResourceResponse {
    #[prost(message, optional, tag = "1")]
    pub new_state: Option<DynamicValue>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
    #[prost(bytes = "bytes", tag = "3")]
    pub private: Bytes,
    #[prost(message, optional, tag = "4")]
    pub deferred: Option<Deferred>,
    #[prost(message, optional, tag = "5")]
    pub new_identity: Option<ResourceIdentityData>,
}

/// What would have to be done?
#[derive(Clone, PartialEq, Message)]
pub struct PlanResourceChangeRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub prior_state: Option<DynamicValue>,
    #[prost(message, optional, tag = "3")]
    pub proposed_new_state: Option<DynamicValue>,
    #[prost(message, optional, tag = "4")]
    pub config: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "5")]
    pub prior_private: Bytes,
    #[prost(message, optional, tag = "7")]
    pub client_capabilities: Option<ClientCapabilities>,
    #[prost(message, optional, tag = "8")]
    pub prior_identity: Option<ResourceIdentityData>,
}

/// Its answer.
#[derive(Clone, PartialEq, Message)]
pub struct PlanResourceChangeResponse {
    #[prost(message, optional, tag = "1")]
    pub planned_state: Option<DynamicValue>,
    #[prost(message, repeated, tag = "2")]
    pub requires_replace: Vec<AttributePath>,
    #[prost(bytes = "bytes", tag = "3")]
    pub planned_private: Bytes,
    #[prost(message, repeated, tag = "4")]
    pub diagnostics: Vec<Diagnostic>,
    /// The provider was written before values had types: what it answers may differ from what it was given.
    #[prost(bool, tag = "5")]
    pub legacy_type_system: bool,
    #[prost(message, optional, tag = "6")]
    pub deferred: Option<Deferred>,
    #[prost(message, optional, tag = "7")]
    pub planned_identity: Option<ResourceIdentityData>,
}

/// Do it.
#[derive(Clone, PartialEq, Message)]
pub struct ApplyResourceChangeRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub prior_state: Option<DynamicValue>,
    #[prost(message, optional, tag = "3")]
    pub planned_state: Option<DynamicValue>,
    #[prost(message, optional, tag = "4")]
    pub config: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "5")]
    pub planned_private: Bytes,
    #[prost(message, optional, tag = "7")]
    pub planned_identity: Option<ResourceIdentityData>,
}

/// What came of it, also where it failed half-way.
#[derive(Clone, PartialEq, Message)]
pub struct ApplyResourceChangeResponse {
    #[prost(message, optional, tag = "1")]
    pub new_state: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "2")]
    pub private: Bytes,
    #[prost(message, repeated, tag = "3")]
    pub diagnostics: Vec<Diagnostic>,
    #[prost(bool, tag = "4")]
    pub legacy_type_system: bool,
    #[prost(message, optional, tag = "5")]
    pub new_identity: Option<ResourceIdentityData>,
}

/// By what objects of each type are known for good.
#[derive(Clone, PartialEq, Message)]
pub struct IdentitySchemasResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    pub identity_schemas: std::collections::BTreeMap<String, IdentitySchema>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
}

/// By what the objects of one type are.
#[derive(Clone, PartialEq, Message)]
pub struct IdentitySchema {
    #[prost(int64, tag = "1")]
    pub version: i64,
    #[prost(message, repeated, tag = "2")]
    pub identity_attributes: Vec<IdentityAttribute>,
}

/// A part of what names an object.
#[derive(Clone, PartialEq, Message)]
pub struct IdentityAttribute {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub r#type: Bytes,
    #[prost(bool, tag = "3")]
    pub required_for_import: bool,
    #[prost(bool, tag = "4")]
    pub optional_for_import: bool,
}

/// Which objects of this type are there?
#[derive(Clone, PartialEq, Message)]
pub struct ListResourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub config: Option<DynamicValue>,
    #[prost(bool, tag = "3")]
    pub include_resource_object: bool,
    #[prost(int64, tag = "4")]
    pub limit: i64,
}

/// One of them. The answer is a stream of these.
#[derive(Clone, PartialEq, Message)]
pub struct ListResourceEvent {
    #[prost(message, optional, tag = "1")]
    pub identity: Option<ResourceIdentityData>,
    #[prost(message, optional, tag = "3")]
    pub resource_object: Option<DynamicValue>,
    #[prost(message, repeated, tag = "4")]
    pub diagnostics: Vec<Diagnostic>,
}

/// What has this id, or this identity?
#[derive(Clone, PartialEq, Message)]
pub struct ImportResourceStateRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(string, tag = "2")]
    pub id: String,
    #[prost(message, optional, tag = "3")]
    pub client_capabilities: Option<ClientCapabilities>,
    #[prost(message, optional, tag = "4")]
    pub identity: Option<ResourceIdentityData>,
}

/// Its answer: each has to be read before anything is known of it.
#[derive(Clone, PartialEq, Message)]
pub struct ImportResourceStateResponse {
    #[prost(message, repeated, tag = "1")]
    pub imported_resources: Vec<ImportedResource>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
}

/// One object that was found.
#[derive(Clone, PartialEq, Message)]
pub struct ImportedResource {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub state: Option<DynamicValue>,
    #[prost(bytes = "bytes", tag = "3")]
    pub private: Bytes,
    #[prost(message, optional, tag = "4")]
    pub identity: Option<ResourceIdentityData>,
}

/// What does a data source say?
#[derive(Clone, PartialEq, Message)]
pub struct ReadDataSourceRequest {
    #[prost(string, tag = "1")]
    pub type_name: String,
    #[prost(message, optional, tag = "2")]
    pub config: Option<DynamicValue>,
    #[prost(message, optional, tag = "4")]
    pub client_capabilities: Option<ClientCapabilities>,
}

/// Its answer.
#[derive(Clone, PartialEq, Message)]
pub struct ReadDataSourceResponse {
    #[prost(message, optional, tag = "1")]
    pub state: Option<DynamicValue>,
    #[prost(message, repeated, tag = "2")]
    pub diagnostics: Vec<Diagnostic>,
    #[prost(message, optional, tag = "3")]
    pub deferred: Option<Deferred>,
}

/// Something that a provider's process has printed.
#[derive(Clone, PartialEq, Message)]
pub struct StdioData {
    #[prost(int32, tag = "1")]
    pub channel: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}

/// What a provider says of being asked to break off: nothing if all is well.
#[derive(Clone, PartialEq, Message)]
pub struct StopResponse {
    #[prost(string, tag = "1")]
    pub error: String,
}
