//! What becomes of an object, whatever its type: made, changed, deleted, looked at.
//!
//! **A lost create is found by its mark**: OpenStack has no idempotency keys, so each object carries the instance's name in a place
//! that is written in the same call (see `mark.rs`).
//!
//! **Drift is what differs from what was seen when the object had just been made**, of what was declared: what a service adds or writes
//! otherwise is no drift.

mod adopt;
mod import;
mod replace;

use std::collections::BTreeSet;

use anneal_provider::{
    ActionKind, Aim, Applied, Failure, FailureClass, Found, Made, Observed, OnChange, Prior,
    PropertyDifference, PropertyPath, Recorded, Values, Verdict,
};
use serde_json::Value;

use crate::cloud::listing::REFERENCE;
use crate::object::mark::Mark;
use crate::object::row::{Object, Takes, id, ids};
use crate::object::status::{Stage, look};
use crate::object::{Call, Change, Kept, OWN, ResourceType, put};

pub(crate) use import::{link_id, names_only};

/// Begins the names under which types note in an object what the service does not tell.
const NOTED: &str = "anneal:";

/// Everything that a type's provider is asked, by way of its [`ResourceType`].
pub(crate) struct Flow<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) kind: &'a dyn ResourceType,
}

impl Flow<'_> {
    pub(crate) fn row(&self) -> &Object {
        self.kind.object()
    }

    /// Makes the object, waits until it is ready, and does what is to be done beside it.
    pub(crate) async fn create(&self, properties: &Values) -> Result<Applied, Failure> {
        let created = self.kind.create(&self.call, properties).await;
        let object = created.inspect_err(|_| self.call.cloud.found.forget())?;
        let physical_id = id(&object)?.to_owned();
        self.call.cloud.remember(&self.row().collection, &object);
        let own = object[OWN].clone();
        let all: BTreeSet<String> = properties.keys().cloned().collect();
        let made = async {
            let object = self.named(object, properties).await?;
            self.finish(object, properties, &all, None).await
        };
        made.await
            .map(Applied::Done)
            .map_err(|failure| self.after_effect(&physical_id, own, failure))
    }

    /// Has what was made sleep, or wake. One that a person has suspended stays as it is.
    pub(crate) async fn sleep(
        &self,
        applied: Applied,
        slept: bool,
        sleeps: bool,
    ) -> Result<Applied, Failure> {
        if let Applied::Done(made) = &applied
            && (slept || sleeps)
        {
            let slept = self.kind.sleep(&self.call, &made.physical_id, sleeps).await;
            slept.map_err(|failure| Failure::no_verdict(failure.class, failure.message))?;
        }
        Ok(applied)
    }

    /// What was made under its instance's name gets the one that is declared.
    async fn named(&self, mut object: Value, properties: &Values) -> Result<Value, Failure> {
        let declared = properties.get("name").filter(|name| **name != "");
        let Some(name) = declared.filter(|_| self.row().mark == Mark::Name) else {
            return Ok(object);
        };
        let name_alone = BTreeSet::from(["name".to_owned()]);
        put(self.kind, &self.call, &object, properties, &name_alone)
            .await
            // It can be said again, to an object whose id is known.
            .map_err(|failure| Failure::nothing_done(failure.class, failure.message))?;
        object["name"] = name.clone();
        Ok(object)
    }

    /// From here on something is there, whatever goes wrong.
    fn after_effect(&self, physical_id: &str, own: Value, failure: Failure) -> Failure {
        let retry_after = failure.retry_after;
        match (failure.class, &failure.verdict) {
            // It may yet become what it should be: whoever goes on finds it.
            (FailureClass::Aborted, _) | (FailureClass::Transient, Verdict::Unknown) => {
                Failure::no_verdict(failure.class, failure.message).after(retry_after)
            }
            (class, _) => {
                let kept = Kept {
                    own,
                    ..self.half_made()
                };
                let made = Made {
                    physical_id: physical_id.to_owned(),
                    private: kept.written(),
                    ..Made::default()
                };
                Failure::left_behind(class, made, failure.message).after(retry_after)
            }
        }
    }

    /// What the stack says of the cloud, but for its secrets: a new password leads to the same place.
    fn asked(&self) -> Recorded {
        Recorded::of(&crate::location::declared(&self.call.ctx.config))
    }

    /// What is known of an object that never was whole.
    fn half_made(&self) -> Kept {
        Kept {
            place: self.call.cloud.place.clone(),
            asked: self.asked(),
            ..Kept::default()
        }
    }

    /// The same with all that may be beside an object whose making was lost.
    async fn with_own(&self, mut kept: Kept, wanted: Option<&Values>) -> Result<Kept, Failure> {
        if let Some(wanted) = wanted
            && !kept.whole
            && kept.own.is_null()
        {
            kept.own = self.kind.own(&self.call, wanted).await?;
        }
        Ok(kept)
    }

    /// Waits until it is ready, completes it, and tells how it is now.
    async fn finish(
        &self,
        object: Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Made, Failure> {
        let mut object = self.ready(object).await?;
        if let Some(completed) = self
            .kind
            .complete(&self.call, &object, properties, changed, before)
            .await?
        {
            object = self.ready(completed).await?;
        }
        self.made(&object, properties, before).await
    }

    async fn ready(&self, object: Value) -> Result<Value, Failure> {
        match &self.row().status {
            Some(status) => status.ready(&self.call, self.kind, object).await,
            None => Ok(object),
        }
    }

    async fn made(
        &self,
        object: &Value,
        properties: &Values,
        before: Option<&Kept>,
    ) -> Result<Made, Failure> {
        let kept = self.record(object, properties, before);
        self.made_with(object, kept).await
    }

    /// The state to persist for an object that matches these properties.
    fn record(&self, object: &Value, properties: &Values, before: Option<&Kept>) -> Kept {
        let own = self.kind.keeps(object, properties, before);
        let seen = properties
            .keys()
            // What can't be mended in place is not watched: a server that moves to another zone stays the same server.
            .filter(|name| self.in_place(name))
            .filter_map(|name| Some((name.clone(), self.kind.watched(object, name, &own)?)));
        Kept {
            place: self.call.cloud.place.clone(),
            asked: self.asked(),
            whole: true,
            made_of: Recorded::of(properties),
            seen: seen.collect(),
            own,
            ..Kept::default()
        }
    }

    async fn made_with(&self, object: &Value, kept: Kept) -> Result<Made, Failure> {
        let mut attributes = self.kind.attributes(&self.call, object, &kept).await?;
        attributes.retain(|name, _| self.call.schema.attribute(name).is_some());
        let mut show = object.clone();
        if let Value::Object(show) = &mut show {
            let secret = |name: &str| {
                self.call
                    .schema
                    .attribute(name)
                    .is_some_and(|known| known.secret)
            };
            show.retain(|name, _| !secret(name) && !name.starts_with(NOTED));
        }
        attributes.insert("show".to_owned(), show);
        Ok(Made {
            physical_id: id(object)?.to_owned(),
            reference_id: object[REFERENCE].as_str().map(str::to_owned),
            attributes,
            private: kept.written(),
            ..Made::default()
        })
    }

    /// Makes it match: what is declared otherwise than before, and what has drifted.
    pub(crate) async fn update(
        &self,
        prior: Prior<'_>,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        let Some(physical_id) = self.known_id(prior).await? else {
            return Ok(Applied::Gone);
        };
        let kept = Kept::of(prior.private);
        let Some(object) = look(&self.call, self.kind, &physical_id).await? else {
            return Ok(Applied::Gone);
        };
        let own = kept.as_ref().map(|kept| kept.own.clone());
        let known = kept.filter(|kept| kept.whole).map(|kept| Kept {
            previous: prior.properties.cloned(),
            ..kept
        });
        let mut declared: Vec<String> = match &known {
            Some(kept) => kept
                .changed(self.call.schema, properties)
                .iter()
                .map(top)
                .collect(),
            None => Vec::new(),
        };
        self.drop_respelled(&object, prior.properties, properties, &mut declared)
            .await?;
        self.refuse_unchangeable(&declared)?;
        if let Some(kept) = known.as_ref().filter(|kept| kept.imported)
            && declared.is_empty()
        {
            // This update completes the import, so it changes nothing.
            let kept = Kept {
                imported: false,
                ..kept.clone()
            };
            return self.made_with(&object, kept).await.map(Applied::Done);
        }
        let replaced: Vec<String> = declared
            .iter()
            .filter(|name| !self.in_place(name))
            .cloned()
            .collect();
        if !replaced.is_empty() {
            return Ok(needs_replace(replaced));
        }
        let mut changed: BTreeSet<String> = declared.into_iter().collect();
        match &known {
            Some(kept) => changed.extend(
                self.drifted(&object, kept)
                    .into_iter()
                    .map(|difference| top(&difference.path)),
            ),
            // Nobody knows what it was made of: everything that can be changed is said again.
            None => changed.extend(
                properties
                    .iter()
                    .filter(|(name, value)| {
                        self.in_place(name)
                            && !self.is_hidden(&object, name)
                            && self.kind.seen(&object, name).as_ref() != Some(*value)
                    })
                    .map(|(name, _)| name.clone()),
            ),
        }
        changed.retain(|name| self.in_place(name));
        if known.is_none() && self.stage(&object) == Stage::Failed {
            // What never came to be, and never will, makes way.
            return Ok(needs_replace(vec!["status".to_owned()]));
        }
        if self.stage(&object) == Stage::Failed {
            let fault = self.kind.fault(&object);
            return Err(Failure::refused(format!(
                "{physical_id} is in ERROR: {fault} It was whole once and may hold data, so it is left alone: delete it in the cloud, and it is made again"
            )));
        }
        let mut object = self.ready(object).await?;
        if !changed.is_empty()
            && let Change::NeedsReplace(because) = self
                .kind
                .change(&self.call, &object, properties, &changed)
                .await?
        {
            return Ok(needs_replace(because));
        }
        if !changed.is_empty() {
            object = match look(&self.call, self.kind, &physical_id).await? {
                Some(object) => object,
                None => return Ok(Applied::Gone),
            };
        }
        let before = known.unwrap_or_else(|| Kept {
            own: own.unwrap_or_default(),
            ..self.half_made()
        });
        self.finish(object, properties, &changed, Some(&before))
            .await
            .map(Applied::Done)
    }

    fn in_place(&self, property: &str) -> bool {
        self.call
            .schema
            .property(property)
            .is_some_and(|property| property.update != OnChange::Replace)
            && !self.is_unchangeable(property)
    }

    /// A network that is called by its id now, and was called by its name, is the same network.
    async fn drop_respelled(
        &self,
        object: &Value,
        previous: Option<&Values>,
        properties: &Values,
        declared: &mut Vec<String>,
    ) -> Result<(), Failure> {
        let mut differ = Vec::with_capacity(declared.len());
        for name in std::mem::take(declared) {
            let field = self
                .row()
                .fields
                .iter()
                .find(|field| field.property == name);
            if let (Some(field), Some(value)) = (field, properties.get(&name))
                && let Takes::IdOf(named) = field.takes
                && let Some(there) = object.get(field.field)
                && ids(&self.call, named, value).await? == *there
            {
                continue;
            }
            let before = previous.and_then(|previous| previous.get(&name));
            if let (Some(before), Some(after)) = (before, properties.get(&name))
                && !self.in_place(&name)
                && self.is_same_reference(&name, before, after).await?
            {
                continue;
            }
            differ.push(name);
        }
        *declared = differ;
        Ok(())
    }

    /// Whether a change may ask for a successor, and the object does not show whether there is one.
    fn is_hidden(&self, object: &Value, property: &str) -> bool {
        let known = self.call.schema.property(property);
        known.is_some_and(|known| known.update == OnChange::Depends)
            && self.kind.seen(object, property).is_none()
    }

    /// The object's id, also if it was never told.
    async fn known_id(&self, prior: Prior<'_>) -> Result<Option<String>, Failure> {
        match prior.physical_id {
            Some(id) => Ok(Some(id.to_owned())),
            None => self.kind.find(&self.call, prior.properties).await,
        }
    }

    /// Deletes it, and waits until it is gone.
    pub(crate) async fn delete(&self, prior: Prior<'_>) -> Result<Applied, Failure> {
        let mut kept = Kept::of(prior.private);
        let found = self.known_id(prior).await?;
        if found.is_some() {
            let mut known = kept.unwrap_or_else(|| self.half_made());
            known.previous = prior.properties.cloned();
            kept = Some(self.with_own(known, prior.properties).await?);
        }
        if let Some(physical_id) = &found {
            self.kind
                .delete(&self.call, physical_id, kept.as_ref())
                .await?;
            if let Some(status) = &self.row().status {
                status.gone(&self.call, self.kind, physical_id).await?;
            }
        }
        self.kind.sweep(&self.call, kept.as_ref()).await?;
        Ok(match found {
            Some(_) => Applied::Deleted,
            None => Applied::Gone,
        })
    }

    fn stage(&self, object: &Value) -> Stage {
        self.row()
            .status
            .map_or(Stage::Ready, |status| status.of(object))
    }

    /// What is there, and how it differs from what it should be.
    pub(crate) async fn read(
        &self,
        prior: Prior<'_>,
        aim: Option<Aim<'_>>,
    ) -> Result<Observed, Failure> {
        let kept = Kept::of(prior.private);
        let Some(physical_id) = prior.physical_id else {
            return Ok(Observed::absent());
        };
        // Only an object that Anneal does not manage is updated without any persisted state.
        if let Some(aim) = aim.filter(|aim| aim.action == ActionKind::Update && kept.is_none())
            && let Some(properties) = aim.properties
        {
            let found = self.inspect(physical_id, properties).await?;
            return Ok(found.map_or_else(Observed::absent, |it| Observed::Present(Box::new(it))));
        }
        let Some(object) = look(&self.call, self.kind, physical_id).await? else {
            return Ok(Observed::absent());
        };
        let kept = kept.unwrap_or_else(|| self.half_made());
        let Some(aim) = aim else {
            let differences = self.drifted(&object, &kept);
            return Ok(Observed::present(
                self.made_with(&object, kept).await?,
                differences,
            ));
        };
        let made_whole = aim.properties.filter(|properties| {
            aim.action == ActionKind::Create
                && self.stage(&object) == Stage::Ready
                && self.kind.is_complete(&object, properties)
        });
        let made = match made_whole {
            Some(properties) => self.made(&object, properties, Some(&kept)).await?,
            // An update goes on from what is known of it.
            None => {
                let kept = self.with_own(kept, aim.properties).await?;
                self.made_with(&object, kept).await?
            }
        };
        let as_aimed = made_whole.is_some();
        Ok(Observed::Present(Box::new(Found {
            made,
            as_aimed,
            differences: Vec::new(),
        })))
    }

    fn drifted(&self, object: &Value, kept: &Kept) -> Vec<PropertyDifference> {
        // What has its default was declared by nobody: others may change it.
        let declared = kept.changed(self.call.schema, &Values::new());
        let is_declared = |name: &str| declared.iter().any(|path| path.top() == Some(name));
        let differs = |(name, was): (&String, &Value)| {
            let found = self.kind.watched(object, name, &kept.own);
            let found = found.unwrap_or_default();
            (is_declared(name) && !is_same(was, &found)).then(|| PropertyDifference {
                path: PropertyPath::property(name),
                desired: was.clone(),
                found,
            })
        };
        kept.seen.iter().filter_map(differs).collect()
    }
}

/// Whether something still is as it was. Others may add to a map.
fn is_same(was: &Value, is: &Value) -> bool {
    match (was, is) {
        (Value::Object(was), Value::Object(is)) => {
            was.iter().all(|(key, value)| is.get(key) == Some(value))
        }
        (was, is) => was == is,
    }
}

fn top(path: &PropertyPath) -> String {
    path.top().unwrap_or_default().to_owned()
}

fn needs_replace(because: Vec<String>) -> Applied {
    let because = because
        .iter()
        .map(|name| PropertyPath::property(name))
        .collect();
    Applied::NeedsReplace { because }
}
