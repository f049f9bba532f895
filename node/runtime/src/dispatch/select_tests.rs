//! Tests for work selection, using small state machines built from commands.

use anneal_provider_core::{Capabilities, Companion, Registry};
use anneal_statemachine::command::{
    Blob, Change, ChangeStack, Command, CommandKind, Consent, Definition, Difference, Policy,
    RegisterEngine, SetResource, Settings, StackOptions, Stamp, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use anneal_statemachine::id::RequestId;
use anneal_statemachine::level::NEWEST;
use anneal_statemachine::outcome::Outcome;

use super::*;

const INLINE: &str = "OS::Heat::None";
const CALL: &str = "Anneal::File";
const LIMITED: &str = "Anneal::Http";

struct Fixture {
    machine: StateMachine,
    index: u64,
    now_ms: u64,
    registry: Registry,
    selector: Selector,
    /// Policy for resources declared from now on.
    policy: Policy,
    /// If set, new stacks use this type for the second half of their resources.
    second_type: Option<&'static str>,
    /// Whether the objects of new stacks exist on a single host.
    is_host_bound: bool,
    /// Whether the types of new stacks honour idempotency keys.
    honours_keys: bool,
}

impl Fixture {
    fn new() -> Self {
        let registry: Registry =
            anneal_provider::Registry::built_in(&Companion::this_program()).into();
        let derived = |name: &str| {
            let capabilities: &Capabilities = &registry
                .schema(name)
                .expect("type is built in")
                .capabilities;
            capabilities.derived_id
        };
        assert!(derived(INLINE) && !derived(CALL));
        let mut fixture = Self {
            machine: StateMachine::new(),
            index: 0,
            now_ms: 0,
            selector: Selector::new(&registry),
            registry,
            policy: Policy::default(),
            second_type: None,
            is_host_bound: false,
            honours_keys: true,
        };
        fixture.apply(CommandKind::FeatureLevel { level: NEWEST });
        fixture
    }

    /// Creates a fixture with `count` engines, each with a capacity of 64.
    fn with_engines(count: u64) -> Self {
        let mut fixture = Self::new();
        for member in 1..=count {
            fixture.engine(member, 64);
        }
        fixture
    }

    /// Returns the type's rate limit, in calls per second.
    fn rate_limit(&self, type_name: &str) -> Option<usize> {
        let limits = self.registry.schema(type_name)?.limits;
        usize::try_from(limits.max_calls_per_second?).ok()
    }

    fn apply(&mut self, kind: CommandKind) -> Outcome {
        self.index += 1;
        self.now_ms += 1;
        let stamp = Stamp {
            state_ms: self.now_ms,
            wall_ms: self.now_ms,
        };
        self.machine
            .apply(self.index, Command { stamp, kind })
            .outcome
    }

    fn engine(&mut self, member: u64, capacity: u32) {
        self.engine_with(member, capacity, &[CALL, LIMITED, INLINE]);
    }

    fn engine_with(&mut self, member: u64, capacity: u32, offers: &[&str]) {
        self.apply(CommandKind::RegisterEngine(RegisterEngine {
            member,
            host: format!("host-{member}").into(),
            address: "".into(),
            capacity,
            offers: offers.iter().map(|&offer| offer.into()).collect(),
            labels: Vec::new(),
            previous_incarnation: None,
            retry_policies: Vec::new(),
        }));
    }

    /// Creates a stack with resources `r0`, `r1` and so on. If `chain` is set, each resource
    /// depends on its predecessor.
    fn stack(
        &mut self,
        name: &str,
        count: usize,
        type_name: &str,
        chain: bool,
        parallelism: Option<u32>,
    ) -> StackId {
        let resource = |place: usize| {
            let second_type = self.second_type.filter(|_| place >= count / 2);
            let type_name = second_type.unwrap_or(type_name);
            let body = bytes::Bytes::from(format!("{name} {place}"));
            let text = bytes::Bytes::from_static(b"{}");
            let before = (chain && place > 0).then(|| format!("r{}", place - 1).into());
            SetResource {
                name: format!("r{place}").into(),
                definition: Some(Definition {
                    digest: definition_digest(type_name, &body),
                    type_name: type_name.into(),
                    body,
                    references: Vec::new(),
                    depends_on: before.into_iter().collect(),
                    policy: self.policy.clone(),
                    traits: TypeTraits {
                        can_probe: true,
                        host_bound: self.is_host_bound,
                        honours_keys: self.honours_keys,
                        derived_id: type_name == INLINE,
                        by_id_only: type_name == LIMITED,
                        ..TypeTraits::default()
                    },
                }),
                fragment: Blob {
                    digest: blob_digest(&text),
                    bytes: text,
                },
                parameters_used: Vec::new(),
            }
        };
        let difference = Difference {
            set: (0..count).map(resource).collect(),
            options: Some(StackOptions {
                parallelism,
                ..StackOptions::default()
            }),
            ..Difference::new(Consent::TEMPLATE)
        };
        let mut request = [0; 16];
        request[8..].copy_from_slice(&self.index.to_be_bytes());
        let outcome = self.apply(CommandKind::ChangeStack(ChangeStack {
            request: RequestId(request),
            namespace: "default".into(),
            name: name.into(),
            author: None,
            change: Change::Create { difference },
            credentials: None,
        }));
        match outcome {
            Outcome::Stack(answer) => answer.stack,
            other => panic!("{other:?}"),
        }
    }

    fn decide(&mut self) -> Vec<SelectedWork> {
        let candidates: Vec<Candidate> = self
            .machine
            .engines()
            .map(|found| Candidate {
                engine: found.engine,
                row: found.row.clone(),
            })
            .collect();
        self.selector.select_batch(&SelectionContext {
            machine: &self.machine,
            now_ms: self.now_ms,
            now: Instant::now(),
            candidates: Candidates::new(&candidates),
            is_excluded: &|_| false,
        })
    }

    /// Applies a batch and passes the outcomes to the selector. Returns the number of accepted
    /// items.
    fn propose(&mut self, picked: &[SelectedWork]) -> usize {
        let items = picked.iter().map(|picked| picked.item.clone()).collect();
        let Outcome::Assigned(outcomes) = self.apply(CommandKind::Assign { items }) else {
            panic!("expected `Outcome::Assigned`");
        };
        for (picked, answer) in picked.iter().zip(&outcomes) {
            self.selector.on_outcome(picked, answer.is_ok());
        }
        outcomes.iter().filter(|answer| answer.is_ok()).count()
    }
}

fn count_in_stack(picked: &[SelectedWork], stack: StackId) -> usize {
    picked.iter().filter(|picked| picked.stack == stack).count()
}

#[test]
fn small_stack_is_served_in_first_batch() {
    let mut fixture = Fixture::with_engines(4);
    let large = fixture.stack("large", 2_000, INLINE, false, None);
    let small = fixture.stack("small", 10, INLINE, false, None);
    let picked = fixture.decide();
    assert_eq!(count_in_stack(&picked, small), 10);
    assert_eq!(
        count_in_stack(&picked, large),
        64,
        "a quarter of the total capacity of 4 * 64"
    );
    assert_eq!(
        fixture.propose(&picked),
        picked.len(),
        "every item is accepted"
    );
}

#[test]
fn stack_that_found_the_engines_full_gets_the_next_free_slot() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 1);
    // The inline work gives the second stack a turn, although the only slot for calls is taken.
    fixture.second_type = Some(INLINE);
    let first = fixture.stack("first", 4, CALL, false, None);
    let second = fixture.stack("second", 4, CALL, false, None);
    let mut callers = Vec::new();
    for _ in 0..2 {
        let picked = fixture.decide();
        for call in picked.iter().filter(|it| it.load_kind == LoadKind::Call) {
            callers.push(call.stack);
            fixture
                .selector
                .remove_load(call.item.engine, LoadKind::Call);
        }
    }
    assert_eq!(callers, [first, second]);
}

