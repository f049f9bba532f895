//! Resource type schemas: properties, attributes and the guarantees of the provider.
//!
//! The serialized form is the output of `anneal provider schema`. This module does not depend on
//! any specific type.

mod check;
mod property;

use std::borrow::Cow;
use std::time::Duration;

use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::path::PropertyPath;
use crate::request::{Diagnostic, Values};

pub use check::nearest;
pub use property::{AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema};

/// The schema of a resource type.
#[derive(Clone, Debug, Serialize)]
pub struct TypeSchema {
    /// The type name used in templates.
    pub name: String,
    /// A short description of the type.
    pub description: String,
    /// The provider's source name in a template's `providers` section, such as `openstack`. `None`
    /// for built-in types, which need no configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Cow<'static, str>>,
    /// The properties, in display order.
    pub properties: Vec<PropertySchema>,
    /// Whether undeclared properties are accepted without validation.
    pub any_property: bool,
    /// The declared attributes.
    pub attributes: Vec<AttributeSchema>,
    /// Whether undeclared attributes may be referenced. An attribute that the provider does not
    /// report is null.
    pub any_attribute: bool,
    /// The value that `get_resource` returns.
    pub reference: Reference,
    /// Implicit dependencies: resources that are applied first even though this resource does not
    /// reference them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub comes_after: Vec<ComesAfter>,
    /// Whether instances are bound to a host.
    pub scope: Scope,
    /// Whether deleting an object could lose data or an address that the template cannot restore.
    /// Deleting or replacing such an object needs the operator's consent. Defaults to `true`. See
    /// also [`is_stateful`](Self::is_stateful).
    pub stateful: bool,
    /// Determines which resources of this type only read external data, like Terraform data
    /// sources, instead of managing an object.
    #[serde(skip_serializing_if = "ReadOnly::is_never")]
    pub read_only: ReadOnly,
    /// Whether a replacement may have the same name as the old object, such as a path, port or URL.
    /// Deleting the old object last would also destroy the new object, so the old object is deleted
    /// first unless the template overrides that.
    pub may_share_name: bool,
    /// Whether the type defaults to `create_first`: a replacement is created before the old object
    /// is deleted. An object that is explicitly marked for replacement is normally deleted first,
    /// but this flag overrides that too.
    ///
    /// Set this flag if an object cannot be deleted while dependents use it, and if the old and the
    /// new object can always coexist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub creates_first: bool,
    /// The properties that reference an exclusive resource, as `(list property, key in a list
    /// item)` pairs.
    ///
    /// For example, a server type declares (`networks`, `port`), because two servers cannot share a
    /// port. If any item of `networks` sets `port`, the old server is deleted before its
    /// replacement is created.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub holds: Vec<(String, String)>,
    /// Whether an object of this type prevents its dependencies from being deleted.
    ///
    /// Suppose that A has this flag and depends on B, and that B must be deleted and recreated.
    /// Unless A can be updated in place, Anneal deletes A, replaces B, and then recreates A.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub goes_before_used: bool,
    /// Whether objects can be suspended. The provider must keep an object suspended while its
    /// [`SUSPENDED`] property is set. That property comes from Anneal, not from the template.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub suspends: bool,
    /// The guarantees that the provider offers for this type.
    pub capabilities: Capabilities,
    /// Whether a call can safely be cancelled at any point. If so, a running call is cancelled when
    /// the desired state changes.
    pub cancels_safely: bool,
    /// Whether resources of this type exist only in Anneal's state, like `OS::Heat::Value` and wait
    /// conditions.
    ///
    /// Access control assumes that built-in types (those without a [`source`](Self::source)) act
    /// with the privileges of the engine's Unix user. Types with this flag are exempt.
    #[serde(skip)]
    pub has_no_outside: bool,
    /// Whether external systems can send signals to resources of this type, for example to report
    /// that a server is ready. The sender authenticates with a token that the resource publishes;
    /// see [`signal_token`](crate::signal_token()).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_signals: bool,
    /// Whether resources of this type are replaced on every user-submitted stack update.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub renewed: bool,
    /// Whether a resource can be imported from data that another system exported. Set for types
    /// such as `OS::Heat::RandomString`, which have no external object that an import could read.
    #[serde(skip)]
    pub known_elsewhere: bool,
    /// Whether the type accepts any `external_id`, which is how a template refers to an existing
    /// object. Without this flag, `external_id` requires a provider that can read objects by id.
    #[serde(skip)]
    pub stands_for_any: bool,
    /// The name of a boolean property. If a resource sets that property to `true`, provider calls
    /// for the resource can safely be cancelled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancels_safely_by: Option<&'static str>,
    /// Rate and concurrency limits for this type, across all engines of a cluster.
    pub limits: Limits,
    /// The action timeout for resources that do not set their own. `None` if the type has no
    /// default.
    #[serde(rename = "default_timeout_seconds", serialize_with = "seconds")]
    pub default_timeout: Option<Duration>,
}

