//! Per-type rate and concurrency limits, which protect the external system behind a provider.
//!
//! Time is passed in as an argument. The state is not persisted: a new leader starts with one
//! second of budget and counts the actions that are already running.

use std::collections::BTreeMap;

use anneal_provider_core::{Limits, Registry};
use anneal_statemachine::id::Text;

use crate::budget::TokenBucket;

/// Minimum delay between scheduling passes while a rate limit is exhausted. Lets the token bucket
/// refill, so that several actions can start in a single log entry.
const MIN_WAIT_MS: u64 = 20;

/// Limiter state of all types that have a limit.
#[derive(Debug, Default)]
pub struct RateLimits {
    limited: BTreeMap<Text, TypeLimiter>,
}

#[derive(Debug)]
struct TypeLimiter {
    limits: Limits,
    budget: Option<TokenBucket>,
    /// Number of actions that may start now under the rate limit, ignoring the concurrency limit.
    available: usize,
    running: usize,
    /// Whether the rate limit held back work in the last scheduling pass.
    throttled: bool,
}

impl RateLimits {
    /// Creates limiters for the types in `registry` that declare limits.
    pub fn new(registry: &Registry) -> Self {
        let schemas = registry.schemas();
        Self::from_limits(schemas.map(|schema| (schema.name.as_str(), schema.limits)))
    }

    fn from_limits<'a>(types: impl Iterator<Item = (&'a str, Limits)>) -> Self {
        let limited = |(name, limits): (&str, Limits)| {
            let limited = TypeLimiter {
                budget: limits
                    .max_calls_per_second
                    .map(|max| TokenBucket::new(max.into(), 0)),
                available: usize::MAX,
                running: 0,
                throttled: false,
                limits,
            };
            (Text::from(name), limited)
        };
        let limits = types.filter(|(_, limits)| *limits != Limits::default());
        Self {
            limited: limits.map(limited).collect(),
        }
    }

    /// Sets the limits of a resource type that a worker provides. Starts counting the type's
    /// running actions even if `limits` is empty, because a later call may set a limit.
    pub fn declare(&mut self, type_name: &str, limits: Limits) {
        match self.limited.get_mut(type_name) {
            Some(limited) => limited.limits = limits,
            None => {
                let limited = TypeLimiter {
                    limits,
                    budget: None,
                    available: usize::MAX,
                    running: 0,
                    throttled: false,
                };
                self.limited.insert(type_name.into(), limited);
            }
        }
    }

    /// Refills each type's token bucket at the start of a scheduling pass.
    pub fn refill(&mut self, now_ms: u64) {
        for limited in self.limited.values_mut() {
            limited.throttled = false;
            if let Some(budget) = &mut limited.budget {
                limited.available = budget.available(now_ms);
            }
        }
    }

    /// Returns how many more actions of this type may start in the current selection.
    pub fn allowance(&mut self, type_name: &str) -> usize {
        let Some(limited) = self.limited.get_mut(type_name) else {
            return usize::MAX;
        };
        limited.throttled |= limited.available == 0;
        let max = limited.limits.max_concurrent_calls;
        let idle = max.map_or(usize::MAX, |max| {
            usize::try_from(max)
                .unwrap_or(usize::MAX)
                .saturating_sub(limited.running)
        });
        limited.available.min(idle)
    }

    /// Charges one action to the type's rate budget.
    pub fn spend(&mut self, type_name: &str) {
        if let Some(limited) = self.limited.get_mut(type_name)
            && let Some(budget) = &mut limited.budget
        {
            budget.spend(1);
            limited.available = limited.available.saturating_sub(1);
        }
    }

    /// Increments the type's count of running actions.
    pub fn action_started(&mut self, type_name: &str) {
        if let Some(limited) = self.limited.get_mut(type_name) {
            limited.running += 1;
        }
    }

    /// Decrements the type's count of running actions.
    pub fn action_ended(&mut self, type_name: &str) {
        if let Some(limited) = self.limited.get_mut(type_name) {
            limited.running = limited.running.saturating_sub(1);
        }
    }

    /// Returns the time until a throttled type may start another action, or `None` if no rate limit
    /// was reached in the last scheduling pass.
    pub fn wait_ms(&self) -> Option<u64> {
        let throttled = self.limited.values().filter(|limited| limited.throttled);
        let waits = throttled.filter_map(|limited| Some(limited.budget.as_ref()?.wait_ms()));
        waits.min().map(|wait_ms| wait_ms.max(MIN_WAIT_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TYPE: &str = "T";

    fn rates(per_second: Option<u32>, concurrent: Option<u32>) -> RateLimits {
        let limits = Limits {
            max_calls_per_second: per_second,
            max_concurrent_calls: concurrent,
            ..Limits::default()
        };
        RateLimits::from_limits([(TYPE, limits), ("Free", Limits::default())].into_iter())
    }

    /// Starts as many actions as the limits allow, and returns their number.
    fn begin(rates: &mut RateLimits, now_ms: u64) -> usize {
        rates.refill(now_ms);
        let mut begun = 0;
        while rates.allowance(TYPE) > 0 {
            rates.spend(TYPE);
            rates.action_started(TYPE);
            begun += 1;
        }
        begun
    }

    #[test]
    fn rate_limit_is_enforced_and_reports_wait_time() {
        let mut rates = rates(Some(10), None);
        assert_eq!(
            begin(&mut rates, 0),
            10,
            "the initial burst is one second of budget"
        );
        assert_eq!(rates.wait_ms(), Some(100));
        assert_eq!(begin(&mut rates, 99), 0);
        assert_eq!(begin(&mut rates, 350), 3);
        assert_eq!(
            begin(&mut rates, 60_000),
            10,
            "idle time does not increase the burst"
        );
        rates.refill(70_000);
        assert_eq!(rates.wait_ms(), None, "no work is throttled");
        assert_eq!(rates.allowance("Free"), usize::MAX);
    }

    #[test]
    fn concurrency_limit_is_enforced() {
        let mut rates = rates(None, Some(2));
        assert_eq!(begin(&mut rates, 0), 2);
        assert_eq!(begin(&mut rates, 60_000), 0);
        assert_eq!(
            rates.wait_ms(),
            None,
            "waiting does not lift a concurrency limit"
        );
        rates.action_ended(TYPE);
        assert_eq!(begin(&mut rates, 60_000), 1);
    }

    #[test]
    fn worker_type_limit_can_change_while_actions_run() {
        let mut rates = RateLimits::default();
        let limits = |max| Limits {
            max_concurrent_calls: max,
            ..Limits::default()
        };
        rates.declare(TYPE, limits(None));
        rates.refill(0);
        assert_eq!(rates.allowance(TYPE), usize::MAX);
        rates.action_started(TYPE);
        rates.declare(TYPE, limits(Some(3)));
        assert_eq!(begin(&mut rates, 0), 2);
    }
}