#[test]
fn host_gets_no_work_while_it_is_being_forgotten() {
    let mut fixture = Fixture::with_engines(1);
    fixture.is_host_bound = true;
    fixture.stack("files", 10, CALL, false, None);
    let picked = fixture.decide();
    assert_eq!(fixture.propose(&picked), 10);
    let settings = Settings {
        items_per_entry: 1,
        ..Settings::default()
    };
    let request = RequestId([1; 16]);
    fixture.apply(CommandKind::ClusterSettings { request, settings });
    fixture.apply(CommandKind::ExpireEngine(picked[0].item.engine));
    let host = Text::from("host-1");
    fixture.apply(CommandKind::ForgetHost {
        request: RequestId([2; 16]),
        host: host.clone(),
    });

    // The host returns before all of its objects are removed from the state.
    fixture.engine(1, 64);
    assert!(fixture.machine.is_forgetting(&host));
    assert_eq!(Candidate::all(&fixture.machine).count(), 0);
    while fixture.machine.is_forgetting(&host) {
        fixture.apply(CommandKind::Advance);
    }
    assert_eq!(Candidate::all(&fixture.machine).count(), 1);
}

#[test]
fn large_stacks_share_capacity_equally() {
    let mut fixture = Fixture::with_engines(4);
    let one = fixture.stack("one", 2_000, INLINE, false, None);
    let other = fixture.stack("other", 2_000, INLINE, false, None);
    let picked = fixture.decide();
    assert_eq!(picked.len(), MAX_BATCH_ITEMS);
    assert_eq!(count_in_stack(&picked, one), count_in_stack(&picked, other));
}

