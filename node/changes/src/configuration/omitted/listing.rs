//! Groups the resources of a stack into parts, in a single pass over the rows in memory.

use std::collections::HashMap;

use crate::submission::{CurrentStack, PAGE, SubmitError, read_fragment};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, ResourceId, Text},
    view::{Phase, ResourceView},
};
use anneal_store::replica::Replica;
use bytes::Bytes;

use crate::configuration::{
    ModuleRecords,
    stored::{check_revision, required},
};

/// Name suffix of a generated resource that waits for all instances of a block.
const BARRIER: &str = ":barrier";

#[derive(Default)]
pub(super) struct Listing {
    pub(super) parts: Vec<StoredPart>,
    /// The position of each of `parts`.
    pub(super) by_prefix: HashMap<Text, usize>,
    pub(super) kinds: Vec<ResourceKind>,
    /// The resources that no plan can skip.
    pub(super) others: Vec<(Text, ResourceId)>,
}

/// The resources that a plan loads or skips together: a single block, or those blocks of a module
/// instance that [`ModuleRecords::blocks`] lists. Includes the checks of their conditions.
pub struct StoredPart {
    /// The prefix that the names of all `resources` share, such as `a.b` or `module.a[0]/`.
    pub prefix: Text,
    /// Sorted by name.
    pub resources: Vec<StoredResource>,
    pub(super) barriers: Vec<Text>,
    /// Whether [`is_unchanged`] holds for every resource.
    pub(super) is_unchanged: bool,
}

impl StoredPart {
    pub fn is_module(&self) -> bool {
        self.prefix.ends_with('/')
    }
}

pub struct StoredResource {
    pub name: Text,
    pub kind: usize,
    pub(super) id: ResourceId,
    pub(super) instance: InstanceId,
}

/// What many skipped resources have in common.
pub struct ResourceKind {
    /// The entry in [`ModuleRecords::blocks`].
    pub block: String,
    /// See [`StoredInstance::fragment`](crate::configuration::StoredInstance::fragment).
    pub fragment: String,
    /// The body of one such resource. All of them name the same provider.
    pub body: Bytes,
}

struct Scan<'a> {
    records: &'a ModuleRecords,
    listing: Listing,
    /// The position and a definition of each kind, by its block and its fragment.
    kinds: HashMap<(usize, Digest), (usize, Digest)>,
    /// Consecutive resources usually belong to the same block of the same module instance.
    last: Option<Position>,
}

struct Position {
    /// The name of a resource up to its key, such as `module.a[0]/b.c`.
    stem: String,
    part: usize,
    block: usize,
    kind: Option<(Digest, usize)>,
}

impl Listing {
    pub(super) fn read(
        replica: &Replica,
        current: &CurrentStack,
        records: &ModuleRecords,
    ) -> Result<Self, SubmitError> {
        let mut scan = Scan {
            records,
            listing: Self::default(),
            kinds: HashMap::new(),
            last: None,
        };
        let mut after = None;
        loop {
            after = replica.read(|state| {
                check_revision(state, current)?;
                let ids = state.resources_after(current.id, after.as_ref()).take(PAGE);
                let mut last = None;
                for resource in ids.filter_map(|id| state.resource(id)) {
                    scan.add(state, &resource);
                    last = Some(resource.name);
                }
                Ok::<_, SubmitError>(last.cloned())
            })?;
            if after.is_none() {
                break;
            }
        }
        let mut kinds = Vec::from_iter(scan.kinds);
        kinds.sort_unstable_by_key(|(_, (position, _))| *position);
        let reader = replica.rows();
        let rows = reader.newest();
        for ((block, fragment), (_, definition)) in kinds {
            scan.listing.kinds.push(ResourceKind {
                block: records.blocks[block].clone(),
                fragment: read_fragment(&required(rows.blob(fragment), fragment)?)?.text,
                body: required(rows.definition(definition), definition)?.body,
            });
        }
        Ok(scan.listing)
    }
}

