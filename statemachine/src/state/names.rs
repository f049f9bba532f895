//! The index from (type, host, physical id) to the instances that hold the id. At most one of them
//! is unscoped. Conflicts between holders are resolved elsewhere.

use crate::command::IdScope;
use crate::digest::Digest;
use crate::id::InstanceId;
use crate::row::{APART, is_hosted};
use crate::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// A physical id as people know it; empty: only its instance tells the object from others. Ids of types that no program brings may
/// have any form.
pub(crate) fn shown_id<'id>(type_name: &str, physical_id: &'id str) -> &'id str {
    let parts = physical_id
        .split_once(APART)
        .filter(|_| is_hosted(type_name));
    parts.map_or(physical_id, |(shown, _)| shown)
}

/// Whether two physical ids that are of one instance mean one object: people and imports give them without what tells them apart.
pub(crate) fn is_same_object(type_name: &str, one: &str, other: &str) -> bool {
    let shown = shown_id(type_name, one);
    one == other || (!shown.is_empty() && shown == shown_id(type_name, other))
}

/// The index of physical ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held {
    /// Keyed by the first half of a digest: at 10^6 names a collision within 128 bits is out of reach.
    by_name: BTreeMap<[u8; 16], InstanceId>,
    /// The same by the ids that people know, where those are others.
    by_shown: BTreeSet<([u8; 16], InstanceId)>,
    /// Instances whose ids have a scope. They are in neither of the other two indexes.
    scoped: BTreeSet<([u8; 16], IdScope, InstanceId)>,
}

/// The key of what people know by another id than the cluster.
fn shown_key(type_name: &str, physical_id: &str) -> Option<[u8; 16]> {
    let shown = shown_id(type_name, physical_id);
    let is_apart = !shown.is_empty() && shown.len() < physical_id.len();
    is_apart.then(|| key(type_name, None, shown))
}

fn key(type_name: &str, host: Option<&str>, physical_id: &str) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    for part in [type_name, host.unwrap_or_default(), physical_id] {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part.as_bytes());
    }
    let digest = Digest(*hasher.finalize().as_bytes());
    let mut key = [0; 16];
    key.copy_from_slice(&digest.0[..16]);
    key
}

/// The inclusive ranges of scopes that overlap `scope`. Ranges keep a lookup cheap when many
/// instances report the same id.
fn overlapping(scope: IdScope) -> [Option<(IdScope, IdScope)>; 2] {
    let last_in = |location| IdScope {
        location,
        account: u64::MAX,
    };
    let any_account = scope.in_any_account();
    match (scope.location, scope.account) {
        (0, _) => [Some((IdScope::default(), last_in(u64::MAX))), None],
        (location, 0) => [Some((any_account, last_in(location))), None],
        _ => [Some((any_account, any_account)), Some((scope, scope))],
    }
}

impl Held {
    /// The unscoped holder of an id.
    pub(crate) fn holder(
        &self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
    ) -> Option<InstanceId> {
        self.by_name
            .get(&key(type_name, host, physical_id))
            .copied()
    }

    /// All holders of an id whose scopes overlap `scope`, the unscoped holder first.
    pub(crate) fn holders(
        &self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
        scope: IdScope,
    ) -> impl Iterator<Item = InstanceId> + use<'_> {
        let key = key(type_name, host, physical_id);
        let ranges = overlapping(scope).into_iter().flatten();
        let scoped = ranges.flat_map(move |(first, last)| {
            let all = (key, first, InstanceId(0))..=(key, last, InstanceId(u64::MAX));
            self.scoped.range(all).map(|(.., holder)| *holder)
        });
        self.by_name.get(&key).copied().into_iter().chain(scoped)
    }

    /// Who holds objects of programs that people know by this id.
    pub(crate) fn known_as(
        &self,
        type_name: &str,
        shown: &str,
    ) -> impl Iterator<Item = InstanceId> {
        let key = key(type_name, None, shown);
        let all = (key, InstanceId(0))..=(key, InstanceId(u64::MAX));
        self.by_shown.range(all).map(|(_, holder)| *holder)
    }

    pub(crate) fn take(
        &mut self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
        scope: IdScope,
        by: InstanceId,
    ) {
        if scope.is_scoped() {
            let key = key(type_name, host, physical_id);
            self.scoped.insert((key, scope, by));
            return;
        }
        let before = self.by_name.insert(key(type_name, host, physical_id), by);
        assert!(
            before.is_none_or(|holder| holder == by),
            "no two instances hold the same physical id"
        );
        let shown = shown_key(type_name, physical_id);
        self.by_shown.extend(shown.map(|key| (key, by)));
    }

    pub(crate) fn free(
        &mut self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
        scope: IdScope,
        by: InstanceId,
    ) {
        let key = key(type_name, host, physical_id);
        self.scoped.remove(&(key, scope, by));
        if self.by_name.get(&key) == Some(&by) {
            self.by_name.remove(&key);
        }
        if let Some(key) = shown_key(type_name, physical_id) {
            self.by_shown.remove(&(key, by));
        }
    }
}

impl State {
    /// The other instances of `id`'s type and host that hold `physical_id` in a scope that overlaps
    /// `scope`.
    pub(crate) fn other_holders(
        &self,
        id: InstanceId,
        physical_id: &str,
        scope: IdScope,
    ) -> impl Iterator<Item = InstanceId> + use<'_> {
        let row = &self.instance(id).row;
        let type_name = &self.catalogue.definition(row.definition).type_name;
        let host = row.host.as_deref();
        let holders = self.held.holders(type_name, host, physical_id, scope);
        holders.filter(move |holder| *holder != id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_of_what_programs_bring_have_parts() {
        let id = "logs@anneal:7";
        assert_eq!(shown_id("aws_s3_bucket", id), "logs");
        assert_eq!(shown_id("OS::Swift::Container", id), id);
        assert!(is_same_object("aws_s3_bucket", id, "logs"));
        assert!(!is_same_object("OS::Swift::Container", id, "logs"));
    }
}
