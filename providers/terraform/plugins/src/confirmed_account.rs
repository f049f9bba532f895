//! Remembers the account in which a plugin has just found objects, so that a large destroy need not
//! read every object before deleting it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_provider_core::BootTime;

/// Number of deletions that check the account before further ones rely on those checks. A small
/// change thus still checks every object.
const CHECKS: u32 = 3;
/// How long the checks hold. A running plugin can renew its credentials, perhaps with those of
/// another account.
const VALID_FOR: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct ConfirmedAccount(Mutex<Option<Checks>>);

struct Checks {
    account: String,
    count: u32,
    valid_until: BootTime,
}

impl Checks {
    fn are_of(&self, account: &str) -> bool {
        self.account == account && !self.valid_until.has_passed()
    }
}

impl ConfirmedAccount {
    /// Records that the plugin has found an object in the expected `account`.
    pub(crate) fn confirm(&self, account: &str) {
        match &mut *self.lock() {
            Some(checks) if checks.are_of(account) => checks.count += 1,
            other => {
                *other = Some(Checks {
                    account: account.to_owned(),
                    count: 1,
                    valid_until: BootTime::now().after(VALID_FOR),
                });
            }
        }
    }

    pub(crate) fn withdraw(&self) {
        *self.lock() = None;
    }

    pub(crate) fn is(&self, account: &str) -> bool {
        (self.lock().iter()).any(|checks| checks.are_of(account) && checks.count >= CHECKS)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Checks>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmation_takes_several_checks_and_covers_one_account() {
        let account = ConfirmedAccount::default();
        for _ in 0..CHECKS {
            assert!(!account.is("a"));
            account.confirm("a");
        }
        assert!(account.is("a") && !account.is("b"));
        account.withdraw();
        assert!(!account.is("a"));
    }
}
