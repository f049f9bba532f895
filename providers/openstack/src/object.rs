//! What a resource type is to this provider: a row in a table (`row.rs`), and methods for what a row can't say. `flow.rs` calls them.

pub(crate) mod access;
pub(crate) mod compare;
pub(crate) mod mark;
pub(crate) mod row;
pub(crate) mod status;

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_provider::{
    CallContext, Diagnostic, Failure, HandoverStep, PropertyPath, Recorded, TypeSchema, Values,
};
use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cloud::Cloud;
use crate::cloud::exchange::Ask;
use crate::cloud::listing::with_text_id;
use crate::object::compare::{Compared, by_fields};
use crate::object::mark::Mark;
use crate::object::row::{
    Object, Wanted, attributes, fields, id, named, named_and_marked, reset, seen,
};
use crate::object::status::look;

/// One call of the provider, with what all its steps need.
pub(crate) struct Call<'a> {
    pub(crate) cloud: Arc<Cloud>,
    pub(crate) ctx: &'a CallContext,
    pub(crate) schema: &'a TypeSchema,
}

impl Call<'_> {
    /// Asks the cloud and takes nothing but success for an answer.
    pub(crate) async fn done(&self, ask: Ask<'_>) -> Result<Value, Failure> {
        self.cloud.ask(self.ctx, ask).await?.done()
    }
}

/// What a change in place came to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It is as wanted, or on its way there.
    Made,
    /// These can only be had by a successor.
    NeedsReplace(Vec<String>),
}

/// What is kept of an object between calls.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Kept {
    /// Which cloud, region and project it is in.
    pub(crate) place: String,
    /// What the stack said of the cloud, without its secrets.
    #[serde(default)]
    pub(crate) asked: Recorded,
    /// The object has been all that it should be.
    #[serde(default)]
    pub(crate) whole: bool,
    pub(crate) made_of: Recorded,
    /// What was declared, as it was seen in the object just after it was made, by property.
    pub(crate) seen: Values,
    /// What the type keeps for itself.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(crate) own: Value,
    /// The object was imported, and the update that follows every import has not run yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) imported: bool,
    /// The properties of the last create or update, if the engine passed them with this call.
    #[serde(skip)]
    pub(crate) previous: Option<Values>,
}

impl Kept {
    /// Which properties are declared otherwise than when the object was made.
    pub(crate) fn changed(&self, schema: &TypeSchema, properties: &Values) -> Vec<PropertyPath> {
        self.made_of.changed(schema, properties)
    }

    /// As it is kept.
    pub(crate) fn written(&self) -> Bytes {
        serde_json::to_vec(self).expect("its keys are text").into()
    }

    /// Reads what was kept.
    pub(crate) fn of(private: &[u8]) -> Option<Self> {
        serde_json::from_slice(private).ok()
    }
}

/// A resource type that is one REST object, and more if it says so.
#[async_trait]
pub(crate) trait ResourceType: Send + Sync {
    /// Its row.
    fn object(&self) -> &Object;

    /// Says more of the schema than `types.json` does.
    fn complete_schema(&self, _schema: &mut TypeSchema) {}

    /// What is wrong with its properties beyond what the schema tells. Those at `unknown` paths are null.
    fn check(&self, _properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        Vec::new()
    }