#[test]
fn stacks_blocked_on_busy_engine_are_not_scanned() {
    let mut fixture = Fixture::new();
    fixture.engine_with(1, 1, &[CALL]);
    fixture.engine_with(2, 64, &[INLINE]);
    for n in 0..2 * MAX_SKIPPED_PER_SELECTION {
        fixture.stack(&format!("busy-{n}"), 1, CALL, false, None);
    }
    let last = fixture.stack("last", 1, INLINE, false, None);
    let picked = fixture.decide();
    assert_eq!((picked.len(), count_in_stack(&picked, last)), (2, 1));
    assert!(fixture.decide().is_empty());
    assert!(!fixture.selector.was_truncated());
}

#[test]
fn small_stacks_do_not_throttle_provider_calls() {
    let mut fixture = Fixture::with_engines(4);
    let large = fixture.stack("large", 2_000, CALL, false, None);
    let small = fixture.stack("small", 10, INLINE, false, None);
    let picked = fixture.decide();
    assert_eq!(picked.len(), MAX_BATCH_ITEMS);
    assert_eq!(count_in_stack(&picked, small), 10);
    assert_eq!(count_in_stack(&picked, large), MAX_BATCH_ITEMS - 10);
}

#[test]
fn pending_work_is_not_selected_again() {
    let mut fixture = Fixture::with_engines(8);
    fixture.stack("one", 400, INLINE, false, None);
    let first = fixture.decide();
    let second = fixture.decide();
    let works: BTreeSet<Work> = first
        .iter()
        .chain(&second)
        .map(|picked| picked.work)
        .collect();
    assert_eq!(works.len(), 400);
    assert_eq!(first.len() + second.len(), 400);
    assert!(fixture.decide().is_empty());
    for picked in &second {
        fixture.selector.on_outcome(picked, false);
    }
    assert_eq!(
        fixture.decide().len(),
        second.len(),
        "rejected work is selected again"
    );
}

#[test]
fn calls_are_spread_within_engine_capacity() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 4);
    fixture.engine(2, 8);
    fixture.stack("files", 100, CALL, false, None);
    let picked = fixture.decide();
    let on = |member| {
        picked
            .iter()
            .filter(|picked| picked.item.engine.member == member)
            .count()
    };
    assert_eq!((on(1), on(2)), (4, 8));
    assert!(fixture.decide().is_empty(), "all engines are full");
}

#[test]
fn types_of_large_stack_progress_together() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 2);
    fixture.second_type = Some(LIMITED);
    fixture.stack("mixed", 1_000, CALL, false, None);
    let mut types = Vec::new();
    while types.len() < 1_000 {
        let picked = fixture.decide();
        assert_eq!(fixture.propose(&picked), 2, "both slots are used");
        assert!(
            !fixture.selector.was_truncated(),
            "the scan stops once the slots are full"
        );
        for picked in picked {
            let engine = picked.item.engine;
            fixture.selector.remove_load(engine, LoadKind::Call);
            types.push(picked.type_name);
        }
    }
    for period in types.chunks(200) {
        let limited = period.iter().filter(|name| &***name == LIMITED).count();
        assert!((70..=130).contains(&limited), "{limited} of 200");
    }
}

