//! The parameters of a history (one simulation run), derived from its seed: providers, hosts, stack
//! sizes and fault rates.
//!
//! This module must not depend on how the history is run.

use anneal_statemachine::level::{Feature, NEWEST};

use super::engines::Faults;
use super::rng::SimRng;
use super::world::ProviderCapabilities;

/// The parameters of a single simulation run, which this crate calls a history.
#[derive(Clone, Debug)]
pub struct Config {
    /// The simulated resource types, each described by the capabilities of its provider.
    pub kinds: Vec<ProviderCapabilities>,
    /// The host of each member. Member ids start at 1.
    pub members: Vec<String>,
    /// Number of distinct stack names.
    pub stacks: u64,
    /// Maximum number of resources in a generated blueprint.
    pub max_stack_size: u64,
    /// The cluster's limit on resources per stack.
    pub max_resources: u64,
    /// Size of the pool from which the names of external objects are drawn. All stacks share the
    /// pool, so their names can collide.
    pub object_names: u64,
    /// Percentage of resource pairs that have a dependency edge.
    pub density: u64,
    /// Percentage of resources with the `delete_first` replacement policy.
    pub delete_first: u64,
    /// Maximum number of concurrent calls per engine.
    pub capacity: u32,
    /// Limits the work that the state machine does per log entry. Sets both the number of queued
    /// resource changes that an entry processes and the number of dependents that it notifies.
    pub per_entry: u32,
    /// Overrides `per_entry` for queued resource changes.
    pub items_per_entry: Option<u32>,
    /// Fault injection rates.
    pub faults: Faults,
    /// The cluster's initial feature level. Only tests of old logs and of upgrades lower it.
    pub level: u32,
    /// The upgrade that happens during the run, if any.
    pub upgrade: Option<Upgrade>,
    /// How often the simulation picks a disruptive step, as a weight relative to the other kinds of
    /// step. Disruptive steps inject engine faults, expire leases or modify objects outside Anneal.
    pub disruption: u64,
    /// Whether changes take many log entries to propagate through a stack. If set, dependency
    /// graphs are dense and `per_entry`, the limit on work per log entry, is very low.
    pub deep: bool,
    /// If `true`, the simulated operators import existing objects.
    pub imports: bool,
    /// If `true`, plans record existing objects.
    pub records: bool,
    /// Whether revisions rename resources.
    pub renames: bool,
    /// Whether the run exercises hooks and signals. Resources may then pause at hooks, and the
    /// actions of the first type in `kinds` wait for an external signal.
    pub signals: bool,
    /// Whether operators abandon stacks, check stacks and mark objects unhealthy.
    pub operations: bool,
    /// Whether the run tests that objects are destroyed only with a user's consent.
    ///
    /// If set, providers may falsely demand a replacement or report an object as missing. The run
    /// also generates plans, automatic revisions and approvals.
    pub consent: bool,
    /// If `true`, most generated plans specify the exact actions and their order, as Terraform
    /// plans do.
    pub dictated_actions: bool,
    /// If `true`, Terraform configurations opt in to the replacement of lost creates.
    pub replaces_lost_creates: bool,
    /// If `true`, each stack is a dependency chain and each revision edits most of its resources.
    /// This makes the leader assign updates in batches (chunks).
    pub chains: bool,
    /// Number of steps to run before fault injection stops.
    pub steps: u64,
}

/// A raise of the cluster's feature level.
#[derive(Clone, Copy, Debug)]
pub struct Upgrade {
    /// The position of the step before which the level is raised.
    pub step: usize,
    /// The new level.
    pub level: u32,
}

/// Duration of an engine's lease, in milliseconds on the state machine's clock.
pub const LEASE_MS: u64 = 1_000;
/// Extra time that the leader waits after a lease ends before expiring the engine.
pub const MARGIN_MS: u64 = 200;

