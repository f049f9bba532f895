//! An index from `(type, host, physical id)` to the instances that have that id.
//!
//! Several instances can share a physical id, because some ids are unique only within a location
//! and account (an `IdScope`). For each id, the index holds at most one instance without a scope.
//! This module does not resolve conflicts between instances.

use crate::{DenseMap, State};
use anneal_model::command::IdScope;
use anneal_model::digest::Digest;
use anneal_model::id::InstanceId;
use anneal_model::row::{ID_SUFFIX_SEPARATOR, is_plugin_type};
use std::collections::BTreeSet;

/// Returns a physical id as shown to users.
///
/// For provider plugin types, Anneal may append a suffix to make the id unique, and this function
/// strips that suffix. The result is empty if the plugin gave the object no id.
pub fn display_id<'id>(type_name: &str, physical_id: &'id str) -> &'id str {
    let parts = physical_id
        .split_once(ID_SUFFIX_SEPARATOR)
        .filter(|_| is_plugin_type(type_name));
    parts.map_or(physical_id, |(display, _)| display)
}

/// Returns whether two physical ids of an instance refer to the same object. The disambiguating
/// suffix is ignored, because users and imports omit it.
pub fn is_same_object(type_name: &str, first: &str, second: &str) -> bool {
    let display = display_id(type_name, first);
    first == second || (!display.is_empty() && display == display_id(type_name, second))
}

/// The 128-bit digest under which a physical id is indexed. Stored as two `u64`s, which need less
/// alignment padding than a `u128`.
type IdKey = (u64, u64);

/// An index from physical ids to the instances that hold them.
#[derive(Clone, Debug, Default)]
pub struct PhysicalIdIndex {
    /// The main index, for instances without an `IdScope`. The key is a 128-bit digest of the type,
    /// host and physical id, so a collision is negligible even with a million ids.
    by_name: DenseMap<IdKey, InstanceId>,
    /// Instances whose physical id has a disambiguating suffix, keyed by the id without that
    /// suffix. Omits instances that have an `IdScope`.
    by_display_id: BTreeSet<(IdKey, InstanceId)>,
    /// Instances whose physical id is unique only within an `IdScope`. These instances do not
    /// appear in `by_name` or `by_display_id`.
    scoped: BTreeSet<(IdKey, IdScope, InstanceId)>,
}

/// Strips the suffix that Anneal appends to make `physical_id` unique, and returns the index key
/// for the remainder. Returns `None` if the id has no suffix or the remainder is empty.
fn display_id_key(type_name: &str, physical_id: &str) -> Option<IdKey> {
    let display = display_id(type_name, physical_id);
    let has_suffix = !display.is_empty() && display.len() < physical_id.len();
    has_suffix.then(|| key(type_name, None, display))
}

fn key(type_name: &str, host: Option<&str>, physical_id: &str) -> IdKey {
    let mut hasher = blake3::Hasher::new();
    for part in [type_name, host.unwrap_or_default(), physical_id] {
        hasher.update(&(part.len() as u64).to_le_bytes());
        hasher.update(part.as_bytes());
    }
    let (high, low, ..) = Digest(*hasher.finalize().as_bytes()).words();
    (high, low)
}

/// Returns up to two inclusive ranges that together contain every scope overlapping `scope`. A
/// location or account of zero is a wildcard.
///
/// Searching the index by range keeps lookups cheap when many instances have the same id.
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

impl PhysicalIdIndex {
    /// Returns the instance that has `physical_id`, among the instances with no `IdScope`. At most
    /// one such instance exists.
    pub fn holder(
        &self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
    ) -> Option<InstanceId> {
        self.by_name
            .get(&key(type_name, host, physical_id))
            .copied()
    }

    /// Returns the instances that have `physical_id` and whose own scope overlaps `scope`. An
    /// instance without a scope matches any scope and is returned first.
    pub fn holders(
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

    /// Returns the instances whose physical id is `display` followed by a suffix. Anneal appends
    /// such suffixes to make the ids of provider plugin types unique.
    pub fn with_display_id(
        &self,
        type_name: &str,
        display: &str,
    ) -> impl Iterator<Item = InstanceId> {
        let key = key(type_name, None, display);
        let all = (key, InstanceId(0))..=(key, InstanceId(u64::MAX));
        self.by_display_id.range(all).map(|(_, holder)| *holder)
    }

    pub fn insert(
        &mut self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
        scope: IdScope,
        instance: InstanceId,
    ) {
        if scope.is_scoped() {
            let key = key(type_name, host, physical_id);
            self.scoped.insert((key, scope, instance));
            return;
        }
        let before = self
            .by_name
            .insert(key(type_name, host, physical_id), instance);
        assert!(
            before.is_none_or(|holder| holder == instance),
            "no two instances hold the same physical id"
        );
        let display = display_id_key(type_name, physical_id);
        self.by_display_id
            .extend(display.map(|key| (key, instance)));
    }

    pub fn remove(
        &mut self,
        type_name: &str,
        host: Option<&str>,
        physical_id: &str,
        scope: IdScope,
        instance: InstanceId,
    ) {
        let key = key(type_name, host, physical_id);
        self.scoped.remove(&(key, scope, instance));
        if self.by_name.get(&key) == Some(&instance) {
            self.by_name.remove(&key);
        }
        if let Some(key) = display_id_key(type_name, physical_id) {
            self.by_display_id.remove(&(key, instance));
        }
    }
}

impl State {
    /// Returns the other instances that hold `physical_id` in a scope that overlaps `scope`. Only
    /// instances with the same type and host as `id` are considered.
    pub fn other_holders(
        &self,
        id: InstanceId,
        physical_id: &str,
        scope: IdScope,
    ) -> impl Iterator<Item = InstanceId> + use<'_> {
        let row = &self.instance(id).row;
        let type_name = &self.catalogue.definition(row.definition).type_name;
        let host = row.host.as_deref();
        let holders = self
            .physical_ids
            .holders(type_name, host, physical_id, scope);
        holders.filter(move |holder| *holder != id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plugin_type_ids_have_a_suffix() {
        let id = "logs@anneal:7";
        assert_eq!(display_id("aws_s3_bucket", id), "logs");
        assert_eq!(display_id("OS::Swift::Container", id), id);
        assert!(is_same_object("aws_s3_bucket", id, "logs"));
        assert!(!is_same_object("OS::Swift::Container", id, "logs"));
    }
}