impl Scan<'_> {
    fn add(&mut self, state: &StateMachine, resource: &ResourceView<'_>) {
        let name = resource.name;
        // A barrier is named like a block of the root module, but belongs to its dependents.
        if name.ends_with(BARRIER) {
            return self.listing.others.push((name.clone(), resource.id));
        }
        let is_same_block = self.last.as_ref().is_some_and(|last| {
            let rest = name.strip_prefix(&last.stem);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['[', ':']))
        });
        if !is_same_block {
            self.last = self.locate(name);
        }
        let Some(position) = &mut self.last else {
            return self.listing.others.push((name.clone(), resource.id));
        };
        let part = &mut self.listing.parts[position.part];
        let rows = resource.desired.zip(resource.current);
        let Some((desired, instance)) =
            rows.filter(|_| is_unchanged(state, resource, self.records))
        else {
            part.is_unchanged = false;
            return self.listing.others.push((name.clone(), resource.id));
        };
        let kind = match position.kind {
            Some((fragment, kind)) if fragment == desired.fragment => kind,
            _ => {
                let new = (self.kinds.len(), instance.row.definition);
                let entry = self.kinds.entry((position.block, desired.fragment));
                entry.or_insert(new).0
            }
        };
        position.kind = Some((desired.fragment, kind));
        let barriers = desired.depends_on.iter();
        (part.barriers).extend(barriers.filter(|name| name.ends_with(BARRIER)).cloned());
        part.resources.push(StoredResource {
            name: name.clone(),
            kind,
            id: resource.id,
            instance: instance.id,
        });
    }

    /// Returns `None` unless the resource belongs to a block that can be skipped.
    fn locate(&mut self, name: &str) -> Option<Position> {
        let (module, stem) = module_and_stem(name);
        let find = |name: &str| (self.records.blocks).binary_search_by(|it| (**it).cmp(name));
        let block = find(&unkeyed(stem)).ok()?;
        let is_split = module.is_empty() || find(module).is_ok();
        let prefix = if is_split { stem } else { module };
        let Listing {
            parts, by_prefix, ..
        } = &mut self.listing;
        let part = by_prefix.get(prefix).copied().unwrap_or_else(|| {
            let prefix = Text::from(prefix);
            by_prefix.insert(prefix.clone(), parts.len());
            parts.push(StoredPart {
                prefix,
                resources: Vec::new(),
                barriers: Vec::new(),
                is_unchanged: true,
            });
            parts.len() - 1
        });
        Some(Position {
            stem: stem.to_owned(),
            part,
            block,
            kind: None,
        })
    }
}

/// Returns whether the resource has the definition that `records` describe, and a single object
/// that is known to match that definition.
fn is_unchanged(
    state: &StateMachine,
    resource: &ResourceView<'_>,
    records: &ModuleRecords,
) -> bool {
    let Some((desired, instance)) = resource.desired.zip(resource.current) else {
        return false;
    };
    let row = instance.row;
    desired.revision.0 <= records.revision
        && desired.definition == Some(row.definition)
        && resource.phase == Some(Phase::Settled)
        && resource.fallback_reason.is_none()
        && resource.import.is_none()
        && resource
            .policy
            .is_none_or(|policy| !policy.restricted.update)
        && row.is_present()
        && row.fingerprint.is_some()
        && row.drift.is_none()
        && !(row.tainted || row.delete_begun)
        && !(row.consent.failed_create || row.consent.has_new_attributes)
        && state.deposed(resource.id).next().is_none()
}

/// Returns the module of a resource, and its name up to its key. For
/// `module.a[0]/b.c[1]`, these are `module.a[0]/` and `module.a[0]/b.c`. A key has no slash.
pub(super) fn module_and_stem(name: &str) -> (&str, &str) {
    let (module, own) = name.split_at(name.rfind('/').map_or(0, |slash| slash + 1));
    let stem = &name[..module.len() + own.find(['[', ':']).unwrap_or(own.len())];
    (module, stem)
}

/// Returns `module.a/b.c:precondition` for `module.a[0]/b.c[1]:precondition`.
pub fn unkeyed(name: &str) -> String {
    let mut result = String::with_capacity(name.len());
    for level in name.split_inclusive('/') {
        match level.find('[').zip(level.rfind(']')) {
            Some((open, close)) => result.extend([&level[..open], &level[close + 1..]]),
            None => result.push_str(level),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_removed_from_every_level() {
        let name = r#"module.a["x]:[y"]/module.b/c.d[1]:precondition"#;
        assert_eq!(unkeyed(name), "module.a/module.b/c.d:precondition");
    }
}
