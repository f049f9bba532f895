//! Selects the host on which a configuration is planned.

use std::time::Duration;

use anneal_policy::{Policy, Violation};
use anneal_proto::v1;
use anneal_statemachine::{
    id::StackId,
    row::{HOSTED, LeaseState},
    view::EngineView,
};
use anneal_store::replica::Replica;

use super::directory::directory_store;

/// Time for an election, the expiry of a lease and the move of a home.
const TAKEOVER_MARGIN: Duration = Duration::from_secs(30);

/// A remote host that must compute a stack's plan instead of this member's host.
#[derive(Clone, Debug)]
pub struct PlanningHost {
    pub id: String,
    /// The id and address of each member on the host. Members with a live engine come first.
    pub members: Vec<(u64, String)>,
    pub tie: Tie,
}

/// Why a stack is planned on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tie {
    /// Another host could plan as well.
    None,
    /// The host is the stack's home. If the host is lost, the home moves within this time.
    Home(Duration),
    /// Only this host has the stack's working directory, or is known to be able to plan.
    Host,
}

/// Chooses where to plan a stack. Returns `None` to plan locally.
///
/// The first choice is `pinned`, the machine with the stack's working directory, as long as a
/// cluster member is registered there (even if the member is down). Next comes `own_host`, then any
/// other machine. The chosen machine must have an engine, because the plan may pin the stack to it.
pub(crate) fn planning_host(
    replica: &Replica,
    pinned: Option<&str>,
    own_host: &str,
) -> Option<PlanningHost> {
    let membership = replica.membership();
    replica.read(|state| {
        let is_member = |it: &EngineView<'_>| membership.get_node(&it.engine.member).is_some();
        let mut engines: Vec<_> = state.engines().filter(is_member).collect();
        engines.sort_by_key(|it| it.row.lease != LeaseState::Live);
        let has_engine = |host: &&str| engines.iter().any(|it| *it.row.host == **host);
        let id = (pinned.into_iter().chain([own_host]).find(has_engine))
            .or_else(|| engines.first().map(|it| &*it.row.host))
            .filter(|id| *id != own_host)?;
        let on_host = engines.iter().filter(|it| *it.row.host == *id);
        let members = on_host.map(|it| (it.engine.member, it.row.address.to_string()));
        Some(PlanningHost {
            id: id.to_owned(),
            members: members.collect(),
            tie: Tie::Host,
        })
    })
}

/// Spreads the stacks over the live hosts that `policy` allows, other than the `unreachable` ones.
/// A stack keeps its host while that host is live, so that an apply finds its preview there.
pub(crate) fn spread(
    replica: &Replica,
    policy: &Policy,
    header: &v1::SubmitHeader,
    unreachable: &[String],
) -> Option<String> {
    let membership = replica.membership();
    replica.read(|state| {
        let able = state.engines().filter(|it| {
            it.row.lease == LeaseState::Live
                && it.row.offers(HOSTED)
                && membership.get_node(&it.engine.member).is_some()
                && policy.allows_engine(&it.row.labels)
                && !unreachable.iter().any(|host| **host == *it.row.host)
        });
        let hosts = able.map(|it| &*it.row.host);
        let weight = |host: &&str| {
            let key = [&*header.namespace, &*header.name, *host].join("\0");
            *blake3::hash(key.as_bytes()).as_bytes()
        };
        hosts.max_by_key(weight).map(str::to_owned)
    })
}

/// Returns the stack's home, unless that host is down and any other host would make the same plan.
pub(crate) fn awaited_home(replica: &Replica, stack: StackId) -> Option<(String, Tie)> {
    let has_equal_paths = directory_store(replica, None).has_equal_paths;
    replica.read(|state| {
        let home = state.home(stack)?;
        let engines = || state.engines().filter(|it| it.row.host == home.host);
        let is_up = engines().any(|it| it.row.lease != LeaseState::Expired);
        let times =
            engines().filter_map(|it| Some(it.row.takeover.directory.as_ref()?.takeover_ms));
        let takeover = Duration::from_millis(times.max().unwrap_or_default());
        (is_up || home.has_local_files || !has_equal_paths)
            .then(|| (home.host.to_string(), Tie::Home(takeover + TAKEOVER_MARGIN)))
    })
}

impl PlanningHost {
    /// Selects the host that plans a stack, among the pool of hosts that `policy` allows. Returns
    /// `None` if the selected host is `own_host`.
    ///
    /// Fails if the stack's working directory is `pinned` to a host outside the pool, because
    /// moving the stack would recreate the files that the stack has on that host.
    pub(crate) fn select(
        replica: &Replica,
        policy: &Policy,
        pinned: Option<&str>,
        own_host: &str,
    ) -> Result<Option<Self>, Violation> {
        if policy.pool.is_none() {
            return Ok(planning_host(replica, pinned, own_host));
        }
        let membership = replica.membership();
        let host = replica.read(|state| {
            let is_member = |it: &EngineView<'_>| membership.get_node(&it.engine.member).is_some();
            let best = state.engines().filter(is_member).max_by_key(|it| {
                let (row, host) = (it.row, &*it.row.host);
                let (is_in_pool, is_live) = (
                    policy.allows_engine(&row.labels),
                    row.lease == LeaseState::Live,
                );
                (Some(host) == pinned, is_in_pool, is_live, host == own_host)
            });
            let labels = best.as_ref().map_or(&[][..], |it| &it.row.labels);
            (policy.check_engine(labels)).map(|()| best.map(|it| it.row.host.clone()))
        })?;
        Ok(planning_host(replica, host.as_deref(), own_host))
    }
}
