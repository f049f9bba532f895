//! What joins several things to one object, and is no object by itself: the roles of a user, the routes of a router.
//!
//! Several resources may join things to the same object, so each takes away only what it has joined, and is known as `OBJECT:NAME`.

use std::collections::BTreeSet;

use anneal_provider::{
    Diagnostic, Failure, OnChange, PropertyPath, TypeSchema, Values, physical_name,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::flow::names_only;
use crate::object::Leftovers;
use crate::object::OWN;
use crate::object::compare::{Compared, Mismatch};
use crate::object::mark::known;
use crate::object::row::{Object, texts};
use crate::object::{Call, Change, Kept, ResourceType};

/// The field with the id of the object that the links belong to. A row maps the property that names
/// this object to the field, so that another name for the same object is no change.
pub(crate) const TARGET: &str = "anneal:target";

/// How things of one kind are joined. Each is a text that tells it from all others.
#[async_trait]
pub(crate) trait Joins: Send + Sync {
    /// Its row, of which the name counts.
    fn object(&self) -> &Object;

    /// The property that lists them.
    fn property(&self) -> &'static str;

    /// Says more of the schema than `types.json` does.
    fn complete_schema(&self, _schema: &mut TypeSchema) {}

    /// What is wrong with the properties beyond what the schema tells.
    fn check(&self, _properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Whether Heat's id for the resource is a random UUID, which names no object.
    fn has_random_heat_id(&self) -> bool {
        false
    }

    /// The id of what they are joined to.
    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure>;

    /// Those that are declared.
    async fn wanted(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure>;

    /// Those that are joined to it, by whomever; none if it is gone.
    async fn there(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure>;

    /// Joins one. It may be there already.
    async fn join(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure>;

    /// Takes one away. It may be gone already.
    async fn part(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure>;
}

/// The type of what is joined so.
pub(crate) struct Joined<J>(pub(crate) J);

fn target(id: &str) -> &str {
    id.split_once(':').map_or(id, |(target, _)| target)
}

/// As a map, since others may join more.
fn shown(id: &str, joined: &BTreeSet<String>) -> Value {
    let joined: Values = joined
        .iter()
        .map(|one| (one.clone(), true.into()))
        .collect();
    json!({ "id": id, "joined": joined, TARGET: target(id) })
}

/// Joins what is wanted and not there, and takes away what was joined before and is not wanted any more.
pub(crate) async fn put<J: Joins + ?Sized>(
    joins: &J,
    call: &Call<'_>,
    target: &str,
    wanted: &BTreeSet<String>,
    before: &BTreeSet<String>,
) -> Result<(), Failure> {
    let there = joins.there(call, target).await?.unwrap_or_default();
    for one in wanted.difference(&there) {
        joins.join(call, target, one).await?;
    }
    for one in before.difference(wanted) {
        joins.part(call, target, one).await?;
    }
    Ok(())
}

#[async_trait]
impl<J: Joins> ResourceType for Joined<J> {
    fn object(&self) -> &Object {
        self.0.object()
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        self.0.complete_schema(schema);
        // Deleting a predecessor later would remove the links that it shares with its successor.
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
        Ok(shown(&id, &BTreeSet::new()))
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        if !changed.contains(self.0.property()) {
            return Ok(None);
        }
        let id = crate::object::row::id(object)?;
        let wanted = self.0.wanted(call, properties).await?;
        let before = texts(before.map(|kept| &kept.own));
        put(&self.0, call, target(id), &wanted, &before).await?;
        let mut object = shown(id, &wanted);
        object[OWN] = json!(wanted);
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
    ) -> Result<Change, Failure> {
        // All that can change is joined.
        Ok(Change::Made)
    }

    async fn delete(&self, call: &Call<'_>, id: &str, kept: Option<&Kept>) -> Result<(), Failure> {
        for one in texts(kept.map(|kept| &kept.own)) {
            self.0.part(call, target(id), &one).await?;
        }
        Ok(())
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let there = self.0.there(call, target(id)).await?;
        Ok(there.map(|there| shown(id, &there)))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = known(properties)?;
        let target = self.0.target(call, properties).await?;
        let wanted = self.0.wanted(call, properties).await?;
        let there = self.0.there(call, &target).await?.unwrap_or_default();
        let id = || format!("{target}:{}", physical_name(call.ctx));
        Ok((!there.is_disjoint(&wanted)).then(id))
    }

    async fn own(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        Ok(json!(self.0.wanted(call, properties).await?))
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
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
    ) -> Compared {
        if name != self.0.property() {
            return Ok(None);
        }
        let wanted = self.0.wanted(call, properties).await?;
        let found = &object["joined"];
        let is_complete = wanted.iter().all(|one| found.get(one).is_some());
        Ok((!is_complete).then(|| Mismatch {
            desired: shown("", &wanted)["joined"].take(),
            found: found.clone(),
        }))
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        // Links that the template does not declare are neither owned nor watched.
        let wanted = self.0.wanted(call, properties).await?;
        if let Some(joined) = object["joined"].as_object_mut() {
            joined.retain(|one, _| wanted.contains(one));
        }
        object[OWN] = json!(wanted);
        Ok(())
    }

    async fn write_mark(&self, _call: &Call<'_>, _object: &Value) -> Result<(), Failure> {
        // The row describes the target, which belongs to another resource.
        Ok(())
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}
