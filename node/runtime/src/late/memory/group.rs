//! Decides which processes hold a register, and which of them form a quorum. Performs no I/O.

use anneal_proto::peer::v1::{MemoryGroup, MemoryHolder};

/// Returns whether the holders for which `counts` returns `true` are a quorum of every group.
///
/// Exactly half of a group is a quorum if that half includes the first holder. A group of three can
/// thus shrink to a single holder while members stop, and any two quorums still intersect.
pub(super) fn is_quorum(groups: &[MemoryGroup], counts: impl Fn(&MemoryHolder) -> bool) -> bool {
    groups.iter().all(|MemoryGroup { holders }| {
        let twice = 2 * holders.iter().filter(|it| counts(it)).count();
        twice > holders.len() || (twice == holders.len() && holders.first().is_some_and(&counts))
    })
}

/// Returns whether `groups` is a single group of exactly these holders, in any order.
pub(super) fn consists_of(groups: &[MemoryGroup], wanted: &[MemoryHolder]) -> bool {
    let [MemoryGroup { holders }] = groups else {
        return false;
    };
    holders.len() == wanted.len() && wanted.iter().all(|it| holders.contains(it))
}

/// The responses of the voters to a probe. Stopping voters are in neither list.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) present: Vec<MemoryHolder>,
    /// The ids of the voters that did not respond.
    pub(super) silent: Vec<u64>,
}

impl Survey {
    /// Returns the group that should replace `groups`, or `None` if `groups` should stay.
    ///
    /// A silent holder stays in the group, because the process may only be slow.
    pub(super) fn successor(&self, groups: &[MemoryGroup]) -> Option<MemoryGroup> {
        let current = groups.last().into_iter().flat_map(|it| &it.holders);
        let silent = current.filter(|it| self.silent.contains(&it.member_id));
        let holders = self.present.iter().chain(silent).copied().collect();
        let next = MemoryGroup { holders };
        let is_usable = is_quorum(std::slice::from_ref(&next), |it| self.present.contains(it));
        (is_usable && !consists_of(groups, &next.holders)).then_some(next)
    }
}
