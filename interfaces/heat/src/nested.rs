//! Nested stacks. To the cluster a template or group within a stack is a part of its one graph, whose resources have path names
//! (`group/0/server`). Heat's clients know each such part as a stack with a name and an id.

use std::ops::Deref;

use anneal_proto::v1;
use axum::http::StatusCode;

use crate::{
    call::Call,
    failure::Failure,
    uid::Uids,
    words::{State, of_resource, of_stack, resource_reason},
};

/// Letters of what makes the name of a nested stack its own, and how many it has.
const LETTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const ENDING: usize = 12;
/// Letters of a name at most.
const LONGEST: usize = 255;

/// A stack as Heat counts them.
#[derive(Clone, Debug)]
pub(crate) struct Stack {
    /// The cluster's own. Of a nested one, what holds for the whole; only the name is its own.
    inner: v1::Stack,
    pub(crate) uid: String,
    /// The name of the cluster's own stack.
    pub(crate) whole_name: String,
    /// What the names of its resources begin with in the cluster: nothing, or `group/`.
    pub(crate) path: String,
    /// The id of the stack around it.
    pub(crate) parent: Option<String>,
    pub(crate) state: State,
}

impl Deref for Stack {
    type Target = v1::Stack;

    fn deref(&self) -> &v1::Stack {
        &self.inner
    }
}

impl Stack {
    pub(crate) fn new(uids: Uids, inner: v1::Stack) -> Self {
        Self {
            uid: uids.stack(inner.id),
            whole_name: inner.name.clone(),
            path: String::new(),
            parent: None,
            state: of_stack(&inner),
            inner,
        }
    }

    pub(crate) fn is_nested(&self) -> bool {
        !self.path.is_empty()
    }

    /// What one of its resources is called here; `None`: it is not directly in it.
    pub(crate) fn own_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        let own = name.strip_prefix(&self.path)?;
        (!own.contains('/')).then_some(own)
    }

    /// The stack that one of its resources stands for.
    pub(crate) fn below(&self, uids: Uids, resource: &v1::Resource) -> Self {
        let path = format!("{}/", resource.name);
        let own = self.own_name(&resource.name).unwrap_or(&resource.name);
        let mark = mark(&path);
        let mut inner = self.inner.clone();
        inner.name = name_below(&self.name, own, &path);
        inner.outputs.clear();
        inner.parameters.clear();
        inner.description.clear();
        inner.cloudformation = false;
        inner.reason = resource_reason(&path, resource);
        inner.reason_details = match resource.failure.is_empty() {
            true => resource.reason_details.clone(),
            false => Vec::new(),
        };
        Self {
            uid: uids.write(inner.id, mark),
            whole_name: self.whole_name.clone(),
            inner,
            parent: Some(self.uid.clone()),
            state: of_resource(resource),
            path,
        }
    }

    /// The stack that a resource of this name stands for.
    pub(crate) fn inside(&self, uids: Uids, name: &str) -> Self {
        let resource = v1::Resource {
            name: format!("{}{name}", self.path),
            ..Default::default()
        };
        self.below(uids, &resource)
    }

    /// The nested stack that was at a path, and is gone since then.
    pub(crate) fn gone(&self, uids: Uids, path: &str, at_ms: u64) -> Self {
        let mut stack = self.around(uids, &format!("{path}."));
        stack.state = State::new("delete", "complete");
        stack.inner.deleted_ms = at_ms;
        stack
    }

    /// The nested stack that a resource further in is directly in.
    pub(crate) fn around(&self, uids: Uids, resource: &str) -> Self {
        let own = resource.strip_prefix(&self.path).unwrap_or_default();
        let Some((next, _)) = own.split_once('/') else {
            return self.clone();
        };
        self.inside(uids, next).around(uids, resource)
    }
}

/// What stands for others in a stack of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Nested<'a> {
    /// The cluster's own id.
    pub cluster_id: &'a str,
    /// The namespace.
    pub project: &'a str,
    /// The name and the id of the whole stack.
    pub stack: (&'a str, u64),
    /// The name of the resource there: its path.
    pub resource: &'a str,
}

