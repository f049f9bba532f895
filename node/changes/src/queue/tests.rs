use std::sync::atomic::AtomicU64;

use anneal_provider_core::activity;
use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

use super::*;
use crate::submission::{Claim, SubmitError};

fn header(stack: &str) -> v1::SubmitHeader {
    v1::SubmitHeader {
        namespace: "web".to_owned(),
        name: stack.to_owned(),
        ..v1::SubmitHeader::default()
    }
}

/// Starts a plan whose only job waits for ever.
fn hang(queue: &PlanQueue, stack: &str) -> JoinHandle<Result<(), SubmitError>> {
    let inner = queue.clone();
    let work = unless_cancelled(async move {
        let job = Job {
            lane: Lane {
                namespace: "web".to_owned(),
                purpose: Purpose::Preview,
            },
            plan: Plan::current().unwrap(),
            claim: Claim::unbounded(),
            has_plugins: false,
        };
        let _turn = inner.turn(job).await;
        let _operation = activity::begin("reading");
        std::future::pending().await
    });
    tokio::spawn(queue.track(&header(stack), Purpose::Preview, false, work))
}

async fn wait_for_states(queue: &PlanQueue, expected: &[&str]) {
    let states = || {
        let describe = |plan: v1::ActivePlan| {
            let progress = plan.progress.unwrap().running.join("; ");
            format!("{}: {progress}", plan.state)
        };
        Vec::from_iter(queue.list().into_iter().map(describe))
    };
    let reached = async {
        while states() != expected {
            sleep(CHECK_INTERVAL).await;
        }
    };
    let reached = timeout(Duration::from_secs(60), reached).await;
    assert!(reached.is_ok(), "{:?}", states());
}

const RUNNING: &str = "running: reading";
const QUEUED: &str =
    "queued: waiting for other plans to finish, because of the namespace's rule `max-memory`";

#[tokio::test]
async fn queued_plan_starts_when_another_is_cancelled_or_the_quota_is_raised() {
    let limit = Arc::new(AtomicU64::new(1));
    let current = Arc::clone(&limit);
    let queue = PlanQueue::with_quota(
        || u64::MAX,
        move |_| Quota {
            bytes: Some(current.load(Ordering::Relaxed)),
            threads: None,
        },
    );
    let [first, _, left, _, _] = ["a", "b", "c", "d", "e"].map(|stack| hang(&queue, stack));
    wait_for_states(&queue, &[RUNNING, RUNNING, QUEUED, QUEUED, QUEUED]).await;
    left.abort();
    wait_for_states(&queue, &[RUNNING, RUNNING, QUEUED, QUEUED]).await;
    let statistics = queue.statistics();
    assert_eq!((statistics.running, statistics.queued), (2, 2));
    assert!(statistics.longest_wait > Duration::ZERO);

    let id = queue.list().remove(0).id;
    assert!(!queue.cancel("shop", &id, "ana"));
    assert!(queue.cancel("web", &id, "ana"));
    let cancelled = SubmitError::Cancelled("ana".to_owned());
    assert_eq!(first.await.unwrap(), Err(cancelled));
    wait_for_states(&queue, &[RUNNING, RUNNING, QUEUED]).await;

    limit.store(u64::MAX, Ordering::Relaxed);
    wait_for_states(&queue, &[RUNNING; 3]).await;
}

#[tokio::test]
async fn waiting_plans_all_run_at_once() {
    let queue = PlanQueue::with_quota(|| u64::MAX, |_| Quota::default());
    let plans = Vec::from_iter((0..12).map(|number| hang(&queue, &number.to_string())));
    wait_for_states(&queue, &[RUNNING; 12]).await;
    assert!(queue.wait_until_idle().now_or_never().is_none());
    plans.iter().for_each(JoinHandle::abort);
    queue.wait_until_idle().await;
    wait_for_states(&queue, &[]).await;
}