    /// Properties as they go into the body of the call that makes or changes it: those that are wanted.
    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: Wanted<'_>,
    ) -> Result<Values, Failure> {
        fields(call, self.object(), properties, wanted).await
    }

    /// Makes it, and gives what the service answers. It must be found by its mark if the answer is lost.
    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let collection = self.object().collection;
        let mut body = self.fields(call, properties, None).await?;
        named_and_marked(call, self.object(), properties, &mut body);
        let body = json!({ collection.key: body });
        let ask = Ask::post(collection.service, collection.path, &body);
        let ask = Ask {
            version: collection.version,
            ..ask
        };
        let made = call.done(ask).await?[collection.key].take();
        Ok(with_text_id(made))
    }

    /// What is to be done beside the object itself, once it is there and after each change of these properties: all of it can
    /// be done again. `before` is what was kept of it before this change. Gives the object if that has changed by it.
    async fn complete(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        Ok(None)
    }

    /// Has it sleep, or wake, if it can and does not already.
    async fn sleep(&self, _call: &Call<'_>, _id: &str, _sleeps: bool) -> Result<(), Failure> {
        Ok(())
    }

    /// Changes these properties in place. By default one call with their fields.
    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        put(self, call, object, properties, changed).await?;
        Ok(Change::Made)
    }

    /// Begins its deletion.
    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let collection = self.object().collection;
        let ask = Ask::delete(collection.service, collection.of(id));
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }

    /// The object as it is now.
    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        call.cloud.look(&self.object().collection, id).await
    }

    /// The id of the object that carries this instance's mark.
    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        crate::object::mark::find(self, call, properties).await
    }

    /// What a property looks like in the object; none if it does not show there.
    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        seen(self.object(), object, property)
    }

    /// Its attributes.
    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        _kept: &Kept,
    ) -> Result<Values, Failure> {
        Ok(attributes(self.object(), object))
    }

    /// Which of the changed properties can only be had by a successor, by what the properties themselves say.
    fn replaces(&self, _properties: &Values, _changed: &BTreeSet<String>) -> Vec<String> {
        Vec::new()
    }

    /// Whether everything that [`complete`](Self::complete) does is there.
    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        true
    }

    /// What the type keeps for itself between calls, from the object as it is and from before.
    fn keeps(&self, object: &Value, _properties: &Values, before: Option<&Kept>) -> Value {
        let own = object.get(OWN).or_else(|| Some(&before?.own));
        own.cloned().unwrap_or_default()
    }

    /// What it keeps for itself once it is made of these properties, where its deletion needs that.
    async fn own(&self, _call: &Call<'_>, _properties: &Values) -> Result<Value, Failure> {
        Ok(Value::Null)
    }

    /// Deletes what was made beside the object, once that is gone, or never came to be.
    async fn sweep(&self, _call: &Call<'_>, _kept: Option<&Kept>) -> Result<(), Failure> {
        Ok(())
    }

    /// The value of a property that drift detection watches. `own` is [`Kept::own`].
    fn watched(&self, object: &Value, property: &str, _own: &Value) -> Option<Value> {
        self.seen(object, property)
    }

    /// Translates the id given to an import, which may be in Heat's format, into the physical id.
    /// `None`: the id names no object that the properties could describe.
    async fn import_id(
        &self,
        _call: &Call<'_>,
        given: &str,
        _properties: &Values,
    ) -> Result<Option<String>, Failure> {
        Ok(Some(given.to_owned()))
    }

    /// Whether [`import_id`](Self::import_id) accepts `given` for the object with this physical id.
    fn is_import_alias(&self, _given: &str, _id: &str) -> bool {
        false
    }

    /// Compares one property, declared or not, with an object that is about to be imported.
    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        by_fields(self, call, object, properties, name).await
    }

    /// Adds to an imported object the notes that [`keeps`](Self::keeps) needs. Changes nothing.
    async fn annotate_import(
        &self,
        _call: &Call<'_>,
        _object: &mut Value,
        _properties: &Values,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// Writes the ownership tag to an imported object.
    async fn write_mark(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        crate::object::mark::put_on(call, self.object(), object).await
    }

    /// Whether the type writes the ownership tag to a place that its row does not name.
    fn has_own_mark(&self) -> bool {
        false
    }

    /// Lists the objects that a lost cluster may have created for these properties.
    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let row = self.object();
        if let Mark::Alike(_) = row.mark {
            return Ok(Leftovers::Identified(
                self.find(call, Some(properties)).await?,
            ));
        }
        let query = match row.collection.path {
            // Private flavors and volume types are listed only on request.
            "flavors" | "types" => "is_public=None",
            _ => "",
        };
        Ok(Leftovers::Among(
            call.cloud.all(&row.collection, query).await?,
        ))
    }

    /// Moves exclusive attachments between an object and its replacement.
    async fn hand_over(
        &self,
        _call: &Call<'_>,
        _predecessor: &Predecessor<'_>,
        _step: HandoverStep<'_>,
    ) -> Result<(), Failure> {
        Ok(())
    }

    /// What went wrong with it, in the service's words.
    fn fault(&self, _object: &Value) -> String {
        String::new()
    }
}

/// A type that is its row and nothing else.
pub(crate) struct Plain(pub(crate) &'static Object);

impl ResourceType for Plain {
    fn object(&self) -> &Object {
        self.0
    }
}

/// Changes properties by one call with their fields.
pub(crate) async fn put<T: ResourceType + ?Sized>(
    kind: &T,
    call: &Call<'_>,
    object: &Value,
    properties: &Values,
    changed: &BTreeSet<String>,
) -> Result<(), Failure> {
    let row = kind.object();
    let mut body = reset(call.schema, row, properties, changed);
    body.extend(kind.fields(call, properties, Some(changed)).await?);
    if changed.contains("name") {
        named(call, properties, &mut body);
    }
    // The mark goes with what is written beside it. What is not declared there stays as it is: people write there too.
    let marked = row.mark.field();
    if marked.is_some_and(|field| body.contains_key(field)) {
        row.mark.put(call.ctx, &mut body);
    }
    if !body.is_empty() {
        let collection = row.collection;
        let body = json!({ collection.key: body });
        let path = collection.of(id(object)?);
        call.done(Ask::change(collection.service, path, &body))
            .await?;
    }
    Ok(())
}

/// What a type has made beside an object, and takes away again: it is kept as [`Kept::own`].
pub(crate) const OWN: &str = "anneal:own";

/// How a type's objects are found after their cluster is lost.
pub(crate) enum Leftovers {
    /// The properties identify the object. Holds its id, if it exists.
    Identified(Option<String>),
    /// The object is among these, if it exists.
    Among(Vec<Value>),
}

/// An object that is being replaced.
pub(crate) struct Predecessor<'a> {
    pub(crate) id: &'a str,
    pub(crate) kept: &'a Kept,
    /// The properties of its last create or update. Empty if they are unknown.
    pub(crate) properties: &'a Values,
    pub(crate) attributes: Option<&'a Values>,
}

impl Predecessor<'_> {
    /// Reads the object. `None` if it is gone, or if another stack has imported it since.
    pub(crate) async fn read(
        &self,
        call: &Call<'_>,
        kind: &dyn ResourceType,
    ) -> Result<Option<Value>, Failure> {
        let is_own = |object: &Value| {
            let owner = kind.object().mark.instance_on(object);
            owner.is_none_or(|owner| owner == call.ctx.instance_id)
        };
        Ok(look(call, kind, self.id).await?.filter(is_own))
    }
}
