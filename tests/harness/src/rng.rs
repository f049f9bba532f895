//! A seeded random number generator. Implemented here so that recorded seeds stay reproducible
//! across dependency upgrades.

/// A SplitMix64 generator (Steele, Lea, Flood: "Fast splittable pseudorandom number generators",
/// 2014).
#[derive(Clone, Debug)]
pub struct SeededRng {
    state: u64,
}

impl SeededRng {
    /// Creates a generator. Equal seeds produce equal sequences.
    pub fn from_seed(seed: u64) -> Self {
        Self { state: seed }
    }

    /// Derives a new generator whose sequence is unaffected by later draws from `self`.
    pub fn split(&mut self) -> Self {
        Self::from_seed(self.next())
    }

    /// Returns the next random `u64`.
    #[allow(
        clippy::should_implement_trait,
        reason = "the sequence is infinite, so `Option` is unnecessary"
    )]
    pub fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number in `low..high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        assert!(low < high, "the range {low}..{high} is empty");
        low + self.next() % (high - low)
    }

    /// Returns `true` with probability `of_thousand / 1000`.
    pub fn per_mille(&mut self, of_thousand: u64) -> bool {
        self.between(0, 1000) < of_thousand
    }

    /// Returns a random element, or `None` if the slice is empty.
    pub fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() {
            return None;
        }
        items.get(usize::try_from(self.between(0, items.len() as u64)).ok()?)
    }

    /// Shuffles the slice in place.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let other = usize::try_from(self.between(0, last as u64 + 1)).unwrap_or(0);
            items.swap(last, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_produces_stable_sequence() {
        let mut rng = SeededRng::from_seed(7);
        assert_eq!(
            [rng.next(), rng.next()],
            [7_191_089_600_892_374_487, 309_689_372_594_955_804]
        );
    }
}