#[test]
fn stack_parallelism_limit_is_enforced() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 64);
    fixture.stack("narrow", 50, CALL, false, Some(3));
    let picked = fixture.decide();
    assert_eq!(picked.len(), 3);
    assert!(
        fixture.decide().is_empty(),
        "pending proposals count towards the limit"
    );
    assert_eq!(fixture.propose(&picked), 3);
    assert!(
        fixture.decide().is_empty(),
        "running actions count towards the limit"
    );
}

#[test]
fn chain_is_chunked_and_counts_as_one_call() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 2);
    fixture.stack("chain", 100, CALL, true, None);
    let picked = fixture.decide();
    assert_eq!(picked.len(), MAX_CHUNK_STEPS);
    assert!(picked.iter().all(|picked| picked.item.chunk == Some(1)));
    assert_eq!(
        picked.iter().filter(|picked| picked.counts_as_load).count(),
        1
    );
    assert_eq!(
        fixture.propose(&picked),
        MAX_CHUNK_STEPS,
        "the state machine accepts the chunk"
    );
}

#[test]
fn create_that_is_waited_out_follows_a_call_only_in_a_long_and_fast_chain() {
    let fast = Some(std::time::Duration::from_millis(5));
    let slow = Some(std::time::Duration::from_secs(5));
    for (length, last_call, expected) in [
        (100, None, 1),
        (100, slow, 1),
        (7, fast, 1),
        (8, fast, 8),
        (100, fast, MAX_CHUNK_STEPS),
    ] {
        let mut fixture = Fixture::with_engines(1);
        fixture.honours_keys = false;
        fixture.stack("chain", length, CALL, true, None);
        if let Some(duration) = last_call {
            fixture.selector.record_call_duration(CALL, duration);
        }
        let picked = fixture.decide();
        assert_eq!(picked.len(), expected, "{length} after {last_call:?}");
        assert_eq!(fixture.propose(&picked), expected);
    }
}

#[test]
fn first_call_of_a_chunk_may_follow_inline_actions() {
    let mut fixture = Fixture::with_engines(1);
    fixture.honours_keys = false;
    fixture.second_type = Some(CALL);
    fixture.stack("chain", 6, INLINE, true, None);
    assert_eq!(fixture.decide().len(), 4);
}

#[test]
fn create_that_cannot_be_probed_is_not_chunked() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 2);
    fixture.stack("chain", 100, LIMITED, true, None);
    let picked = fixture.decide();
    assert_eq!(picked.len(), 1);
    assert_eq!(picked[0].item.chunk, None);
}

#[test]
fn terraform_data_that_may_run_provisioners_is_not_chunked() {
    const DATA: &str = "terraform_data";
    for (host, expected) in [(None, 3), (Some("host-1".into()), 1)] {
        let mut fixture = Fixture::new();
        let mut schema = fixture.registry.schema(CALL).unwrap().clone();
        schema.name = DATA.into();
        fixture.selector.declare(&schema);
        fixture.engine_with(1, 2, &[DATA, anneal_statemachine::row::HOSTED]);
        fixture.policy.placement.host = host;
        fixture.stack("chain", 3, DATA, true, None);
        assert_eq!(fixture.decide().len(), expected);
    }
}

#[test]
fn engine_gets_no_work_of_unsupported_type() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 64);
    fixture.stack("other", 3, "Other::Type", false, None);
    assert!(fixture.decide().is_empty());
}

#[test]
fn skipping_unassignable_work_truncates_selection() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 1);
    let elsewhere = ("zone".into(), "elsewhere".into());
    fixture.policy.placement.labels = vec![elsewhere];
    fixture.stack("other", 3 * MAX_SKIPPED_PER_TURN, CALL, false, None);
    assert!(fixture.decide().is_empty());
    assert!(
        fixture.selector.was_truncated(),
        "more work may follow the skipped items"
    );
}

