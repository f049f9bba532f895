//! The request and response types of the [`Provider`](crate::Provider) trait.
//!
//! Values are plain JSON. The engine evaluates expressions before a call and masks secrets
//! afterwards.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::path::PropertyPath;

/// Property or attribute values by name.
pub type Values = Map<String, Value>;

/// A validation error in a resource's properties.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Diagnostic {
    /// The invalid property. The empty path refers to the whole resource.
    pub path: PropertyPath,
    /// A description of the error.
    pub message: String,
}

/// The result of checking a value against a custom constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConstraintCheck {
    /// The value satisfies the constraint.
    Fits,
    /// The value violates the constraint. The message gives the reason, and lists the valid values
    /// if the list is short.
    Refused(String),
    /// The constraint cannot be checked now, for example because credentials are missing or the
    /// service is unreachable. The message gives the reason.
    NotKnown(String),
}

/// The stored state of an instance, as returned by earlier provider calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Prior<'a> {
    /// The last applied properties, if the engine still has them. When deleting an object that an
    /// operator resolved as present, the engine has no stored state and passes the declared
    /// properties instead.
    pub properties: Option<&'a Values>,
    /// The last reported attributes.
    pub attributes: Option<&'a Values>,
    /// The physical id, if known.
    pub physical_id: Option<&'a str>,
    /// The private data that the provider last returned.
    pub private: &'a [u8],
}

/// A message that an external party sent to an instance.
#[derive(Clone, Debug, PartialEq)]
pub struct Signal {
    /// The signal id. A later signal with the same id replaces the earlier signal.
    pub id: String,
    /// The signal's sequence number, which increases with each signal.
    ///
    /// The number can also be compared with fencing tokens: a signal that arrives after a call was
    /// assigned has a higher number than that call's token.
    pub number: u64,
    /// The payload of the signal.
    pub said: Value,
}

/// The signals and the timeout status of an instance whose last action returned [`Applied::Waits`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ReceivedSignals<'a> {
    /// The signals sent to this instance, oldest first. Also includes the signals sent to any
    /// resource that the instance references with `get_resource`.
    pub signals: &'a [Signal],
    /// Whether the timeout in [`Applied::Waits`] has elapsed.
    pub time_is_over: bool,
}

/// A request to plan the action for a resource.
#[derive(Clone, Copy, Debug)]
pub struct PlanRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The current state of the instance. `None` for a create.
    pub prior: Option<Prior<'a>>,
    /// The desired properties. Values at `unknown` paths are null.
    pub properties: &'a Values,
    /// The paths of the values that are not known yet.
    pub unknown: &'a [PropertyPath],
    /// This provider's configuration from the stack's `providers` section, with secrets resolved.
    /// Null if the stack has no such configuration.
    pub config: &'a Value,
}

/// The response to a [`PlanRequest`].
#[derive(Clone, Debug, PartialEq)]
pub struct PlanResponse {
    /// The action that an apply would take.
    pub action: PlannedAction,
    /// The attributes that are already known before the apply, used to preview dependent resources.
    /// Omitted attributes are treated as unknown.
    pub attributes: Values,
}

/// The action that an apply would take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlannedAction {
    /// The object already matches the desired properties.
    Nothing,
    /// The object would be created.
    Create,
    /// The object would be updated in place.
    Update {
        /// The properties that differ.
        changed: Vec<PropertyPath>,
    },
    /// The object would be replaced by a new object.
    Replace {
        /// The changed properties that force the replacement.
        because: Vec<PropertyPath>,
    },
}