impl Config {
    /// Generates random simulation parameters. The same `seed` always gives the same parameters.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = SimRng::new(seed);
        let hosts = rng.between(1, 3);
        let kinds = (0..rng.between(1, 4))
            .map(|n| random_capabilities(n, &mut rng))
            .collect();
        let fault_free = rng.percent(15);
        let rate = |rng: &mut SimRng, max: u64| if fault_free { 0 } else { rng.below(max + 1) };
        let faults = Faults {
            fail_before_effect: rate(&mut rng, 15),
            partial_create: rate(&mut rng, 12),
            indeterminate: rate(&mut rng, 15),
            unhealthy: rate(&mut rng, 6),
            decline: rate(&mut rng, 6),
            stale: rate(&mut rng, 25),
            permanent: rate(&mut rng, 30),
            overrun: rate(&mut rng, 100),
            duplicate_report: rate(&mut rng, 25),
            ..Faults::default()
        };
        Config {
            kinds,
            members: (0..rng.between(1, 4))
                .map(|n| format!("h{}", n % hosts))
                .collect(),
            stacks: rng.between(1, 2),
            max_stack_size: rng.between(1, 7),
            max_resources: 1_000_000,
            object_names: rng.between(2, 8),
            density: rng.between(10, 60),
            delete_first: 15,
            capacity: 8,
            per_entry: if rng.percent(40) {
                rng.between(1, 4) as u32
            } else {
                10_000
            },
            items_per_entry: None,
            faults,
            level: NEWEST,
            upgrade: None,
            disruption: rate(&mut rng, 30),
            deep: false,
            imports: false,
            records: false,
            renames: false,
            signals: false,
            operations: false,
            consent: false,
            dictated_actions: false,
            replaces_lost_creates: false,
            chains: false,
            steps: rng.between(40, 260),
        }
        .maybe_deepen(seed)
        .maybe_lower_resource_limit(seed)
        .maybe_add_final_errors(seed)
    }

    /// Lets the simulated operators import existing objects.
    pub fn with_imports(mut self) -> Self {
        self.imports = true;
        self
    }

    /// Enables resource renames.
    pub fn with_renames(mut self) -> Self {
        self.renames = true;
        self
    }

    /// Enables hooks on resources, and makes the actions of the first simulated resource type wait
    /// for an external signal.
    pub fn with_signals(mut self) -> Self {
        self.signals = true;
        let first = &mut self.kinds[0];
        *first = ProviderCapabilities {
            name: std::mem::take(&mut first.name),
            host_bound: false,
            honours_keys: false,
            fences: false,
            id_is_name: false,
            can_probe: false,
            derived: true,
            lag_ms: 0,
            signals: true,
            replace_only: false,
            outlives_engine: false,
            scoped_ids: false,
            stateless: false,
        };
        self
    }

    /// Sets up the run so that replacing a resource often forces the replacement of its dependents.
    /// Dependency graphs become dense, and most resource types cannot be updated in place.
    pub fn with_replace_only_providers(mut self, seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0xa9e3);
        for kind in &mut self.kinds {
            kind.replace_only = rng.percent(70);
        }
        self.density = self.density.max(rng.between(30, 80));
        self.delete_first = 60;
        self
    }

    /// Sets up the run so that deletions often affect more instances than a log entry may examine.
    /// Changes are applied at once and faults are rare, so that stacks get far enough to replace
    /// objects that have dependents.
    pub fn with_deferred_instances(self, seed: u64) -> Self {
        let mut config = match seed % 4 {
            0 => self.with_consent(seed),
            1 => self.with_calls_that_outlive_engines(seed),
            2 => self.with_dictated_actions(seed),
            _ => self,
        };
        if !seed.is_multiple_of(3) {
            (config.faults, config.disruption) = (Faults::default(), 2);
        }
        Self {
            per_entry: 1,
            items_per_entry: Some(10_000),
            stacks: 1,
            max_stack_size: 7,
            max_resources: 1_000_000,
            object_names: 30,
            steps: 400,
            ..config.with_replace_only_providers(seed)
        }
    }

    /// Makes most resource types behave like Terraform plugins, whose calls keep running after the
    /// engine dies. Only the host that started such a call can determine the outcome.
    pub fn with_calls_that_outlive_engines(mut self, seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x0417);
        for kind in self.kinds.iter_mut().filter(|kind| !kind.derived) {
            if rng.percent(80) {
                *kind = ProviderCapabilities {
                    name: std::mem::take(&mut kind.name),
                    host_bound: false,
                    honours_keys: false,
                    fences: false,
                    can_probe: true,
                    lag_ms: 0,
                    outlives_engine: true,
                    ..kind.clone()
                };
            }
        }
        self
    }

    /// Makes physical ids unique only within a scope. Unrelated objects in different scopes can
    /// then have the same id.
    pub fn with_scoped_ids(mut self) -> Self {
        for kind in self.kinds.iter_mut().filter(|kind| !kind.derived) {
            // Enable `can_probe`, so that the provider determines the outcome of an interrupted
            // call. Otherwise an operator would have to identify the object. Operators supply only
            // an id, which is ambiguous without its scope.
            (kind.scoped_ids, kind.id_is_name, kind.can_probe) = (true, false, true);
        }
        self
    }

    /// Lets the simulated operators abandon stacks, request drift checks and mark objects as
    /// unhealthy.
    pub fn with_operations(mut self) -> Self {
        self.operations = true;
        self
    }

    /// Sets up the run to test that objects are destroyed only with a user's consent.
    ///
    /// The run generates plans, automatic revisions, approvals, and opt-in settings such as
    /// `allow_destructive_repair`. Providers sometimes falsely demand a replacement or report an
    /// object as missing.
    ///
    /// Most runs also get cascading replacements, renames, objects marked as unhealthy, imports or
    /// hooks.
    pub fn with_consent(mut self, seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0xc025);
        let features: [fn(Self, u64) -> Self; 6] = [
            Self::with_replace_only_providers,
            Self::with_calls_that_outlive_engines,
            |config, _| config.with_renames(),
            |config, _| config.with_operations(),
            |config, _| config.with_imports(),
            |config, _| config.with_signals(),
        ];
        for (feature, percent) in features.into_iter().zip([50, 20, 30, 40, 10, 10]) {
            if rng.percent(percent) {
                self = feature(self, seed);
            }
        }
        self.consent = true;
        self.max_stack_size = self.max_stack_size.max(rng.between(2, 8));
        for kind in &mut self.kinds {
            kind.stateless = rng.percent(25);
        }
        self.faults.false_replace = *rng.pick(&[0, 30, 100]).expect("the list is not empty");
        self.faults.false_not_found = rng.below(2) * 15;
        self
    }

    /// Like [`Self::with_consent`], but most changes are plans that prescribe the exact actions, as
    /// Terraform plans do.
    pub fn with_dictated_actions(self, seed: u64) -> Self {
        Self {
            dictated_actions: true,
            ..self.with_consent(seed)
        }
    }

    /// Like [`Self::with_dictated_actions`], with plugins whose lost creates may be replaced.
    pub fn with_replaced_creates(self, seed: u64) -> Self {
        let mut config = self.with_dictated_actions(seed);
        config.faults.indeterminate = 40;
        Self {
            replaces_lost_creates: true,
            ..config.with_calls_that_outlive_engines(seed)
        }
    }

    /// Like [`Self::with_dictated_actions`], with plans that also record existing objects.
    pub fn with_recorded_objects(self, seed: u64) -> Self {
        Self {
            records: true,
            ..self.with_dictated_actions(seed)
        }
    }

    /// Sets up the run to test batched updates. The leader often assigns a whole chain of dependent
    /// updates to an engine at once, as a chunk.
    ///
    /// Some seeds add another feature: hooks and signals, consent for destructive actions, or plans
    /// that list the exact actions to run.
    pub fn with_chains(mut self, seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0xc4a1);
        if rng.percent(40) {
            let first = &mut self.kinds[0];
            (first.derived, first.host_bound, first.id_is_name) = (true, false, false);
            (first.honours_keys, first.fences, first.can_probe) = (false, false, false);
        }
        self = match rng.below(6) {
            0 => self.with_signals(),
            1 => self.with_consent(seed),
            2 => self.with_dictated_actions(seed),
            _ => self,
        };
        Self {
            chains: true,
            stacks: 1,
            max_stack_size: rng.between(3, 7),
            object_names: 30,
            density: 10,
            ..self
        }
    }

    /// Runs the whole history at an old feature `level`, with the rules that replay an old log.
    pub fn at_level(mut self, level: u32) -> Self {
        self.level = level;
        if level < Feature::Permits.since() {
            self.faults.final_error = 0;
        }
        self
    }

    /// Starts the cluster at the feature level `first`, and raises it to the configured level at a
    /// step that depends on `seed`.
    pub fn upgraded_from(mut self, first: u32, seed: u64) -> Self {
        self.upgrade = Some(Upgrade {
            step: (seed / 5 % self.steps) as usize,
            level: self.level,
        });
        self.level = first;
        self
    }

    /// For three of eight seeds, lets providers report errors that are not retried.
    fn maybe_add_final_errors(mut self, seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x9e41);
        if rng.below(2) == 1 && !rng.percent(25) {
            self.faults.final_error = 30;
        }
        self
    }

    /// For every seventh seed, tests the rejection of oversized stacks. Lowers the cluster's limit
    /// on resources per stack to half of `max_stack_size`, so that some generated changes exceed
    /// the limit.
    fn maybe_lower_resource_limit(mut self, seed: u64) -> Self {
        if seed % 7 == 3 {
            self.max_resources = self.max_stack_size.div_ceil(2);
        }
        self
    }

    /// For every sixth seed, slows down the propagation of changes: dependency graphs are dense,
    /// and each log entry processes only a few queued items.
    ///
    /// This tests new changes, engine failures and restarts that occur while dependents are still
    /// being notified of an earlier change.
    fn maybe_deepen(mut self, seed: u64) -> Self {
        if seed % 6 != 5 {
            return self;
        }
        let mut rng = SimRng::new(seed ^ 0xdee9);
        self.deep = true;
        self.max_stack_size = rng.between(4, 9);
        self.density = rng.between(40, 95);
        self.per_entry = rng.between(1, 3) as u32;
        self.steps = rng.between(150, 350);
        for kind in &mut self.kinds {
            kind.host_bound |= !kind.derived && rng.percent(40);
        }
        if rng.percent(50) {
            let overrun = self.faults.overrun;
            self.faults = Faults {
                overrun,
                ..Faults::default()
            };
        }
        self
    }
}

fn random_capabilities(n: u64, rng: &mut SimRng) -> ProviderCapabilities {
    let derived = rng.percent(12);
    ProviderCapabilities {
        name: format!("T{n}"),
        host_bound: !derived && rng.percent(30),
        honours_keys: !derived && rng.percent(50),
        fences: !derived && rng.percent(35),
        id_is_name: !derived && rng.percent(25),
        can_probe: !derived && rng.percent(85),
        derived,
        lag_ms: if rng.percent(40) {
            rng.between(50, 800)
        } else {
            0
        },
        signals: false,
        replace_only: false,
        outlives_engine: false,
        scoped_ids: false,
        stateless: false,
    }
}
