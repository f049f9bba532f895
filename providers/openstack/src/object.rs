//! The [`ResourceType`] trait: a static descriptor (`descriptor.rs`), plus methods for behavior
//! that a descriptor cannot express. `flow.rs` calls these methods.

pub(crate) mod access;
pub(crate) mod compare;
pub(crate) mod descriptor;
pub(crate) mod restore;
pub(crate) mod status;
pub(crate) mod tag;

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_provider_core::{
    CallContext, Diagnostic, Failure, HandoverStep, ObjectState, PropertyDigests, PropertyPath,
    TypeSchema, Values,
};
use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cloud::Cloud;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::listing::with_string_id;
use crate::object::compare::{Comparison, by_fields};
use crate::object::descriptor::{
    PropertyFilter, TypeDescriptor, attributes, cleared_fields, field_value, fields, id, set_name,
    set_name_and_tag,
};
use crate::object::status::read_live;
use crate::object::tag::TagLocation;

/// The session, context and schema that all steps of a provider call share.
pub(crate) struct Call<'a> {
    pub(crate) cloud: Arc<Cloud>,
    pub(crate) ctx: &'a CallContext,
    pub(crate) schema: &'a TypeSchema,
}

impl Call<'_> {
    /// Sends a request and returns the response body. Any unsuccessful status is a failure.
    pub(crate) async fn send(&self, request: ServiceRequest<'_>) -> Result<Value, Failure> {
        self.cloud.execute(self.ctx, request).await?.into_body()
    }
}

/// The outcome of an in-place update.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UpdateOutcome {
    /// The update was applied, or is still in progress in the cloud.
    Applied,
    /// The listed properties can only be changed by replacing the object.
    NeedsReplace(Vec<String>),
}

/// The provider's record of an object, persisted as the instance's private data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ObjectRecord {
    /// The project and configured region of the object.
    pub(crate) place: String,
    /// Digests of the stack's cloud configuration, excluding secrets.
    #[serde(default)]
    pub(crate) asked: PropertyDigests,
    /// Whether the object's creation has completed, including all follow-up requests.
    #[serde(default)]
    pub(crate) whole: bool,
    pub(crate) made_of: PropertyDigests,
    /// The baseline for drift detection: each property's value as the service reported it after the
    /// last create or update.
    pub(crate) seen: Values,
    /// Extra data that the resource type persists between calls, such as a server's tags and the
    /// MAC addresses of its interfaces.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) own: Value,
    /// Whether the object was imported and has not been updated since. The engine always runs an
    /// update after an import.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) imported: bool,
    /// The snapshot restores that have already run on this object, oldest first. Each restore
    /// request has an ID, which is stored here so that the request never runs twice. See
    /// [`restore`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) restores: Vec<String>,
    /// The properties that a failed update has modified, and that the next update must set again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) half_applied: BTreeSet<String>,
    /// The properties before the last change of a server's image or user data, if that change needed
    /// no rebuild. A rollback to these values has nothing to undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unrebuilt: Option<PropertyDigests>,
    /// Whether the server had another image after an update with an unknown outcome.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_be_rebuilt: bool,
    /// The properties of the last create or update, if the engine passed them with this call.
    #[serde(skip)]
    pub(crate) previous: Option<Values>,
}

impl ObjectRecord {
    /// Returns the properties that differ from the last applied properties.
    pub(crate) fn changed(&self, schema: &TypeSchema, properties: &Values) -> Vec<PropertyPath> {
        self.made_of.changed(schema, properties)
    }

    /// Serializes the record as JSON.
    pub(crate) fn to_bytes(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("all map keys are strings")
            .into()
    }

    /// Deserializes a record from an instance's private data.
    pub(crate) fn from_bytes(private: &[u8]) -> Option<Self> {
        serde_json::from_slice(private).ok()
    }
}

/// An OpenStack resource type. The default methods manage a single REST object as its descriptor
/// specifies.
#[async_trait]
pub(crate) trait ResourceType: Send + Sync {
    /// Returns the type's descriptor.
    fn descriptor(&self) -> &TypeDescriptor;

    /// Adjusts the schema that was loaded from `types.json`.
    fn complete_schema(&self, _schema: &mut TypeSchema) {}

    /// Performs any property validation that the schema cannot express. `unknown` lists the values
    /// that are not known yet, which are null in `properties`.
    fn check(&self, _properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Converts the properties selected by `wanted` to the fields of a create or update request.
    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        fields(call, self.descriptor(), properties, wanted).await
    }

