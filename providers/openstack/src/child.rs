//! Resource types that are nested under a parent object, such as a policy's rules or a pool's
//! members. The physical ID is `PARENT:CHILD`.

use anneal_provider_core::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::ServiceRequest;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::with_parent_id;
use crate::object::Leftovers;
use crate::object::descriptor::{TypeDescriptor, resolve_ids, set_name_and_tag};
use crate::object::tag;
use crate::object::tag::TagLocation;
use crate::object::{Call, ResourceType};
use crate::ordering::{ImplicitDependency, comes_after};

/// Describes a nested resource type.
pub(crate) struct ChildType {
    pub(crate) descriptor: TypeDescriptor,
    /// How the template refers to the parent object, as `(property name, kind of parent)`. The kind
    /// is used to resolve a name to an ID, and is `None` if the property accepts only IDs.
    pub(crate) parent: (&'static str, Option<ReferenceKind>),
    pub(crate) after: &'static [ImplicitDependency],
    /// Whether the object must be deleted before its replacement is created.
    pub(crate) deletes_first: bool,
}

impl ChildType {
    async fn parent(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let (property, named) = self.parent;
        let reference = properties.get(property).cloned().unwrap_or_default();
        let id = match named {
            Some(named) => resolve_ids(call, named, &reference).await?,
            None => reference,
        };
        let id = id.as_str().filter(|id| !id.is_empty()).map(str::to_owned);
        id.ok_or_else(|| Failure::refused(format!("property `{property}` must not be empty")))
    }
}

/// Converts the import ID of a nested object to the physical ID `PARENT:CHILD`. Accepts that form,
/// or just `CHILD`, as Heat exports it. Returns `None` if `given` names a parent other than
/// `parent`.
pub(crate) fn child_import_id(parent: &str, given: &str) -> Option<String> {
    match given.split_once(':') {
        Some((named, _)) => (named == parent).then(|| given.to_owned()),
        None => Some(format!("{parent}:{given}")),
    }
}

#[async_trait]
impl ResourceType for &'static ChildType {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.descriptor
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        comes_after(schema, self.after);
        schema.may_share_name = self.deletes_first;
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let collection = self.descriptor.collection;
        let parent_id = self.parent(call, properties).await?;
        let mut body = self.fields(call, properties, None).await?;
        set_name_and_tag(call, &self.descriptor, properties, &mut body);
        let body = json!({ collection.key: body });
        let request = ServiceRequest::post(
            collection.service,
            collection.children_path(&parent_id),
            &body,
        );
        let child = call.send(request).await?[collection.key].take();
        Ok(with_parent_id(&parent_id, child))
    }

    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        let Some(properties) = properties else {
            return Ok(Vec::new());
        };
        let parent_id = self.parent(call, properties).await?;
        let collection = &self.descriptor.collection;
        let mut children = call.cloud.list_children(collection, &parent_id).await?;
        children.retain(|child| self.descriptor.tag.is_on(call.ctx, child));
        Ok(children)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let parent_id = self
            .parent(call, tag::require_properties(properties)?)
            .await?;
        let parts = call
            .cloud
            .list_children(&self.descriptor.collection, &parent_id)
            .await?;
        tag::find_owned(self, call, properties, &parts).await
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once(':').is_some_and(|(_, child)| child == given)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let parent = self.parent(call, properties).await?;
        Ok(child_import_id(&parent, given))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        if let TagLocation::UniqueFields(_) = self.descriptor.tag {
            return Ok(Leftovers::Identified(
                self.find(call, Some(properties)).await?,
            ));
        }
        let parent = self.parent(call, properties).await?;
        let parts = call
            .cloud
            .list_children(&self.descriptor.collection, &parent)
            .await?;
        Ok(Leftovers::Candidates(parts))
    }
}
