//! Finding an object among all of its type, where the cloud chooses ids and the provider can list.

use anneal_provider::{Failure, Values};

use super::{Resource, There};
use crate::program::listing;
use crate::said::complaint;
use crate::typed::configuration;
use crate::value::Value;
use crate::wire::ListResourceRequest;

/// A provider may read each object that it lists. Where there are more, a person looks.
const LISTED: u16 = 2_000;

impl Resource<'_> {
    /// The only object that is called as this configuration says. None: the provider can't list them all, or there is no such object,
    /// or several. That proves nothing, since a create may set tags last.
    pub(super) async fn listed(&self, config: &Value) -> Result<Option<There>, Failure> {
        let schema = self
            .session
            .program
            .schema(&listing(self.type_name))
            .await?;
        let (Some(schema), Some(name)) = (schema, name_of(config)) else {
            return Ok(None);
        };
        // Some types are listed only within something that has to be named.
        let Ok(no_filter) = configuration(&schema.block, &Values::new(), &[]) else {
            return Ok(None);
        };
        let no_filter = no_filter.to_wire(&schema.block.implied_type());
        let request = ListResourceRequest {
            type_name: self.type_name.to_owned(),
            config: Some(no_filter.map_err(|error| self.malformed(&error))?),
            include_resource_object: true,
            limit: LISTED.into(),
        };
        let all = self.session.client.list(&request).await;
        let mut all = all.map_err(|error| self.unanswered(&error))?;
        if all.len() >= LISTED.into() || all.iter().any(|it| complaint(&it.diagnostics).is_some()) {
            return Ok(None);
        }
        all.retain(|it| {
            let state = self.read_wire(it.resource_object.as_ref());
            state.is_ok_and(|state| name_of(&state) == Some(name))
        });
        match all.as_slice() {
            [only] => self.find("", only.identity.clone()).await,
            _ => Ok(None),
        }
    }
}

/// What people call an object. Other tags are shared by many.
fn name_of(object: &Value) -> Option<&Value> {
    let tagged = object.get("tags").and_then(|tags| tags.get("Name"));
    let mut names = [object.get("name"), tagged].into_iter().flatten();
    names.find(|name| !name.is_null())
}
