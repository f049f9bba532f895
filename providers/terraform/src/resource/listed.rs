//! Finds an object by listing all objects of its type. Used when the cloud assigns the ids and the
//! provider supports listing.

use anneal_provider_core::{Failure, Values};

use super::{ExistingObject, Resource};
use crate::diagnostics::error_summary;
use crate::schema_cache::SchemaKind;
use crate::typed::configuration;
use crate::value::{Value, ValueExt as _};
use crate::wire::ListResourceRequest;

/// Maximum number of objects to list when searching for the result of an interrupted create. The
/// limit exists because a provider may read every listed object. Beyond the limit, the operator
/// must state whether the object exists.
const LIST_LIMIT: u16 = 2_000;

impl Resource<'_> {
    /// Returns the single listed object that has the name in `config`.
    ///
    /// Returns `None` if the listing is unsupported or incomplete, or if zero or several objects
    /// match. `None` does not prove absence: the name may be a tag, which an interrupted create may
    /// not have set yet.
    pub(super) async fn find_by_listing(
        &self,
        config: &Value,
    ) -> Result<Option<ExistingObject>, Failure> {
        let schema = self
            .session
            .program
            .schema_of(SchemaKind::List, self.type_name)?;
        let (Some(schema), Some(name)) = (schema, name_of(config)) else {
            return Ok(None);
        };
        // Request all objects of the type, using an empty filter. Some types require a filter
        // argument, such as a parent object. Those types cannot be searched by listing.
        let Ok(no_filter) = configuration(&schema.block, &Values::new(), &[]) else {
            return Ok(None);
        };
        let no_filter = no_filter.to_wire(&schema.block.implied_type());
        let request = ListResourceRequest {
            type_name: self.type_name.to_owned(),
            config: Some(no_filter.map_err(|error| self.malformed(&error))?),
            include_resource_object: true,
            limit: LIST_LIMIT.into(),
        };
        let all = self.session.client.list(&request).await;
        let mut all = all.map_err(|error| self.call_failure(&error))?;
        if all.len() >= LIST_LIMIT.into()
            || all
                .iter()
                .any(|it| error_summary(&it.diagnostics).is_some())
        {
            return Ok(None);
        }
        all.retain(|it| {
            let state = self.read_wire(it.resource_object.as_ref());
            state.is_ok_and(|state| name_of(&state).is_some_and(|it| it.is_same(name)))
        });
        match all.as_slice() {
            [only] => self.find("", only.identity.clone()).await,
            _ => Ok(None),
        }
    }
}

/// Returns an object's `name` attribute or `Name` tag. Other tags are often shared by many objects.
fn name_of(object: &Value) -> Option<&Value> {
    let tagged = object.get("tags").and_then(|tags| tags.get("Name"));
    let mut names = [object.get("name"), tagged].into_iter().flatten();
    names.find(|name| !name.is_null())
}
