//! Reads the objects of Terraform's providers that a change touches. Such a provider plans from the state that it is given, and an engine
//! reads before it acts: a plan from the stored state would miss drift that nobody has seen yet, and with it a replacement.

use std::{cell::RefCell, collections::HashMap};

use anneal_definition::Lookup as _;
use anneal_provider::{Made, Observed, Prior, ReadRequest, Values, is_hosted};
use anneal_resource::secrets::carries;
use anneal_statemachine::{
    command::Definition,
    id::{InstanceId, Text},
    row::InstanceRow,
};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::Value as Json;
use tokio::runtime::Handle;

use super::{looking::AT_A_TIME, walk::Walk};
use crate::submit::Refused;

/// An object as it is now, or why it can't be read. `None`: it has vanished. Of one that is not read, only the provider's own bytes
/// are known.
type Read = Result<Option<Made>, String>;

/// Each object is read once, however often its resource is weighed.
pub(super) type Refreshed = RefCell<HashMap<InstanceId, Read>>;

/// An attribute that somebody has changed outside: its declared values would not tell what a change does to it.
pub(super) struct Drifted {
    pub(super) name: String,
    pub(super) found: Json,
    pub(super) planned: Json,
}

impl Walk<'_> {
    /// Reads ahead, many at a time, the objects of those resources whose definitions change. Blocks.
    pub(super) fn refresh_all(&self, names: &[Text]) {
        let Some(refreshed) = &self.refreshed else {
            return;
        };
        let reads = names.iter().filter_map(|name| {
            let definition = self.declared(name).filter(|it| is_read(it))?;
            let (id, row, type_name) = self.there(name).current?;
            let changes = row.definition != definition.digest && type_name == definition.type_name;
            // Whoever weighs it is told why rows can't be read.
            let private = self.private(id).ok().filter(|_| changes)?;
            Some(async move { (id, self.read(name, definition, &row, private).await) })
        });
        let reads = stream::iter(reads).buffer_unordered(AT_A_TIME);
        let read = Handle::current().block_on(reads.collect());
        refreshed.replace(read);
    }

    /// The object that the provider of an instance is to plan from. Blocks.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(super) fn refresh(
        &self,
        name: &Text,
        definition: &Definition,
        (id, row): (InstanceId, &InstanceRow),
    ) -> Result<Read, Refused> {
        let Some(refreshed) = self.refreshed.as_ref().filter(|_| is_read(definition)) else {
            return Ok(unread(self.private(id)?));
        };
        if let Some(read) = refreshed.borrow().get(&id) {
            return Ok(read.clone());
        }
        let private = self.private(id)?;
        let read = Handle::current().block_on(self.read(name, definition, row, private));
        refreshed.borrow_mut().insert(id, read.clone());
        Ok(read)
    }

    /// The attributes that were found otherwise than they were last reported, as far as their planned values are known and neither
    /// has a secret of the provider's configuration: of that in the body that the object was made from, or of that in the definition.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(super) fn drifted(
        &self,
        resource: &str,
        (made_from, definition): (&[u8], &Definition),
        found: &Values,
        planned: &Values,
    ) -> Result<Vec<Drifted>, Refused> {
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let Some(before) = self.configured_before(&definition.type_name, made_from)? else {
            return Ok(Vec::new());
        };
        let secrets = [before.secrets, self.configured(definition).secrets].concat();
        let values = self.values();
        let drifted = found.iter().filter_map(|(name, found)| {
            let planned = planned.get(name).filter(|it| *it != found)?;
            let reported = values.attribute(resource, name)?;
            let is_secret =
                reported.sensitive || [found, planned].iter().any(|it| carries(it, &secrets));
            (reported.value != *found && !is_secret).then(|| Drifted {
                name: name.clone(),
                found: found.clone(),
                planned: planned.clone(),
            })
        });
        Ok(drifted.collect())
    }

    async fn read(
        &self,
        name: &Text,
        definition: &Definition,
        row: &InstanceRow,
        private: Bytes,
    ) -> Read {
        // Nothing is known of it by which it could be found, and the plan says so.
        if private.is_empty() {
            return unread(private);
        }
        let request = ReadRequest {
            type_name: &definition.type_name,
            prior: Prior {
                properties: None,
                attributes: None,
                physical_id: row.physical_id.as_deref(),
                private: &private,
            },
            aim: None,
        };
        let read = self.ask(name, definition, async |it, ctx| {
            it.read(ctx, request).await
        });
        Ok(match read.await? {
            Observed::Present(found) => Some(found.made),
            Observed::Absent { .. } => None,
        })
    }
}

fn unread(private: Bytes) -> Read {
    Ok(Some(Made {
        private,
        ..Made::default()
    }))
}

/// A data source has no object, and that of somebody else is never changed.
fn is_read(definition: &Definition) -> bool {
    let traits = definition.traits;
    is_hosted(&definition.type_name) && !traits.derived_id && !traits.is_reference()
}
