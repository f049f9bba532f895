//! Implements `grpc.health.v1`. The member reports `SERVING` once it knows a leader and has caught
//! up with that leader.

use std::time::Duration;

use tonic_health::{ServingStatus, server::HealthReporter};

use super::Context;

/// Interval between readiness checks.
const INTERVAL: Duration = Duration::from_millis(100);

/// The reason why a member is not ready to serve requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotReadyReason {
    #[error("this member is shutting down")]
    ShuttingDown,
    #[error("no leader is known")]
    NoLeader,
    #[error("this member has not caught up with the leader yet")]
    Behind,
    #[error("this member does not vote yet, or most initial members have not joined")]
    Forming,
    #[error("the feature level is too low; run `anneal cluster upgrade`")]
    OldLevel,
}

/// Returns why the member is currently not ready, or `None` if the member is ready.
pub(super) fn not_ready_reason(context: &Context) -> Option<NotReadyReason> {
    if *context.draining.borrow() {
        Some(NotReadyReason::ShuttingDown)
    } else if !context.replica.has_active_leader() {
        Some(NotReadyReason::NoLeader)
    } else if is_forming(context) {
        Some(NotReadyReason::Forming)
    } else if !context.replica.has_caught_up() {
        Some(NotReadyReason::Behind)
    } else if !context.replica.level().is_live() {
        Some(NotReadyReason::OldLevel)
    } else {
        None
    }
}

/// Whether a member with an `--initial-member` list has no vote, or is part of too few voters.
///
/// An orchestrator stops a member if the other members are ready, so each ready member must count
/// towards the quorum. Clients must also stay away from a founder that has the only copy of the
/// data, because the founder would create a new cluster if it lost that copy.
fn is_forming(context: &Context) -> bool {
    let listed = context.config.initial_members.len();
    if listed == 0 {
        return false;
    }
    let me = context.replica.member_id();
    let membership = context.replica.membership();
    let mut configs = membership.get_joint_config().iter();
    !configs.all(|voters| voters.contains(&me) && 2 * voters.len() > listed)
        || membership.get_node(&me).is_none()
}

/// Keeps the reported health status up to date until the member stops.
pub(super) async fn report(context: Context, reporter: HealthReporter) {
    let mut serving = false;
    loop {
        let is_ready = match not_ready_reason(&context) {
            None => true,
            // Keep the previous status while lagging behind the leader. A member must catch up to
            // become ready, but stays ready if it falls behind later.
            Some(NotReadyReason::Behind) => serving,
            Some(_) => false,
        };
        if is_ready != serving {
            serving = is_ready;
            let status = if is_ready {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            reporter.set_service_status("", status).await;
        }
        tokio::select! {
            () = context.stop.cancelled() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}