/// A request to create, update or delete an object. Providers must not assume that `plan` was
/// called first.
#[derive(Clone, Copy, Debug)]
pub enum ApplyRequest<'a> {
    /// Create the object.
    Create {
        /// The resource type.
        type_name: &'a str,
        /// The desired properties.
        properties: &'a Values,
    },
    /// Update the object to match `properties`. Also sent with unchanged properties to repair
    /// drift.
    Update {
        /// The resource type.
        type_name: &'a str,
        /// The current state of the instance.
        prior: Prior<'a>,
        /// The desired properties.
        properties: &'a Values,
        /// The received signals, if the previous call returned [`Applied::Waits`].
        heard: Option<ReceivedSignals<'a>>,
    },
    /// Delete the object.
    Delete {
        /// The resource type.
        type_name: &'a str,
        /// The current state of the instance.
        prior: Prior<'a>,
        /// Whether the instance is tainted: its create failed or was lost, and may have left a
        /// partial object.
        half_made: bool,
    },
}

impl<'a> ApplyRequest<'a> {
    /// Returns the resource type.
    pub fn type_name(&self) -> &'a str {
        match self {
            Self::Create { type_name, .. }
            | Self::Update { type_name, .. }
            | Self::Delete { type_name, .. } => type_name,
        }
    }
}

/// A request to continue a delete whose previous call returned [`Applied::Waits`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ContinueDeleteRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The state that the previous call returned.
    pub prior: Prior<'a>,
    /// All signals sent to the instance, oldest first.
    pub signals: &'a [Signal],
    /// The deployment targets that do not exist. These servers will never send a signal. The
    /// instance's [`DEPLOYMENTS`](crate::agent::DEPLOYMENTS) attribute lists all target servers.
    pub missing_servers: &'a [String],
}

impl<'a> ContinueDeleteRequest<'a> {
    /// Creates a request with an empty `missing_servers` list.
    pub fn new(type_name: &'a str, prior: Prior<'a>, signals: &'a [Signal]) -> Self {
        Self {
            type_name,
            prior,
            signals,
            missing_servers: &[],
        }
    }
}

/// The identity and attributes of an object, as reported by its provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectState {
    /// The id of the object in the external system.
    pub physical_id: String,
    /// The value that `get_resource` returns, if different from the physical id.
    pub reference_id: Option<String>,
    /// All attributes of the object.
    pub attributes: Values,
    /// The names of any attributes that are secret although the schema does not mark them as such.
    pub secret_attributes: Vec<String>,
    /// Opaque provider data, which the engine passes back with every later call.
    pub private: Bytes,
}

impl ObjectState {
    /// Creates an object state that has only a physical id.
    pub fn named(physical_id: &str) -> Self {
        Self {
            physical_id: physical_id.to_owned(),
            ..Self::default()
        }
    }
}

/// The result of an action whose outcome is known.
#[derive(Clone, Debug, PartialEq)]
pub enum Applied {
    /// The object was created or updated, is healthy, and matches the desired properties.
    Done(ObjectState),
    /// The action has started, but completes only when an external signal arrives. Waiting uses no
    /// engine capacity. Only valid for types without an external object.
    ///
    /// The engine calls the provider again when a signal arrives or the timeout elapses. A create
    /// or update resumes as an update. A delete resumes with
    /// [`Provider::continue_delete`](crate::Provider::continue_delete).
    Waits {
        /// The object's id, attributes and private data while the action waits for the signal.
        made: ObjectState,
        /// The maximum time to wait. If `None`, only the stack's timeout applies.
        longest: Option<Duration>,
    },
    /// The object was deleted and certainly no longer exists.
    Deleted,
    /// Update only: the change cannot be applied in place. The object was not modified.
    NeedsReplace {
        /// The changed properties that force the replacement.
        because: Vec<PropertyPath>,
    },
    /// Update or delete only: the instance's object does not exist, so no change was made.
    Gone,
    /// Create only: an object with the same name exists and lacks this instance's ownership tag. No
    /// change was made.
    Conflict {
        /// The physical id of the existing object, or empty if the provider cannot tell.
        physical_id: String,
        /// A user-facing description of the conflict.
        message: String,
    },
}

/// The action that a call was performing when its result was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionKind {
    /// The call was creating the object.
    Create,
    /// The call was updating the object.
    Update,
    /// The call was deleting the object.
    Delete,
}