impl Nested<'_> {
    /// The name of the nested stack.
    pub fn name(&self) -> String {
        let ends = self.resource.match_indices('/').map(|(end, _)| end);
        let ends = ends.chain([self.resource.len()]);
        let mut begin = 0;
        ends.fold(self.stack.0.to_owned(), |around, end| {
            let own = &self.resource[begin..end];
            begin = end + 1;
            name_below(&around, own, &format!("{}/", &self.resource[..end]))
        })
    }

    /// Its name and id in the long form that tells whose they are.
    pub fn arn(&self) -> String {
        let uids = Uids::of(self.cluster_id);
        let id = uids.write(self.stack.1, mark(&format!("{}/", self.resource)));
        let (project, name) = (self.project, self.name());
        format!("arn:openstack:heat::{project}:stacks/{name}/{id}")
    }
}

/// The name of the stack at a path. `around`: that of the stack around it. As in Heat, a long one keeps
/// two letters of its beginning, and its end.
fn name_below(around: &str, own: &str, path: &str) -> String {
    let name = format!("{around}-{own}-{}", ending(path));
    let Some(too_many) = name.chars().count().checked_sub(LONGEST + 1) else {
        return name;
    };
    let begin: String = name.chars().take(2).collect();
    // The dash takes a place too.
    let end: String = name.chars().skip(too_many + 4).collect();
    format!("{begin}-{end}")
}

/// A number that stands for a path, or a resource, in an id (FNV-1a, cut to the 47 bits that there is room for). Never 0, which is the
/// whole stack.
pub(crate) fn mark(path: &str) -> u64 {
    (digest(path) >> 17) | 1 << 47
}