    /// Creates the object and returns the service's representation. [`Self::find`] must be able to
    /// locate the object if the response is lost.
    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let collection = self.descriptor().collection;
        let mut body = self.fields(call, properties, None).await?;
        set_name_and_tag(call, self.descriptor(), properties, &mut body);
        let body = json!({ collection.key: body });
        let request = ServiceRequest::post(collection.service, collection.path, &body);
        let request = ServiceRequest {
            version: collection.version,
            ..request
        };
        let created = call.send(request).await?[collection.key].take();
        Ok(with_string_id(created))
    }

    /// Sends the follow-up requests for the `changed` properties, such as setting tags, after a
    /// create or update. Must be idempotent.
    ///
    /// `before` is the record from before this change. Returns the updated object if the requests
    /// changed it.
    async fn complete(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        Ok(None)
    }

    /// Suspends or resumes the object. Has no effect if the type cannot be suspended or the object
    /// is already in that state.
    async fn set_suspended(
        &self,
        _call: &Call<'_>,
        _id: &str,
        _suspend: bool,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Changes `properties` to the values that the object should have while its stack is suspended.
    /// Overridden by types that are suspended through an ordinary property update.
    fn apply_suspension(&self, _properties: &mut Values) {}

    /// Removes the `changed` properties that have no effect. Fails if a replacement is certain to
    /// fail after it has destroyed data.
    fn screen_changes(
        &self,
        _previous: &Values,
        _properties: &Values,
        _changed: &mut Vec<String>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Applies the `changed` properties that erase the object's data. Returns whether there are any.
    async fn rebuild(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Updates the `changed` properties in place. The default implementation sends a single
    /// request.
    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        update_fields(self, call, object, properties, changed).await?;
        Ok(UpdateOutcome::Applied)
    }

    /// Requests the deletion of the object, without waiting for the deletion to finish.
    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let collection = self.descriptor().collection;
        let request = ServiceRequest::delete(collection.service, collection.object_path(id));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }

    /// Reads the current state of the object, or returns `None` if it does not exist.
    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        call.cloud.read(&self.descriptor().collection, id).await
    }

    /// Finds the ID of the object that carries this instance's ownership tag.
    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        crate::object::tag::find(self, call, properties).await
    }

    /// Lists all objects that carry this instance's ownership tag. May return an empty list if the
    /// service's uniqueness rules prevent duplicates.
    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        crate::object::tag::list_tagged(self.descriptor(), call, properties).await
    }

    /// Returns the value of a property in `object`, or `None` if the service does not report it.
    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        field_value(self.descriptor(), object, property)
    }

    /// Derives the resource's attributes from `object`.
    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        _record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        Ok(attributes(self.descriptor(), object))
    }

    /// Returns the changed properties that force a replacement because of an update policy in
    /// `properties`.
    fn replaced_by_policy(&self, _properties: &Values, _changed: &BTreeSet<String>) -> Vec<String> {
        Vec::new()
    }

    /// Returns a warning for the plan if updating the `changed` properties erases data.
    /// `properties` lacks the defaults.
    fn data_loss_risk(
        &self,
        _properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Option<&'static str> {
        None
    }

    /// Returns whether the object is known to need no follow-up requests from [`Self::complete`].
    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        true
    }

    /// Returns the extra data that this resource type stores in `ObjectRecord::own` for later
    /// calls. By default, takes the `TYPE_DATA` field of `object`, or else keeps the value from the
    /// previous record.
    fn type_data(
        &self,
        object: &Value,
        _properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> Value {
        let data = object.get(TYPE_DATA).or_else(|| Some(&before?.own));
        data.cloned().unwrap_or_default()
    }

    /// Reconstructs the type-specific data (`ObjectRecord::own`) from `properties`. Needed to
    /// delete an object if its create was interrupted before that data was stored.
    async fn initial_type_data(
        &self,
        _call: &Call<'_>,
        _properties: &Values,
    ) -> Result<Value, Failure> {
        Ok(Value::Null)
    }

    /// Deletes auxiliary objects, such as a server's implicit ports, after the object was deleted
    /// or was never created.
    async fn clean_up(
        &self,
        _call: &Call<'_>,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Returns the object's current value of `property`, for drift detection. `_own` is the
    /// type-specific data stored in [`ObjectRecord::own`].
    fn watched_value(&self, object: &Value, property: &str, _own: &Value) -> Option<Value> {
        self.observed_value(object, property)
    }

    /// Translates an import ID, which may be in Heat's format, into the physical ID. Returns `None`
    /// if the ID matches no object that the properties could describe.
    async fn import_id(
        &self,
        _call: &Call<'_>,
        given: &str,
        _properties: &Values,
    ) -> Result<Option<String>, Failure> {
        Ok(Some(given.to_owned()))
    }

    /// Derives the import ID from the `resource_data` of a stack export, for types whose exported
    /// ID does not locate the object.
    fn exported_id(&self, _exported: &Values) -> Option<String> {
        None
    }

    /// Completes the state of an imported object with values that cannot be read from the cloud.
    /// The values come from `resource_data` in the stack export.
    fn restore_exported(&self, _state: &mut ObjectState, _exported: &Values) {}

    /// Returns whether `given` is an alternative spelling of the physical id `id` that
    /// [`import_id`](Self::import_id) accepts.
    fn is_import_alias(&self, _given: &str, _id: &str) -> bool {
        false
    }

    /// Compares the desired value of the property `name` with its value on an object that is about
    /// to be imported. Also called for properties that the template omits.
    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        by_fields(self, call, object, properties, name).await
    }

    /// During an import, adds the internal fields that [`Self::type_data`] needs to the object's
    /// JSON. Does not modify the object in the cloud.
    async fn annotate_import(
        &self,
        _call: &Call<'_>,
        _object: &mut Value,
        _properties: &Values,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Writes the ownership tag to an imported object.
    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        crate::object::tag::tag_existing(call, self.descriptor(), object).await
    }

    /// Returns whether this type stores the ownership tag in a custom place, instead of the place
    /// that `TypeDescriptor::tag` specifies.
    fn has_custom_tag(&self) -> bool {
        false
    }

    /// Lists the candidates for adoption: objects that an earlier cluster, whose state is lost, may
    /// have created for these properties.
    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let descriptor = self.descriptor();
        if let TagLocation::UniqueFields(_) = descriptor.tag {
            return Ok(Leftovers::Identified(
                self.find(call, Some(properties)).await?,
            ));
        }
        let query = match descriptor.collection.path {
            // `is_public=None` includes private flavors and volume types, which are omitted by
            // default.
            "flavors" | "types" => "is_public=None",
            _ => "",
        };
        Ok(Leftovers::Candidates(
            call.cloud.list_all(&descriptor.collection, query).await?,
        ))
    }

    /// Runs a step of a replacement on the old object. For example, an old server releases its
    /// ports so that the new server can use them. Does nothing by default.
    async fn hand_over(
        &self,
        _call: &Call<'_>,
        _predecessor: &Predecessor<'_>,
        _step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Returns the service's error message for a failed object.
    fn fault_message(&self, _object: &Value) -> String {
        String::new()
    }
}

