//! Token bucket rate limiter.
//!
//! The current time is passed in as an argument. The limiter does not depend on the kind of
//! operation being limited.

/// Number of fractional units per token, for operations that cost less than a whole token.
pub(crate) const PARTS_PER_TOKEN: usize = 1_000;

/// Token bucket that refills at `per_second` tokens per second. Bursts are limited to one second's
/// worth of tokens.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    per_second: u64,
    /// Available tokens, in thousandths.
    milli_tokens: u64,
    filled_at_ms: u64,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(crate) fn new(per_second: u64, now_ms: u64) -> Self {
        Self {
            per_second,
            milli_tokens: per_second * 1_000,
            filled_at_ms: now_ms,
        }
    }

    /// Refills the bucket and returns the number of whole tokens available.
    pub(crate) fn available(&mut self, now_ms: u64) -> usize {
        self.available_parts(now_ms) / PARTS_PER_TOKEN
    }

    /// Refills the bucket and returns the available tokens in thousandths.
    pub(crate) fn available_parts(&mut self, now_ms: u64) -> usize {
        let elapsed_ms = now_ms.saturating_sub(self.filled_at_ms);
        self.filled_at_ms = now_ms;
        let filled = self
            .milli_tokens
            .saturating_add(elapsed_ms.saturating_mul(self.per_second));
        self.milli_tokens = filled.min(self.per_second * 1_000);
        usize::try_from(self.milli_tokens).unwrap_or(usize::MAX)
    }

    /// Consumes `count` whole tokens.
    pub(crate) fn spend(&mut self, count: usize) {
        self.spend_parts(count.saturating_mul(PARTS_PER_TOKEN));
    }

    /// Consumes `count` thousandths of a token.
    pub(crate) fn spend_parts(&mut self, count: usize) {
        let spent = u64::try_from(count).unwrap_or(u64::MAX);
        self.milli_tokens = self.milli_tokens.saturating_sub(spent);
    }

    /// Returns the time in milliseconds until a whole token is available.
    pub(crate) fn wait_ms(&self) -> u64 {
        if self.per_second == 0 {
            return u64::MAX;
        }
        let missing = 1_000_u64.saturating_sub(self.milli_tokens);
        missing.div_ceil(self.per_second)
    }
}

/// A [`TokenBucket`] that pauses whenever it runs out, so that throttled work runs in batches and
/// shares the cost of wake-ups and messages. Tokens accumulate during the pause.
#[derive(Debug)]
pub(crate) struct BatchingBucket {
    bucket: TokenBucket,
    pause_ms: u64,
    resumes_at_ms: u64,
}

impl BatchingBucket {
    /// Creates a full bucket. `pause_ms` is how long callers must wait once the tokens run out.
    /// Keep the pause well below a second: the bucket holds only a second's worth of tokens, so a
    /// longer pause would lower the rate.
    pub(crate) fn new(per_second: u64, pause_ms: u64) -> Self {
        Self {
            bucket: TokenBucket::new(per_second, 0),
            pause_ms,
            resumes_at_ms: 0,
        }
    }

    /// Returns the available tokens, in thousandths. If the bucket is paused or holds less than a
    /// whole token, returns `Err` with the number of milliseconds to wait.
    pub(crate) fn available_parts(&mut self, now_ms: u64) -> Result<usize, u64> {
        if now_ms >= self.resumes_at_ms {
            let parts = self.bucket.available_parts(now_ms);
            if parts >= PARTS_PER_TOKEN {
                return Ok(parts);
            }
            self.resumes_at_ms = now_ms.saturating_add(self.bucket.wait_ms().max(self.pause_ms));
        }
        Err(self.resumes_at_ms - now_ms)
    }

    /// Consumes `count` thousandths of a token.
    pub(crate) fn spend_parts(&mut self, count: usize) {
        self.bucket.spend_parts(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batching_keeps_the_rate_with_fewer_wakeups() {
        let mut budget = BatchingBucket::new(400, 125);
        let mut starts = Vec::new();
        for now_ms in 0..=10_000 {
            while budget.available_parts(now_ms).is_ok() {
                budget.spend_parts(PARTS_PER_TOKEN);
                starts.push(now_ms);
            }
        }
        assert_eq!(starts.len(), 400 + 4_000);
        starts.dedup();
        assert_eq!(starts.len(), 1 + 80);
    }

    #[test]
    fn sustained_rate_stays_within_limit() {
        let mut budget = TokenBucket::new(100, 0);
        let mut count = 0;
        for now_ms in 0..10_000 {
            let now = budget.available(now_ms);
            budget.spend(now);
            count += now;
        }
        assert!(
            (1_000..=1_100).contains(&count),
            "{count} operations started in ten seconds"
        );
        let last = budget.available(10_000);
        budget.spend(last);
        assert!((1..=10).contains(&budget.wait_ms()));
    }
}
