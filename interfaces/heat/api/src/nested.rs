//! Presents nested templates and groups as Heat's nested stacks.
//!
//! The cluster flattens them into a single graph, in which resources have path names such as
//! `group/0/server`. Heat clients expect each level to be a stack with its own name and id.

use std::{collections::BTreeSet, ops::Deref};

use anneal_definition::{stack_name::nested_stack_name, stack_uuid::path_id};
use anneal_proto::v1;
use axum::http::StatusCode;

use crate::{
    call::Call,
    failure::ApiError,
    formatting::{HeatState, resource_reason, resource_state, stack_state},
    uid::UuidCodec,
};

/// A stack as seen by Heat clients: either a root stack or a nested stack.
#[derive(Clone, Debug)]
pub(crate) struct HeatStack {
    /// The stack as stored in the cluster. For a nested stack, this is a copy of the root stack
    /// with the name replaced.
    inner: v1::Stack,
    pub(crate) uid: String,
    /// Name of the root stack.
    pub(crate) root_name: String,
    /// Prefix of this stack's resource names, such as `group/`. Empty for a root stack.
    pub(crate) path: String,
    /// Id of the parent stack.
    pub(crate) parent: Option<String>,
    pub(crate) state: HeatState,
}

impl Deref for HeatStack {
    type Target = v1::Stack;

    fn deref(&self) -> &v1::Stack {
        &self.inner
    }
}

impl HeatStack {
    pub(crate) fn new(uids: UuidCodec, inner: v1::Stack) -> Self {
        Self {
            uid: uids.stack_id(inner.id),
            root_name: inner.name.clone(),
            path: String::new(),
            parent: None,
            state: stack_state(&inner),
            inner,
        }
    }

    pub(crate) fn is_nested(&self) -> bool {
        !self.path.is_empty()
    }

    /// Returns a resource's name relative to this stack, or `None` if the resource is not a direct
    /// child.
    pub(crate) fn relative_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        let local_name = name.strip_prefix(&self.path)?;
        (!local_name.contains('/')).then_some(local_name)
    }

    /// Builds Heat's `required_by` list for `name`, a direct child of this stack. `dependents`
    /// holds full resource paths. Each path is reduced to a direct child of this stack: in a root
    /// stack, `group/0/server` becomes `group`.
    pub(crate) fn required_by<'a>(
        &self,
        name: &str,
        dependents: impl Iterator<Item = &'a String>,
    ) -> BTreeSet<&'a str> {
        dependents
            .filter_map(|dependent| dependent.strip_prefix(&self.path)?.split('/').next())
            // Skip the resource itself, and the compiler's internal helper resources, whose paths
            // have an empty segment.
            .filter(|child| !child.is_empty() && *child != name)
            .collect()
    }

    /// Returns the nested stack that `resource` expands to.
    pub(crate) fn child(&self, uids: UuidCodec, resource: &v1::Resource) -> Self {
        let path = format!("{}/", resource.name);
        let local_name = self.relative_name(&resource.name).unwrap_or(&resource.name);
        // Include the generation in the hash, so that the nested stack of a resource group gets a
        // new id whenever the group is replaced.
        let nested_id = match resource.generation {
            0 => path_id(&path),
            generation => path_id(&format!("{path}/{generation}")),
        };
        let mut inner = self.inner.clone();
        inner.name = nested_stack_name(&self.name, local_name, &path);
        inner.outputs.clear();
        inner.parameters.clear();
        inner.description.clear();
        inner.cloudformation = false;
        inner.reason = resource_reason(&path, resource);
        inner.reason_details = if resource.failure.is_empty() {
            resource.reason_details.clone()
        } else {
            Vec::new()
        };
        Self {
            uid: uids.encode(inner.id, nested_id),
            root_name: self.root_name.clone(),
            inner,
            parent: Some(self.uid.clone()),
            state: resource_state(resource),
            path,
        }
    }

    /// Like `child`, but needs only the resource's name. The resource's other fields, such as its
    /// status, get default values.
    pub(crate) fn child_named(&self, uids: UuidCodec, name: &str) -> Self {
        let resource = v1::Resource {
            name: format!("{}{name}", self.path),
            ..Default::default()
        };
        self.child(uids, &resource)
    }

    /// Returns a placeholder for the nested stack at `path`, which was deleted at `at_ms`.
    pub(crate) fn deleted_descendant(&self, uids: UuidCodec, path: &str, at_ms: u64) -> Self {
        let mut stack = self.containing_stack(uids, &format!("{path}."));
        stack.state = HeatState::new("delete", "complete");
        stack.inner.deleted_ms = at_ms;
        stack
    }

    /// Returns the stack that directly contains `resource`, which is this stack or a descendant.
    pub(crate) fn containing_stack(&self, uids: UuidCodec, resource: &str) -> Self {
        let local_name = resource.strip_prefix(&self.path).unwrap_or_default();
        let Some((next, _)) = local_name.split_once('/') else {
            return self.clone();
        };
        self.child_named(uids, next)
            .containing_stack(uids, resource)
    }
}

impl Call {
    /// Loads a nested stack's own description, parameters and outputs. Returns a root or deleted
    /// stack unchanged.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack no longer exists or the caller may not read it.
    pub(crate) async fn load_details(&self, mut stack: HeatStack) -> Result<HeatStack, ApiError> {
        if !stack.is_nested() || stack.deleted_ms > 0 {
            return Ok(stack);
        }
        let request = v1::StackRef {
            path: stack.path.clone(),
            ..stack.reference()
        };
        let found = self.member.stacks().show(request).await;
        let found = found
            .map_err(ApiError::for_stack(&stack.name))?
            .into_inner();
        stack.inner.description = found.description;
        stack.inner.parameters = found.parameters;
        stack.inner.outputs = found.outputs;
        stack.inner.members = found.members;
        Ok(stack)
    }