pub(crate) fn digest(path: &str) -> u64 {
    let step = |digest: u64, byte| (digest ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    path.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

fn ending(path: &str) -> String {
    let digest = digest(path);
    let letter =
        |place: usize| char::from(LETTERS[(digest >> (5 * place)) as usize % LETTERS.len()]);
    (0..ENDING).map(letter).collect()
}

impl Call {
    /// The same stack, with the description, parameters and outputs of its own template if it is nested.
    ///
    /// # Errors
    /// As below.
    pub(crate) async fn with_inside(&self, mut stack: Stack) -> Result<Stack, Failure> {
        if !stack.is_nested() || stack.deleted_ms > 0 {
            return Ok(stack);
        }
        let asked = v1::StackRef {
            path: stack.path.clone(),
            ..stack.reference()
        };
        let found = self.member.stacks().show(asked).await;
        let found = found.map_err(Failure::of_stack(&stack.name))?.into_inner();
        stack.inner.description = found.description;
        stack.inner.parameters = found.parameters;
        stack.inner.outputs = found.outputs;
        stack.inner.members = found.members;
        Ok(stack)
    }

    /// The resources directly in a stack.
    ///
    /// # Errors
    /// They may not be seen, or the stack is gone by now.
    pub(crate) async fn level(
        &self,
        stack: &Stack,
        brief: bool,
    ) -> Result<Vec<v1::Resource>, Failure> {
        self.level_at(stack, &stack.path, brief).await
    }

    /// The resources directly below a path of the whole stack.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn level_at(
        &self,
        stack: &Stack,
        path: &str,
        brief: bool,
    ) -> Result<Vec<v1::Resource>, Failure> {
        let request = v1::ListResourcesRequest {
            stack: Some(stack.reference()),
            path: Some(path.to_owned()),
            brief,
            no_attributes: true,
            ..Default::default()
        };
        self.resources(stack, request).await
    }

    /// The same in brief; `None`: the stack has gone since it was found.
    ///
    /// # Errors
    /// They may not be seen.
    pub(crate) async fn level_if_there(
        &self,
        stack: &Stack,
        path: &str,
    ) -> Result<Option<Vec<v1::Resource>>, Failure> {
        if stack.deleted_ms > 0 {
            return Ok(None);
        }
        match self.level_at(stack, path, true).await {
            Err(failure) if failure.status == StatusCode::NOT_FOUND => Ok(None),
            resources => resources.map(Some),
        }
    }

    /// All resources of a stack that a request asks for.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn resources(
        &self,
        stack: &Stack,
        mut request: v1::ListResourcesRequest,
    ) -> Result<Vec<v1::Resource>, Failure> {
        let mut resources = Vec::new();
        loop {
            let page = self.member.resources().list(request.clone()).await;
            let page = page.map_err(Failure::of_stack(&stack.name))?.into_inner();
            resources.extend(page.resources);
            if page.next_page_token.is_empty() {
                return Ok(resources);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// The stack with this mark within another one.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn nested(
        &self,
        around: Stack,
        marked: u64,
    ) -> Result<Option<Stack>, Failure> {
        self.nested_that(around, |stack, _| mark(&stack.path) == marked)
            .await
    }

    /// The nested stack of this name, which begins with those of the stacks around it. What was made by the first releases is known by the
    /// id of what stands for it, which begins so too.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn nested_named(&self, name: &str) -> Result<Option<Stack>, Failure> {
        for (end, _) in name.match_indices('-') {
            let whole = v1::StackRef {
                namespace: self.project.clone(),
                name: name[..end].to_owned(),
                ..Default::default()
            };
            let Ok(whole) = self.member.stacks().show(whole).await else {
                continue;
            };
            let whole = Stack::new(self.uids, whole.into_inner());
            let is_wanted = |stack: &Stack, id: &str| stack.name == name || id == name;
            let found = self.nested_that(whole, is_wanted).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn nested_that(
        &self,
        around: Stack,
        is_wanted: impl Fn(&Stack, &str) -> bool,
    ) -> Result<Option<Stack>, Failure> {
        let mut open = vec![around];
        while let Some(stack) = open.pop() {
            for resource in self.level(&stack, true).await? {
                if !resource.nests {
                    continue;
                }
                let below = stack.below(self.uids, &resource);
                if is_wanted(&below, &resource.physical_id) {
                    return Ok(Some(below));
                }
                open.push(below);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_stack_has_a_name_and_an_id_of_its_own_which_stay() {
        let uids = Uids::of("");
        let inner = v1::Stack {
            name: "shop".to_owned(),
            id: 7,
            ..Default::default()
        };
        let shop = Stack::new(uids, inner);
        let resource = |name: &str| v1::Resource {
            name: name.to_owned(),
            phase: "settled".to_owned(),
            ..Default::default()
        };
        let group = shop.below(uids, &resource("group"));
        let member = group.below(uids, &resource("group/0"));
        assert!(group.name.starts_with("shop-group-"), "{}", group.name);
        assert_eq!(group.name.len(), "shop-group-".len() + ENDING);
        assert!(member.name.starts_with(&format!("{}-0-", group.name)));
        assert_eq!(member.parent.as_ref(), Some(&group.uid));
        assert_eq!(member.own_name("group/0/server"), Some("server"));
        assert_eq!(group.own_name("group/0/server"), None);
        assert_eq!(uids.read(&member.uid), Some((7, mark("group/0/"))));
        assert_ne!(group.uid, member.uid);
        assert!(mark("group/0/") < 1 << 48);
        let known = Nested {
            cluster_id: "",
            project: "default",
            stack: ("shop", 7),
            resource: "group/0",
        };
        assert_eq!(known.name(), member.name);
        let arn = format!("default:stacks/{}/{}", member.name, member.uid);
        assert!(known.arn().ends_with(&arn), "{}", known.arn());
    }

    #[test]
    fn a_long_name_is_cut_in_front() {
        let around = format!("ab{}", "c".repeat(238));
        let fits = name_below(&around, "x", "x/");
        assert_eq!(fits, format!("{around}-x-{}", ending("x/")));
        assert_eq!(fits.len(), 255);
        let cut = name_below(&around, "xyz", "xyz/");
        let end = format!("c-xyz-{}", ending("xyz/"));
        assert!(cut.starts_with("ab-c") && cut.ends_with(&end), "{cut}");
        assert_eq!(cut.len(), 255);
    }
}
