//! Resource types that manage a set of links on another object, such as the roles of a user or the
//! routes of a router.
//!
//! Several resources may add links to the same target, so each resource removes only the links that
//! it declared. The physical ID is `TARGET:NAME`.

use std::collections::BTreeSet;

use anneal_provider_core::{
    Diagnostic, Failure, OnChange, PropertyPath, TypeSchema, Values, physical_name,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::flow::names_only;
use crate::object::Leftovers;
use crate::object::TYPE_DATA;
use crate::object::compare::{Comparison, Mismatch};
use crate::object::descriptor::{TypeDescriptor, string_set};
use crate::object::tag::require_properties;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

/// JSON field that holds the ID of the target, such as the router to which a set of routes belongs.
///
/// Each `TypeDescriptor` resolves a template property, such as `router`, to this ID. Switching the
/// property between the router's name and its ID is therefore not a change.
pub(crate) const TARGET: &str = "anneal:target";

/// A resource type that adds entries (links) to an existing object (the target), such as routes to
/// a router or roles to a user. Each link is represented by a string that is unique within its
/// target.
#[async_trait]
pub(crate) trait LinkSet: Send + Sync {
    /// Returns the descriptor that provides the type name.
    fn descriptor(&self) -> &TypeDescriptor;

    /// Returns the name of the template property that lists the links to create, such as the routes
    /// of a router.
    fn property(&self) -> &'static str;

    /// Adjusts the schema that was loaded from `types.json`.
    fn complete_schema(&self, _schema: &mut TypeSchema) {}

    /// Performs any property validation that the schema cannot express.
    fn check(&self, _properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Returns whether Heat gives resources of this type a random UUID as their physical ID. Such
    /// an ID matches no OpenStack object, so an import cannot look it up.
    fn has_random_heat_id(&self) -> bool {
        false
    }

    /// Resolves the ID of the target object.
    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure>;

    /// Returns the links that the template asks for, such as its list of routes.
    async fn declared_links(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure>;

    /// Returns all links that `target` currently has, such as all routes of a router, regardless of
    /// who added them. Returns `None` if `target` does not exist.
    async fn existing_links(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure>;

    /// Adds a link. Succeeds if the link already exists.
    async fn add_link(&self, call: &Call<'_>, target: &str, link: &str) -> Result<(), Failure>;

    /// Removes a link. Succeeds if the link does not exist.
    async fn remove_link(&self, call: &Call<'_>, target: &str, link: &str) -> Result<(), Failure>;
}

/// Adapts a [`LinkSet`] implementation to [`ResourceType`].
pub(crate) struct LinkSetType<J>(pub(crate) J);

fn target(id: &str) -> &str {
    id.split_once(':').map_or(id, |(target, _)| target)
}

/// Represents a set of links, such as a router's routes, as the JSON of a single object.
///
/// The links become the keys of a map. Drift detection ignores added map keys, so links that others
/// add later do not count as drift.
fn links_object(id: &str, joined: &BTreeSet<String>) -> Value {
    let joined: Values = joined
        .iter()
        .map(|link| (link.clone(), true.into()))
        .collect();
    json!({ "id": id, "joined": joined, TARGET: target(id) })
}

/// Adds the missing links in `wanted`, and removes the links in `before` that are no longer wanted.
pub(crate) async fn sync_links<J: LinkSet + ?Sized>(
    link_set: &J,
    call: &Call<'_>,
    target: &str,
    wanted: &BTreeSet<String>,
    before: &BTreeSet<String>,
) -> Result<(), Failure> {
    let existing = link_set
        .existing_links(call, target)
        .await?
        .unwrap_or_default();
    for link in wanted.difference(&existing) {
        link_set.add_link(call, target, link).await?;
    }
    for link in before.difference(wanted) {
        link_set.remove_link(call, target, link).await?;
    }
    Ok(())
}

#[async_trait]
impl<J: LinkSet> ResourceType for LinkSetType<J> {
    fn descriptor(&self) -> &TypeDescriptor {
        self.0.descriptor()
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        self.0.complete_schema(schema);
        // Delete the old resource before creating its replacement. In the opposite order, the
        // delete would remove any link that both resources declare.
        schema.may_share_name = true;
        for property in &mut schema.properties {
            if property.name != self.0.property() {
                property.update = OnChange::Replace;
            }
        }
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        self.0.check(properties, unknown)
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let target = self.0.target(call, properties).await?;
        let id = format!("{target}:{}", physical_name(call.ctx));
        Ok(links_object(&id, &BTreeSet::new()))
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if !changed.contains(self.0.property()) {
            return Ok(None);
        }
        let id = crate::object::descriptor::id(object)?;
        let wanted = self.0.declared_links(call, properties).await?;
        let before = string_set(before.map(|record| &record.own));
        sync_links(&self.0, call, target(id), &wanted, &before).await?;
        let mut object = links_object(id, &wanted);
        object[TYPE_DATA] = json!(wanted);
        Ok(Some(object))
    }

    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        false
    }

    async fn change(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        // An in-place update only adds and removes links. The `complete` method does that after
        // this method returns.
        Ok(UpdateOutcome::Applied)
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        for link in string_set(record.map(|record| &record.own)) {
            self.0.remove_link(call, target(id), &link).await?;
        }
        Ok(())
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let existing = self.0.existing_links(call, target(id)).await?;
        Ok(existing.map(|existing| links_object(id, &existing)))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = require_properties(properties)?;
        let target = self.0.target(call, properties).await?;
        let wanted = self.0.declared_links(call, properties).await?;
        let existing = self
            .0
            .existing_links(call, &target)
            .await?
            .unwrap_or_default();
        let id = || format!("{target}:{}", physical_name(call.ctx));
        Ok((!existing.is_disjoint(&wanted)).then(id))
    }

    async fn initial_type_data(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<Value, Failure> {
        Ok(json!(self.0.declared_links(call, properties).await?))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        (property == self.0.property()).then(|| object["joined"].clone())
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        self.0.has_random_heat_id() || names_only(given, target(id))
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let target = self.0.target(call, properties).await?;
        if given.starts_with(&format!("{target}:")) {
            return Ok(Some(given.to_owned()));
        }
        let is_declared = self.0.has_random_heat_id() || names_only(given, &target);
        Ok(is_declared.then(|| format!("{target}:{}", physical_name(call.ctx))))
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        if name != self.0.property() {
            return Ok(None);
        }
        let wanted = self.0.declared_links(call, properties).await?;
        let found = &object["joined"];
        let is_complete = wanted.iter().all(|link| found.get(link).is_some());
        Ok((!is_complete).then(|| Mismatch {
            desired: links_object("", &wanted)["joined"].take(),
            found: found.clone(),
        }))
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        // Ignore links that the template does not declare. They are neither owned nor checked for
        // drift.
        let wanted = self.0.declared_links(call, properties).await?;
        if let Some(joined) = object["joined"].as_object_mut() {
            joined.retain(|link, _| wanted.contains(link));
        }
        object[TYPE_DATA] = json!(wanted);
        Ok(())
    }

    async fn write_tag(&self, _call: &Call<'_>, _object: &Value) -> Result<(), Failure> {
        // Write no ownership tag. The only object that could carry the tag is the target, such as a
        // router, which belongs to another resource.
        Ok(())
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}
