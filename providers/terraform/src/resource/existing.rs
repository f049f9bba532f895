//! Objects that are there already, found by what others knew of them, by their id, or by their identity.

use anneal_provider::{Failure, FailureClass};
use serde_json::Value as Json;

use super::{ABLE, Resource, There};
use crate::kept::Kept;
use crate::known::UNIQUE;
use crate::plan::differences;
use crate::said::{class, complained, complaint, is_authentication_error};
use crate::value::Value;
use crate::wire::{ImportResourceStateRequest, ResourceIdentityData};

impl Resource<'_> {
    /// An object that somebody else has managed, by what they knew of it.
    pub(crate) async fn take_over(&self, kept: &Kept) -> Result<There, Failure> {
        let there = self.same_object(self.there(kept).await?).await?;
        there.map_err(|why| self.refused(&why))
    }

    /// Whether what is found where this provider leads can't be a namesake: it has something unique, or is the same in everything.
    pub(crate) async fn surely_has(&self, kept: &Kept) -> Result<bool, Failure> {
        let there = self.there(kept).await?;
        let known = there.state.clone();
        let Ok(found) = self.same_object(there).await? else {
            return Ok(false);
        };
        let is_said = |name| matches!(known.get(name), Some(Value::String(it)) if !it.is_empty());
        let mut changes = differences(&self.schema.block, &known, &found.state).into_iter();
        // The first read after a create fills in much that was null.
        Ok(UNIQUE.into_iter().any(is_said) || changes.all(|(_, was, _)| was.is_null()))
    }

    /// Whether this configuration and `other` read the same values now. Unlike a comparison with the
    /// stored state, this is not affected by drift.
    pub(crate) async fn reads_same_object(
        &self,
        other: &Resource<'_>,
        kept: &Kept,
    ) -> Result<bool, Failure> {
        let known = self.there(kept).await?;
        let Some(found) = self.look(&known).await? else {
            return Ok(false);
        };
        let original = other.look(&known).await?;
        Ok(original.is_some_and(|it| it.state.is_same(&found.state)))
    }

    /// The very object that was kept, where this provider leads; or why that is not there.
    async fn same_object(&self, known: There) -> Result<Result<There, String>, Failure> {
        let before = known.state.to_json();
        let Some(there) = self.look(&known).await? else {
            return Ok(Err("it is not there any more".to_owned()));
        };
        let after = there.state.to_json();
        // Where a provider leads elsewhere, it may find a namesake.
        for name in UNIQUE {
            let of = |state: &Json| state.get(name).and_then(Json::as_str).map(str::to_owned);
            if let (Some(before), Some(after)) = (of(&before), of(&after))
                && before != after
                && !before.is_empty()
            {
                return Ok(Err(format!(
                    "it is another object: its {name} is {after}, and was {before}. Is the provider configured for the same account \
                     and region? If it is, `terraform apply -refresh-only` brings the state up to date"
                )));
            }
        }
        Ok(Ok(there))
    }

    /// What has this id outside.
    pub(crate) async fn import(&self, id: &str) -> Result<There, Failure> {
        let there = self.find(id, None).await?;
        there.ok_or_else(|| self.refused(&format!("nothing has the id {id}")))
    }

    /// What has this id outside, or this identity.
    pub(super) async fn find(
        &self,
        id: &str,
        identity: Option<ResourceIdentityData>,
    ) -> Result<Option<There>, Failure> {
        let request = ImportResourceStateRequest {
            type_name: self.type_name.to_owned(),
            id: id.to_owned(),
            client_capabilities: Some(ABLE),
            identity,
        };
        let answer = self.session.client.import(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            // Throttling and rejected credentials say nothing about whether the object exists.
            let is_throttled = class(&complaint) == FailureClass::Quota;
            return Err(match is_throttled || is_authentication_error(&complaint) {
                true => complained(self.provider(), &complaint),
                false => self.refused(&complaint),
            });
        }
        let mut found = answer.imported_resources.iter();
        let Some(stub) = found.find(|found| found.type_name == self.type_name) else {
            return Ok(None);
        };
        let known = There {
            state: self.read_wire(stub.state.as_ref())?,
            unconfirmed: None,
            guard: None,
            private: stub.private.clone(),
            is_half_made: false,
            key: String::new(),
        };
        self.look(&known).await
    }
}