    /// Lists the resources that are direct children of `stack`.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack no longer exists or the caller may not read it.
    pub(crate) async fn list_children(
        &self,
        stack: &HeatStack,
        brief: bool,
    ) -> Result<Vec<v1::Resource>, ApiError> {
        self.list_children_at(stack, &stack.path, brief).await
    }

    /// Lists the resources directly below `path`, which is relative to the root stack.
    pub(crate) async fn list_children_at(
        &self,
        stack: &HeatStack,
        path: &str,
        brief: bool,
    ) -> Result<Vec<v1::Resource>, ApiError> {
        let request = v1::ListResourcesRequest {
            stack: Some(stack.reference()),
            path: Some(path.to_owned()),
            brief,
            no_attributes: true,
            ..Default::default()
        };
        self.list_resources(stack, request).await
    }

    /// Lists the resources directly below `path` in brief form. Returns `None` if the stack has
    /// been deleted.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller may not read the stack.
    pub(crate) async fn try_list_children(
        &self,
        stack: &HeatStack,
        path: &str,
    ) -> Result<Option<Vec<v1::Resource>>, ApiError> {
        if stack.deleted_ms > 0 {
            return Ok(None);
        }
        match self.list_children_at(stack, path, true).await {
            Err(failure) if failure.status == StatusCode::NOT_FOUND => Ok(None),
            resources => resources.map(Some),
        }
    }

    /// Fetches all pages of a resource listing.
    pub(crate) async fn list_resources(
        &self,
        stack: &HeatStack,
        mut request: v1::ListResourcesRequest,
    ) -> Result<Vec<v1::Resource>, ApiError> {
        let mut resources = Vec::new();
        loop {
            let page = self.member.resources().list(request.clone()).await;
            let page = page.map_err(ApiError::for_stack(&stack.name))?.into_inner();
            resources.extend(page.resources);
            if page.next_page_token.is_empty() {
                return Ok(resources);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Finds the nested stack under `root` with the id `nested_id`.
    ///
    /// Replacing a resource group gives its nested stack a new id. Events and exports keep linking
    /// to the first id, so that id is accepted too.
    pub(crate) async fn find_nested_by_id(
        &self,
        root: HeatStack,
        nested_id: u64,
    ) -> Result<Option<HeatStack>, ApiError> {
        let uid = self.uids.encode(root.id, nested_id);
        let has_id = |stack: &HeatStack| stack.uid == uid || path_id(&stack.path) == nested_id;
        self.find_nested(root, |stack, _| has_id(stack)).await
    }

    /// Finds a nested stack by its name, which has the form `ROOT-RESOURCE-SUFFIX`. The root
    /// stack's name may itself contain dashes, so the text before each dash is tried as that name.
    ///
    /// Nested stacks created by early releases are matched by their resource's physical id, which
    /// also starts with the root stack's name.
    pub(crate) async fn find_nested_by_name(
        &self,
        name: &str,
    ) -> Result<Option<HeatStack>, ApiError> {
        for (end, _) in name.match_indices('-') {
            let root = v1::StackRef {
                namespace: self.project.clone(),
                name: name[..end].to_owned(),
                ..Default::default()
            };
            let Ok(root) = self.member.stacks().show(root).await else {
                continue;
            };
            let root = HeatStack::new(self.uids, root.into_inner());
            let predicate = |stack: &HeatStack, id: &str| stack.name == name || id == name;
            let found = self.find_nested(root, predicate).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn find_nested(
        &self,
        root: HeatStack,
        predicate: impl Fn(&HeatStack, &str) -> bool,
    ) -> Result<Option<HeatStack>, ApiError> {
        let mut pending = vec![root];
        while let Some(stack) = pending.pop() {
            for resource in self.list_children(&stack, true).await? {
                if !resource.nests {
                    continue;
                }
                let child = stack.child(self.uids, &resource);
                if predicate(&child, &resource.physical_id) {
                    return Ok(Some(child));
                }
                pending.push(child);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use anneal_definition::stack_name::NestedStackRef;

    use super::*;

    #[test]
    fn nested_stack_has_a_stable_name_and_id() {
        let uids = UuidCodec::for_cluster("");
        let inner = v1::Stack {
            name: "shop".to_owned(),
            id: 7,
            ..Default::default()
        };
        let shop = HeatStack::new(uids, inner);
        let resource = |name: &str| v1::Resource {
            name: name.to_owned(),
            phase: "settled".to_owned(),
            ..Default::default()
        };
        let group = shop.child(uids, &resource("group"));
        let member = group.child(uids, &resource("group/0"));
        assert!(group.name.starts_with("shop-group-"), "{}", group.name);
        assert_eq!(group.name.len(), "shop-group-".len() + 12);
        assert!(member.name.starts_with(&format!("{}-0-", group.name)));
        assert_eq!(member.parent.as_ref(), Some(&group.uid));
        assert_eq!(member.relative_name("group/0/server"), Some("server"));
        assert_eq!(group.relative_name("group/0/server"), None);
        assert_eq!(uids.decode(&member.uid), Some((7, path_id("group/0/"))));
        assert_ne!(group.uid, member.uid);
        assert!(path_id("group/0/") < 1 << 48);
        let reference = NestedStackRef {
            cluster_id: "",
            project: "default",
            stack: ("shop", 7),
            resource: "group/0",
        };
        assert_eq!(reference.name(), member.name);
        let arn = format!("default:stacks/{}/{}", member.name, member.uid);
        assert!(reference.arn().ends_with(&arn), "{}", reference.arn());
    }
}
