//! Tests of the memory pool for submissions.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::timeout;

use super::*;

const MIB: u64 = 1 << 20;
const LONG: Duration = Duration::from_secs(60);

fn share(used: u64, expected: u64, is_working: bool) -> Reservation {
    Reservation {
        used: used * MIB,
        expected: expected * MIB,
        is_working,
    }
}

/// Returns the admission decision for claim `id` on a machine with 1,400 MiB. `claims` are ordered
/// by age.
fn decide(claims: &[Reservation], id: u64, wanted: Reservation, free: u64) -> Admission {
    let held = ClaimTable {
        claims: (0..).zip(claims.iter().copied()).collect(),
        ..ClaimTable::default()
    };
    let memory = Memory {
        limit: 1_400 * MIB,
        free: free * MIB,
    };
    held.admit(id, wanted, || Some(memory))
}

#[test]
fn oversized_claim_is_rejected_and_contended_claim_waits() {
    // The pool keeps 175 MiB for other work, so 1,125 of the 1,300 free MiB can be granted.
    let empty = share(0, 0, false);
    let alone = |expected| decide(&[empty], 0, share(0, expected, false), 1_300);
    assert_eq!(alone(1_125), Admission::Granted);
    let (needed, available) = (1_126 * MIB, 1_125 * MIB);
    assert_eq!(alone(1_126), Admission::Never { needed, available });
    // Another submission is compiling: it uses 500 MiB, and will use 100 more.
    let claims = [empty, share(500, 600, true)];
    let beside = |expected| decide(&claims, 0, share(0, expected, false), 800);
    assert_eq!(beside(525), Admission::Granted);
    assert_eq!(beside(526), Admission::Later);
    assert_eq!(beside(1_125), Admission::Later);
    assert!(matches!(beside(1_126), Admission::Never { .. }));
}

fn claim_in(pool: &Pool, namespace: &str) -> Claim {
    let claim = pool.claim();
    claim.set_namespace(namespace);
    claim
}

#[tokio::test]
async fn stalled_uploads_reserve_nothing() {
    let (pool, _free) = pool(1_000, Duration::from_millis(1));
    let stalled: Vec<Claim> = (0..100).map(|_| claim_in(&pool, "slow")).collect();
    for claim in &stalled {
        claim.upload(1, mib(200)).await.unwrap();
    }
    let other = claim_in(&pool, "other");
    other.upload(mib(200), mib(200)).await.unwrap();
    other.reserve().await.unwrap();
}

#[tokio::test]
async fn uploads_of_one_namespace_leave_memory_for_others() {
    let (pool, free) = pool(1_000, LONG);
    let (first, second) = (claim_in(&pool, "slow"), claim_in(&pool, "slow"));
    free.store(700, Ordering::Relaxed);
    first.upload(mib(150), mib(160)).await.unwrap();
    let refused = second.upload(mib(150), mib(160)).await;
    assert!(
        matches!(&refused, Err(SubmitError::Unavailable(error)) if error.reason == "busy"),
        "{refused:?}"
    );
    let other = claim_in(&pool, "other");
    other.upload(mib(150), mib(160)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_large_allocation_is_checked_in_full() {
    let (pool, _free) = pool(1_000, LONG);
    let claim = pool.claim();
    let taken = tokio::task::spawn_blocking(move || claim.allocate(mib(2_000))).await;
    assert!(
        matches!(taken, Ok(Err(SubmitError::NoMemory { .. }))),
        "{taken:?}"
    );
}

#[test]
fn small_claim_does_not_wait() {
    let claims = [share(100, 1_100, true), share(0, 0, false)];
    assert_eq!(
        decide(&claims, 1, share(0, 2, false), 0),
        Admission::Granted
    );
    assert_eq!(decide(&claims, 1, share(0, 3, false), 0), Admission::Later);
    let many = [share(0, 2, false); 17];
    assert_ne!(decide(&many, 0, share(0, 2, false), 0), Admission::Granted);
}

/// Returns a pool on a fake machine whose free memory, in MiB, the test controls.
fn pool(free: u64, wait_timeout: Duration) -> (Pool, Arc<AtomicU64>) {
    let free = Arc::new(AtomicU64::new(free));
    let reported = Arc::clone(&free);
    let machine = move || {
        Some(Memory {
            limit: 1_400 * MIB,
            free: reported.load(Ordering::Relaxed) * MIB,
        })
    };
    (Pool::with_memory_source(machine, wait_timeout), free)
}

fn mib(count: usize) -> usize {
    count << 20
}

#[tokio::test]
async fn claim_waits_for_released_memory() {
    let (pool, free) = pool(1_000, LONG);
    let (first, second) = (pool.claim(), pool.claim());
    first.reserve_total(0, mib(600)).await.unwrap();
    let waiting = second.reserve_total(0, mib(600));
    tokio::pin!(waiting);
    let early = timeout(POLL_INTERVAL * 2, &mut waiting).await;
    assert!(early.is_err(), "{early:?}");
    free.store(1_100, Ordering::Relaxed);
    drop(first);
    waiting.await.unwrap();
}

#[tokio::test]
async fn waiting_claim_times_out() {
    let (pool, _free) = pool(1_000, Duration::from_millis(1));
    let first = pool.claim();
    first.reserve_total(mib(600), mib(800)).await.unwrap();
    let refused = pool.claim().reserve_total(0, mib(700)).await;
    assert!(
        matches!(&refused, Err(SubmitError::Unavailable(error)) if error.reason == "busy"),
        "{refused:?}"
    );
}

#[tokio::test]
async fn released_memory_is_reused() {
    let (pool, free) = pool(300, LONG);
    let first = pool.claim();
    first.reserve_total(mib(100), mib(100)).await.unwrap();
    drop(first);
    let second = pool.claim();
    let expecting = second.reserve_total(0, mib(800));
    let released = async {
        sleep(POLL_INTERVAL).await;
        free.store(1_200, Ordering::Relaxed);
    };
    let (granted, ()) = tokio::join!(expecting, released);
    granted.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn growing_claim_fails_with_a_reason() {
    let (pool, free) = pool(1_000, LONG);
    let claim = pool.claim();
    claim.reserve_total(0, mib(40)).await.unwrap();
    let growing = claim.clone();
    let grown = tokio::task::spawn_blocking(move || {
        (0..1_000).find(|_| {
            let refused = growing.allocate(mib(1)).is_err();
            free.fetch_sub(1, Ordering::Relaxed);
            refused
        })
    });
    // Allocation fails well before memory runs out, for two reasons. The pool keeps 175 MiB free
    // for other work, and a submission reserves 12.5% more memory than it has allocated.
    let stopped_at = grown
        .await
        .unwrap()
        .expect("an allocation should eventually fail");
    assert!((700..=825).contains(&stopped_at), "{stopped_at}");
    let error = claim.check().unwrap_err().to_string();
    assert!(error.contains("more memory"), "{error}");
}