/// The change that an interrupted provider call was trying to apply.
///
/// If an engine dies during a call, for example, the outcome is unknown. A later read compares the
/// object with this change to find out whether the call took effect.
#[derive(Clone, Copy, Debug)]
pub struct Aim<'a> {
    /// Whether the interrupted call was a create, an update or a delete.
    pub action: ActionKind,
    /// The properties that the call was applying. `None` if they can no longer be evaluated.
    pub properties: Option<&'a Values>,
    /// The properties of the interrupted call that do not depend on other resources. Use this
    /// subset if `properties` is `None`.
    pub certain: Option<PartialProperties<'a>>,
}

impl<'a> Aim<'a> {
    /// Describes an interrupted call that was performing `action` with `properties`. Leaves the
    /// `certain` field unset.
    pub fn new(action: ActionKind, properties: Option<&'a Values>) -> Self {
        Self {
            action,
            properties,
            certain: None,
        }
    }
}

/// A subset of an interrupted call's properties: those that do not depend on other resources. This
/// subset is available even if the full properties can no longer be evaluated.
///
/// A provider may use these properties to search for the object. They are incomplete, so the
/// provider must never create an object from them.
#[derive(Clone, Copy, Debug)]
pub struct PartialProperties<'a> {
    /// The top-level properties whose values do not refer to other resources. Other properties are
    /// omitted, unless the provider opts in with
    /// [`Provider::probes_with_partial_values`](crate::Provider::probes_with_partial_values).
    pub properties: &'a Values,
    /// The names of the properties whose values are missing from `properties`, entirely or in part.
    pub left_out: &'a [String],
}

/// A request to read the current state of an object.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The last known state of the instance.
    pub prior: Prior<'a>,
    /// The change that an interrupted call was applying, if this read must check whether that call
    /// took effect. `None` for a background refresh.
    pub aim: Option<Aim<'a>>,
}

/// The result of a read or probe.
#[derive(Clone, Debug, PartialEq)]
pub enum Observed {
    /// The instance has no object.
    Absent {
        /// A user-facing explanation, if known, such as "process 12 was killed by signal 9".
        because: Option<String>,
    },
    /// The object exists.
    Present(Box<Found>),
}

/// An object found by a read or probe.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// The current state of the object, with the observed attributes.
    pub made: ObjectState,
    /// Whether the object is in the expected state.
    ///
    /// If the request has an `aim`, an earlier call was interrupted, and `true` means that the call
    /// took full effect. Otherwise, `true` means that the object matches the last applied
    /// properties.
    pub as_aimed: bool,
    /// The properties whose actual values differ from the expected values. Empty if the object
    /// matches, that is, if `as_aimed` is `true`.
    pub differences: Vec<PropertyDifference>,
}

/// A property whose actual value differs from the desired value.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PropertyDifference {
    /// The path of the property.
    pub path: PropertyPath,
    /// The desired value, or its digest if the value is large or secret.
    pub desired: Value,
    /// The actual value, in the same form as `desired`. Null if the value is missing.
    pub found: Value,
}

impl Observed {
    /// Reports an absent object, without an explanation.
    pub fn absent() -> Self {
        Self::Absent { because: None }
    }

    /// Reports an existing object, which is up to date if `differences` is empty.
    pub fn present(object: ObjectState, differences: Vec<PropertyDifference>) -> Self {
        Self::Present(Box::new(Found {
            made: object,
            as_aimed: differences.is_empty(),
            differences,
        }))
    }
}

/// A request to import an existing object.
#[derive(Clone, Copy, Debug)]
pub struct ImportRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The id of the object in the external system.
    pub physical_id: &'a str,
    /// The desired properties of the resource.
    pub properties: &'a Values,
    /// The provider data exported by the system that previously managed the object, or empty if
    /// unavailable.
    pub private: &'a [u8],
}

/// A request to find an instance's object by its ownership tag when the physical id is unknown.
#[derive(Clone, Copy, Debug)]
pub struct LookUpRequest<'a> {
    /// The resource type.
    pub type_name: &'a str,
    /// The properties that the lost create was applying, if known.
    pub properties: Option<&'a Values>,
}