/// The property that is set on resources while their stack is suspended.
pub const SUSPENDED: &str = "suspended";

/// The reserved property in which a Terraform configuration passes information to the plugin host.
/// The property is not part of any schema, and `ignore_changes` never applies to it.
pub const TERRAFORM_PROPERTY: &str = "$terraform";

/// An implicit dependency on every resource of `type_name` whose value at `others` equals this
/// resource's value at `own`. For example, a port waits for the subnets of its network.
///
/// Both selectors name a property or a nested value:
///
/// * `networks[].network` selects the key `network` of each list item.
/// * `port_id>network` selects the property `network` of the resource that `port_id` references
///   with `get_resource`.
/// * `network|network_id` selects whichever of the two properties is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ComesAfter {
    /// The type of the resources that this resource implicitly depends on.
    pub type_name: String,
    /// Selects the value to compare on the dependent resource, such as a port's network.
    pub own: String,
    /// The property of the other resource that must equal this resource's `own` property.
    pub others: String,
}

/// The value that `get_resource` returns for a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reference {
    /// The physical id.
    PhysicalId,
    /// `get_resource` returns the value of the attribute with this name.
    Attribute(String),
}

/// Determines which engines can manage a type's instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// Any engine can manage the instances.
    ClusterWide,
    /// Each instance is bound to the host on which it was created.
    HostBound,
    /// Only engines on the host that created an instance can manage that instance, unless
    /// `property` equals `value`.
    HostBoundUnless {
        /// The name of the property that decides whether an instance is host-bound or cluster-wide.
        property: String,
        /// If `property` has this value, engines on any host can manage the instance.
        value: String,
    },
}

/// The condition under which a capability applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum When {
    /// The capability applies to all resources of the type.
    Always,
    /// The capability never applies.
    Never,
    /// The capability applies to resources that set this property.
    WithProperty(String),
    /// The capability applies to resources that set any of these properties.
    WithAnyProperty(Vec<String>),
}

impl When {
    /// Returns `true` if the condition holds for a resource with these properties.
    pub fn holds(&self, properties: &Values) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::WithProperty(name) => has(properties, name),
            Self::WithAnyProperty(names) => names.iter().any(|name| has(properties, name)),
        }
    }
}

fn has(properties: &Values, name: &str) -> bool {
    properties.get(name).is_some_and(|value| !value.is_null())
}

/// Selects the resources that only read external data, such as Terraform data sources.
///
/// Anneal updates such a resource at every submission, and the update must read the data again.
/// [`Provider::read`](crate::Provider::read) must return the current data as attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReadOnly {
    /// No resource of the type is read-only.
    Never,
    /// Every resource of the type is read-only.
    Always,
    /// Resources that omit the named property are read-only.
    WithoutProperty(String),
}

impl ReadOnly {
    /// Returns `true` if a resource with these properties is read-only.
    pub fn holds(&self, properties: &Values) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::WithoutProperty(name) => !has(properties, name),
        }
    }

    fn is_never(&self) -> bool {
        *self == Self::Never
    }
}

/// The guarantees that a provider offers for a type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Capabilities {
    /// Whether calls with the same idempotency key take effect only once.
    pub honours_keys: When,
    /// Whether the external system rejects fencing tokens lower than the highest token seen.
    pub fences: When,
    /// Whether the provider can read an object's state. If not, an operator must resolve an unknown
    /// outcome.
    pub looks: When,
    /// Whether the provider can find an object without knowing its physical id, as is necessary
    /// when the result of a create is lost. If not, an operator must state whether the object
    /// exists. Probes of objects with a known id do not need this capability.
    pub finds: When,
    /// Whether the physical id is a reusable name, such as a file path. If so, a create reports a
    /// conflict when the name is in use. A delete removes the object only if it belongs to the
    /// instance.
    pub named: bool,
    /// Whether resources of this type exist only in Anneal's state. No external system assigns a
    /// physical id, so the id is derived from the instance id. An interrupted create is treated as
    /// not having happened.
    pub derived_id: bool,
    /// Whether a running action stops promptly when cancelled.
    pub cancellable: bool,
    /// Whether calls keep running after their engine dies. Only engines on the same host can
    /// determine the outcome of such a call.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub outlives_engine: bool,
    /// The maximum delay before the effect of a call becomes visible to reads.
    #[serde(rename = "lag_ms", serialize_with = "millis")]
    pub lag: Duration,
}

impl Capabilities {
    /// Returns the default capabilities: the provider can read and find objects, and offers no
    /// other guarantees.
    pub const fn plain() -> Self {
        Self {
            honours_keys: When::Never,
            fences: When::Never,
            looks: When::Always,
            finds: When::Always,
            named: false,
            derived_id: false,
            cancellable: false,
            outlives_engine: false,
            lag: Duration::ZERO,
        }
    }
}