#[test]
fn work_is_not_scanned_when_engines_are_full() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 1);
    fixture.stack("calls", 3 * MAX_SKIPPED_PER_TURN, CALL, false, None);
    assert_eq!(fixture.decide().len(), 1, "the engine has one slot");
    assert!(fixture.decide().is_empty());
    assert!(!fixture.selector.was_truncated());
}

#[test]
fn rate_limit_delays_only_its_own_type() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 2_000);
    let limits = fixture.rate_limit(LIMITED).expect("type has a rate limit");
    let busy = fixture.stack("busy", 3 * limits, LIMITED, false, None);
    let other = fixture.stack("other", 10, CALL, false, None);
    let mut begun = (0, 0);
    loop {
        let picked = fixture.decide();
        if picked.is_empty() {
            break;
        }
        begun = (
            begun.0 + count_in_stack(&picked, busy),
            begun.1 + count_in_stack(&picked, other),
        );
        assert_eq!(fixture.propose(&picked), picked.len());
        assert!(
            begun.0 <= limits + 1,
            "{begun:?} started within a few milliseconds"
        );
    }
    assert!(begun.0 >= limits && begun.1 == 10, "{begun:?}");
    assert!(fixture.selector.rate_wait_ms().is_some());
    // After half a second, half of the budget is available again.
    fixture.now_ms += 500;
    let mut later = 0;
    loop {
        let picked = fixture.decide();
        if picked.is_empty() {
            break;
        }
        later += picked.len();
        fixture.propose(&picked);
    }
    assert!((limits / 2..limits / 2 + 10).contains(&later), "{later}");
}

#[test]
fn unassignable_work_does_not_starve_other_stacks() {
    let mut fixture = Fixture::new();
    fixture.engine(1, 1);
    let stacks = MAX_SKIPPED_PER_SELECTION / MAX_SKIPPED_PER_TURN + 2;
    for stack in 0..stacks {
        let name = format!("files {stack}");
        fixture.stack(&name, MAX_SKIPPED_PER_TURN + 1, CALL, false, None);
    }
    fixture.decide();
    let small = fixture.stack("small", 3, INLINE, false, None);
    let found = (0..stacks).any(|_| count_in_stack(&fixture.decide(), small) == 3);
    assert!(found, "later selections reach every stack");
}

#[test]
fn sole_stack_gets_large_batches_until_another_stack_arrives() {
    let mut fixture = Fixture::with_engines(3);
    fixture.stack("large", 5_000, INLINE, false, None);
    let round = |fixture: &mut Fixture| {
        let picked = fixture.decide();
        for picked in &picked {
            fixture.selector.on_outcome(picked, false);
        }
        picked
    };
    let sizes: Vec<usize> = (0..10).map(|_| round(&mut fixture).len()).collect();
    assert!(sizes[0] <= MAX_BATCH_ITEMS);
    assert_eq!(sizes[9], MAX_BULK_ITEMS);

    let small = fixture.stack("small", 10, INLINE, false, None);
    assert_eq!(count_in_stack(&round(&mut fixture), small), 10);
    assert!(round(&mut fixture).len() <= MAX_BATCH_ITEMS);
}

#[test]
fn calls_of_a_stacks_plugin_go_to_one_engine_within_the_parallelism() {
    for (type_name, parallelism, calls, engines) in [
        ("aws_vpc", None, 10, 1),
        ("aws_vpc", Some(30), 30, 1),
        ("terraform_data", None, 40, 3),
    ] {
        let mut fixture = Fixture::new();
        for member in 1..=3 {
            fixture.engine_with(member, 64, &[anneal_provider_core::HOSTS]);
        }
        fixture.stack("a", 40, type_name, false, parallelism);
        let picked = fixture.decide();
        let used: BTreeSet<_> = picked.iter().map(|picked| picked.item.engine).collect();
        assert_eq!((picked.len(), used.len()), (calls, engines), "{type_name}");
        assert_eq!(fixture.propose(&picked), calls);
        assert_eq!(fixture.decide(), []);
    }
}
