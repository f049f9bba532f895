//! What is a part of another object, and is reached through that one: a rule of a policy, a member of a pool. Known as `WHOLE:PART`.

use anneal_provider::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::part_of;
use crate::object::Leftovers;
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{Object, ids, named_and_marked};
use crate::object::{Call, ResourceType};
use crate::ordering::{After, comes_after};

/// One row.
pub(crate) struct Part {
    pub(crate) object: Object,
    /// The property that says what it is a part of, and what that is, if it has names.
    pub(crate) whole: (&'static str, Option<Named>),
    pub(crate) after: &'static [After],
    /// Its successor can't be made beside it.
    pub(crate) is_alone: bool,
}

impl Part {
    async fn whole(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let (property, named) = self.whole;
        let called = properties.get(property).cloned().unwrap_or_default();
        let id = match named {
            Some(named) => ids(call, named, &called).await?,
            None => called,
        };
        let id = id.as_str().filter(|id| !id.is_empty()).map(str::to_owned);
        id.ok_or_else(|| Failure::refused(format!("property `{property}` says nothing")))
    }
}

#[async_trait]
impl ResourceType for &'static Part {
    fn object(&self) -> &Object {
        &self.object
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        comes_after(schema, self.after);
        schema.may_share_name = self.is_alone;
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let collection = self.object.collection;
        let whole = self.whole(call, properties).await?;
        let mut body = self.fields(call, properties, None).await?;
        named_and_marked(call, &self.object, properties, &mut body);
        let body = json!({ collection.key: body });
        let ask = Ask::post(collection.service, collection.within(&whole), &body);
        let part = call.done(ask).await?[collection.key].take();
        Ok(part_of(&whole, part))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let whole = self.whole(call, mark::known(properties)?).await?;
        let parts = call.cloud.parts(&self.object.collection, &whole).await?;
        mark::own(self, call, properties, &parts).await
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once(':').is_some_and(|(_, part)| part == given)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // Heat exports the id of the part alone.
        let parent = self.whole(call, properties).await?;
        Ok(match given.split_once(':') {
            Some((named, _)) => (named == parent).then(|| given.to_owned()),
            None => Some(format!("{parent}:{given}")),
        })
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        if let Mark::Alike(_) = self.object.mark {
            return Ok(Leftovers::Identified(
                self.find(call, Some(properties)).await?,
            ));
        }
        let parent = self.whole(call, properties).await?;
        let parts = call.cloud.parts(&self.object.collection, &parent).await?;
        Ok(Leftovers::Among(parts))
    }
}
