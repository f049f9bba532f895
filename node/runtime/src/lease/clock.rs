//! The monotonic clock used for leases, which keeps running during system suspend.
//!
//! `Instant` must not be used for leases. It stops while the machine is suspended, so a resumed
//! engine would consider an expired lease to be valid.

use std::io;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;

pub use anneal_provider_core::BootTime;

/// Saturating millisecond arithmetic on the lease clock.
pub trait BootTimeExt {
    /// Returns the time `ms` milliseconds later.
    #[must_use]
    fn plus_ms(self, ms: u64) -> Self;
    /// Returns the time `ms` milliseconds earlier, saturating at boot.
    #[must_use]
    fn minus_ms(self, ms: u64) -> Self;
    /// Returns the milliseconds elapsed since `earlier`, or 0 if `earlier` is later than `self`.
    fn since_ms(self, earlier: Self) -> u64;
}

impl BootTimeExt for BootTime {
    fn plus_ms(self, ms: u64) -> Self {
        Self {
            boot_ms: self.boot_ms.saturating_add(ms),
        }
    }

    fn minus_ms(self, ms: u64) -> Self {
        Self {
            boot_ms: self.boot_ms.saturating_sub(ms),
        }
    }

    fn since_ms(self, earlier: Self) -> u64 {
        self.boot_ms.saturating_sub(earlier.boot_ms)
    }
}

/// A timer on the [`BootTime`] clock, which also fires correctly across system suspend.
#[derive(Debug)]
pub struct BootTimer(AsyncFd<std::os::fd::OwnedFd>);

impl BootTimer {
    /// Creates a kernel timer. Must be called within a Tokio runtime.
    ///
    /// # Errors
    ///
    /// Returns an error if the process has run out of file descriptors.
    #[allow(
        deprecated,
        reason = "an owned descriptor stays valid while it is registered; the replacement API is unsafe"
    )]
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let fd = timerfd_create(TimerfdClockId::Boottime, flags)?;
        Ok(Self(AsyncFd::new(fd)?))
    }

    /// Waits until `deadline`, returning immediately if it has passed. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// Returns an error if the kernel timer fails, which is not expected.
    pub async fn until(&self, deadline: BootTime) -> io::Result<()> {
        // A value of zero would disarm the timer instead of firing it.
        let ms = deadline.boot_ms.max(1);
        let spec = Itimerspec {
            it_interval: Timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: Timespec {
                tv_sec: (ms / 1_000).try_into().unwrap_or(i64::MAX),
                tv_nsec: ((ms % 1_000) * 1_000_000).try_into().unwrap_or(0),
            },
        };
        timerfd_settime(self.0.get_ref(), TimerfdTimerFlags::ABSTIME, &spec)?;
        while BootTime::now() < deadline {
            let mut ready = self.0.readable().await?;
            let mut expirations = [0_u8; 8];
            match rustix::io::read(self.0.get_ref(), &mut expirations) {
                Ok(_) => break,
                // Spurious wake-up: the descriptor was marked readable before the timer was
                // re-armed. Keep waiting.
                Err(rustix::io::Errno::AGAIN) => ready.clear_ready(),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timer_fires_at_deadline_and_can_be_reset() {
        let timer = BootTimer::new().expect("timer is created");
        let far = BootTime::now().plus_ms(60_000);
        let timed_out =
            tokio::time::timeout(std::time::Duration::from_millis(5), timer.until(far)).await;
        assert!(timed_out.is_err(), "the timer must not fire early");
        let near = BootTime::now().plus_ms(20);
        timer.until(near).await.expect("timer fires");
        assert!(BootTime::now() >= near);
        timer
            .until(near)
            .await
            .expect("a past deadline returns immediately");
    }
}