/// A resource type that needs no code beyond its descriptor.
pub(crate) struct PlainType(pub(crate) &'static TypeDescriptor);

impl ResourceType for PlainType {
    fn descriptor(&self) -> &TypeDescriptor {
        self.0
    }
}

/// Updates the `changed` properties with a single request.
pub(crate) async fn update_fields<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    object: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<(), Failure> {
    let descriptor = kind.descriptor();
    let mut body = cleared_fields(call.schema, descriptor, properties, changed);
    body.extend(kind.fields(call, properties, Some(changed)).await?);
    if changed.contains("name") {
        set_name(call, properties, &mut body);
    }
    // The ownership tag lives in a field such as `description`. If this update overwrites that
    // field, include the tag again. Otherwise do not send the field, because an operator may have
    // edited it.
    let tag_field = descriptor.tag.field();
    if tag_field.is_some_and(|field| body.contains_key(field)) {
        tag::add_within_limit(call.ctx, descriptor, &mut body);
    }
    if !body.is_empty() {
        let collection = descriptor.collection;
        let body = json!({ collection.key: body });
        let path = collection.object_path(id(object)?);
        call.send(ServiceRequest::partial_update(
            collection.service,
            path,
            &body,
        ))
        .await?;
    }
    Ok(())
}

/// Field in an object's JSON that carries type-specific data, such as the routes that the resource
/// added to a router. The value is persisted as [`ObjectRecord::own`].
pub(crate) const TYPE_DATA: &str = "anneal:own";

/// The result of searching for an object that was created by an earlier cluster whose state is
/// lost.
pub(crate) enum Leftovers {
    /// No search is needed, because only one object can match the properties. Holds that object's
    /// ID, or `None` if the object does not exist.
    Identified(Option<String>),
    /// A list of candidates that the caller must search. If the object exists, it is in the list.
    Candidates(Vec<Value>),
}

/// An object that is being replaced.
pub(crate) struct Predecessor<'a> {
    pub(crate) id: &'a str,
    pub(crate) kept: &'a ObjectRecord,
    /// The properties with which the old object was last created or updated. Empty if they are
    /// unknown.
    pub(crate) properties: &'a Values,
    pub(crate) attributes: Option<&'a Values>,
}

impl Predecessor<'_> {
    /// Reads the object that is being replaced. Returns `None` if the object was deleted, or if its
    /// ownership tag shows that another instance has imported it.
    pub(crate) async fn read(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
    ) -> Result<Option<Value>, Failure> {
        let is_own = |object: &Value| {
            let owner = kind.descriptor().tag.instance_on(object);
            owner.is_none_or(|owner| owner == call.ctx.instance_id)
        };
        Ok(read_live(call, kind, self.id).await?.filter(is_own))
    }
}
