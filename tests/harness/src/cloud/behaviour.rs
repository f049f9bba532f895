//! Fault injection settings of the simulated cloud.

use serde::{Deserialize, Serialize};

use crate::SeededRng;

/// A fault injected into a single call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// The effect and the response are delayed, but arrive before the caller's timeout.
    Slow,
    /// Responds with 500 without applying the call.
    FailBefore,
    /// Applies the call, then responds with 500.
    FailAfter,
    /// Responds with 429 without applying the call.
    Throttle,
    /// Neither applies the call nor responds in time.
    Hang,
    /// Does not respond in time, and applies the call after the caller has given up.
    LandLate,
}

impl Fault {
    /// All call faults.
    pub const ALL: [Self; 6] = [
        Self::Slow,
        Self::FailBefore,
        Self::FailAfter,
        Self::Throttle,
        Self::Hang,
        Self::LandLate,
    ];
}

/// The rate of each fault, in thousandths of all calls, and the guarantees that the cloud honours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Behaviour {
    /// The seed for choosing faults.
    pub seed: u64,
    /// Rate of [`Fault::Slow`].
    pub slow: u64,
    /// Rate of [`Fault::FailBefore`].
    pub fail_before: u64,
    /// Rate of [`Fault::FailAfter`].
    pub fail_after: u64,
    /// Rate of [`Fault::Throttle`].
    pub throttle: u64,
    /// Rate of [`Fault::Hang`].
    pub hang: u64,
    /// Rate of [`Fault::LandLate`], which applies a call after the caller has given up. Only calls
    /// with a fencing token get this fault, because the cloud needs the token to reject an outdated
    /// call.
    pub land_late: u64,
    /// Maximum extra delay of a slow call, in milliseconds.
    pub slow_ms: u64,
    /// Delay before a late call takes effect, in milliseconds.
    pub late_ms: u64,
    /// Base latency of every call, in milliseconds.
    pub pace_ms: u64,
    /// Whether each idempotency key has at most one effect.
    pub honours_keys: bool,
    /// Whether to reject fencing tokens that are smaller than a token already seen.
    pub fences: bool,
}

impl Behaviour {
    /// Returns settings that inject no faults.
    pub fn reliable() -> Self {
        Self {
            seed: 0,
            slow: 0,
            fail_before: 0,
            fail_after: 0,
            throttle: 0,
            hang: 0,
            land_late: 0,
            slow_ms: 500,
            late_ms: 5_000,
            pace_ms: 0,
            honours_keys: true,
            fences: true,
        }
    }

    /// Returns settings that inject every kind of fault.
    pub fn faulty(seed: u64) -> Self {
        Self {
            seed,
            slow: 60,
            fail_before: 25,
            fail_after: 35,
            throttle: 25,
            hang: 10,
            land_late: 20,
            pace_ms: 100,
            ..Self::reliable()
        }
    }

    /// Makes the cloud ignore idempotency keys and fencing tokens. Also makes more calls take
    /// effect after their caller has given up.
    #[must_use]
    pub fn without_guarantees(self) -> Self {
        Self {
            land_late: 120,
            honours_keys: false,
            fences: false,
            ..self
        }
    }

    /// Returns each fault with its rate in thousandths of all calls.
    pub(super) fn rates(&self) -> [(Fault, u64); 6] {
        [
            (Fault::Slow, self.slow),
            (Fault::FailBefore, self.fail_before),
            (Fault::FailAfter, self.fail_after),
            (Fault::Throttle, self.throttle),
            (Fault::Hang, self.hang),
            (Fault::LandLate, self.land_late),
        ]
    }

    /// Chooses the fault, if any, to inject into the next call.
    pub fn draw(&self, chance: &mut SeededRng) -> Option<Fault> {
        let mut drawn = chance.between(0, 1000);
        for (fault, rate) in self.rates() {
            if drawn < rate {
                return Some(fault);
            }
            drawn -= rate;
        }
        None
    }
}