/// Limits on the load that a provider puts on an external system. If a limit is unset, only the
/// engines' capacity restricts the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Limits {
    /// The maximum number of actions started per second. Allows a burst of the same size.
    pub max_calls_per_second: Option<u32>,
    /// The maximum number of actions in progress.
    pub max_concurrent_calls: Option<u32>,
    /// The maximum number of concurrent reads per engine, for providers that batch concurrent reads
    /// into a single request. `None` if reads are not batched, in which case the engine runs only a
    /// few at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads_at_a_time: Option<u32>,
}

impl TypeSchema {
    /// Creates a cluster-wide type with no properties, no attributes and the default capabilities.
    pub fn new(name: &str, description: &str) -> Self {
        Self {
            name: name.to_owned(),
            description: description.to_owned(),
            source: None,
            properties: Vec::new(),
            any_property: false,
            attributes: Vec::new(),
            any_attribute: false,
            reference: Reference::PhysicalId,
            comes_after: Vec::new(),
            scope: Scope::ClusterWide,
            stateful: true,
            read_only: ReadOnly::Never,
            may_share_name: false,
            creates_first: false,
            holds: Vec::new(),
            goes_before_used: false,
            suspends: false,
            capabilities: Capabilities::plain(),
            has_no_outside: false,
            takes_signals: false,
            renewed: false,
            known_elsewhere: false,
            stands_for_any: false,
            cancels_safely: false,
            cancels_safely_by: None,
            limits: Limits::default(),
            default_timeout: None,
        }
    }

    /// Returns `true` if, by default, the user must approve the deletion of an object of this type.
    /// Always `false` for a type that exists only in Anneal's state.
    pub fn is_stateful(&self) -> bool {
        self.stateful && !self.capabilities.derived_id
    }

    /// Returns `true` if a call for a resource with these properties can safely be cancelled.
    pub fn is_safe_to_cancel(&self, properties: &Values) -> bool {
        let is_enabled = |name| crate::read_values::boolean(properties, name, false);
        self.cancels_safely
            || self
                .cancels_safely_by
                .is_some_and(|name| is_enabled(name).unwrap_or(false))
    }

    /// Returns `true` if a create with these properties may take over an existing object.
    pub fn may_adopt(&self, properties: &Values) -> bool {
        self.source.is_none()
            && crate::read_values::boolean(properties, "adopt", false).unwrap_or(false)
    }

    /// Returns the schema of the property `name`.
    pub fn property(&self, name: &str) -> Option<&PropertySchema> {
        self.properties
            .iter()
            .find(|property| property.name == name)
    }

    /// Returns the effect of changing the property `name`. Undeclared properties are updated in
    /// place.
    #[doc(hidden)]
    pub fn effect_of_change(&self, name: &str) -> OnChange {
        let property = self.property(name);
        property.map_or(OnChange::InPlace, |property| property.update)
    }

    /// Returns the schema of the attribute `name`.
    pub fn attribute(&self, name: &str) -> Option<&AttributeSchema> {
        self.attributes
            .iter()
            .find(|attribute| attribute.name == name)
    }

    /// Returns `true` if `get_attr` may reference the attribute `name`.
    pub fn has_attribute(&self, name: &str) -> bool {
        self.any_attribute || self.attribute(name).is_some()
    }

    /// Returns `true` if an object with these properties is deleted before its replacement exists.
    pub fn deletes_before_create(&self, properties: &Values) -> bool {
        let holds = |(property, key): &(String, String)| {
            let items = properties.get(property).and_then(Value::as_array);
            let mut items = items.into_iter().flatten();
            items.any(|item| item.get(key).is_some_and(|value| !value.is_null()))
        };
        self.may_share_name || self.holds.iter().any(holds)
    }

    /// Returns `true` if deleting and recreating a dependency forces an object of this type to be
    /// recreated too.
    ///
    /// This applies to types that set `goes_before_used` and have no property that can be updated
    /// in place.
    pub fn is_recreated_with_dependencies(&self) -> bool {
        let mut properties = self.properties.iter();
        self.goes_before_used && properties.all(|it| it.update == OnChange::Replace)
    }

    /// Returns `true` if a resource with these properties is bound to the host of its engine.
    pub fn is_host_bound(&self, properties: &Values) -> bool {
        match &self.scope {
            Scope::ClusterWide => false,
            Scope::HostBound => true,
            Scope::HostBoundUnless { property, value } => {
                properties.get(property).and_then(Value::as_str) != Some(value.as_str())
            }
        }
    }

    /// Validates the properties against the schema and returns all errors. Values at `unknown`
    /// paths are assumed to be valid.
    pub fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        check::check(self, properties, unknown)
    }
}

fn seconds<S: Serializer>(value: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    value
        .map(|duration| duration.as_secs_f64())
        .serialize(serializer)
}

fn millis<S: Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    u64::try_from(value.as_millis())
        .unwrap_or(u64::MAX)
        .serialize(serializer)
}
