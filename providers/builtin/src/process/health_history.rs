//! Decides whether a successful health check came from the supervised process or from another
//! listener.
//!
//! The check runs once before the process starts, as a baseline. Whether a later success is trusted
//! depends on that baseline and on who owns the port:
//!
//! | port owner | baseline result | a success is trusted |
//! |---|---|---|
//! | the process or a descendant | any | immediately |
//! | another instance | 5xx status | immediately |
//! | another instance | any other result | never |
//! | unmanaged or unknown | failure | immediately |
//! | unmanaged or unknown | success | after a failed check, or after `timeout_seconds` of uptime |
//!
//! If another instance answers with 5xx until this process starts, that instance is assumed to be a
//! reverse proxy in front of this process.
//!
//! The history is stored in the process record, so that another engine reaches the same decision if
//! the waiting engine dies.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ProcessSpec;
use super::health::{HealthCheck, HealthCheckFailure, HealthProbe};
use super::listener::{ListeningSocket, PortOwner};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::companion::Companion;

/// Timeout for the health check that runs before the process starts, to detect whether another
/// process already responds.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(1);

/// The past results of a process's health check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HealthHistory {
    probe: HealthProbe,
    before: BaselineResult,
    #[serde(rename = "said_no")]
    failed_check: bool,
    passed: Option<HealthEvidence>,
}

/// The result of a health check that is run before starting the process, to detect whether another
/// process already answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum BaselineResult {
    No,
    NoFromGateway,
    Yes,
}

/// The reason for trusting a successful health check. A reason is needed because an unrelated
/// process may be answering on the same port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum HealthEvidence {
    Listens(ListeningSocket),
    OthersAnswer,
}

impl HealthHistory {
    /// Creates the history for a process that is already running.
    ///
    /// Assumes that no other process was answering the health check before this process started.
    /// For a process that has not started yet, use `with_baseline`, which tests that assumption.
    pub(super) fn new(health: &HealthCheck) -> Self {
        Self {
            probe: health.probe.clone(),
            before: BaselineResult::No,
            failed_check: false,
            passed: None,
        }
    }

    /// Creates a history that starts with a health check made before the process is launched. If
    /// that check succeeds, an unrelated process is responding, and later successes may be
    /// misleading.
    pub(super) async fn with_baseline(
        companion: &Companion,
        ctx: &CallContext,
        spec: &ProcessSpec,
        health: &HealthCheck,
    ) -> Self {
        let before = match health.run(companion, ctx, spec, BASELINE_TIMEOUT).await {
            Ok(_) => BaselineResult::Yes,
            Err(HealthCheckFailure { from_gateway, .. }) if from_gateway => {
                BaselineResult::NoFromGateway
            }
            Err(_) => BaselineResult::No,
        };
        Self {
            before,
            ..Self::new(health)
        }
    }

    /// Returns `true` if this history belongs to a health check that tests the same target as
    /// `health`, such as the same URL, port or command.
    pub(super) fn is_for(&self, health: &HealthCheck) -> bool {
        self.probe == health.probe
    }

    /// Records that a check failed while the process was running.
    pub(super) fn record_failed_check(&mut self) {
        self.failed_check = true;
    }

    /// Returns `true` if this process is known to have passed a health check. If the check was
    /// trusted because the process owned the listening socket, that socket must still be open.
    pub(super) fn has_passed(&self) -> bool {
        match &self.passed {
            None => false,
            Some(HealthEvidence::Listens(ear)) => ear.is_open(),
            Some(HealthEvidence::OthersAnswer) => true,
        }
    }

    /// Decides whether a successful check proves that this process is healthy, given the `owner` of
    /// the port that responded. If not, the error explains why.
    pub(super) fn accept_success(
        &mut self,
        owner: PortOwner,
        timeout_elapsed: bool,
    ) -> Result<(), String> {
        let listened = matches!(self.passed, Some(HealthEvidence::Listens(_)));
        let description = match owner {
            PortOwner::Own(ear) => {
                self.passed = Some(HealthEvidence::Listens(ear));
                return Ok(());
            }
            PortOwner::OtherInstance(_) if self.before == BaselineResult::NoFromGateway => {
                self.passed = Some(HealthEvidence::OthersAnswer);
                return Ok(());
            }
            PortOwner::OtherInstance(description) => {
                return Err(format!(
                    "the health check was answered by another process, not by this resource's \
                     process: {description}"
                ));
            }
            PortOwner::Unmanaged(description) if listened => {
                return Err(format!(
                    "another process is now listening on the port: {description}"
                ));
            }
            PortOwner::Unmanaged(description) => format!(" (answered by {description})"),
            PortOwner::Unknown => String::new(),
        };
        if self.before != BaselineResult::Yes || self.failed_check || timeout_elapsed {
            self.passed = Some(HealthEvidence::OthersAnswer);
            return Ok(());
        }
        Err(format!(
            "the health check already passed before this process started{description}, so \
             the response may come from another process"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history_with(before: BaselineResult) -> HealthHistory {
        let health = HealthCheck {
            probe: HealthProbe::Tcp("127.0.0.1:80".to_owned()),
            timeout: Duration::from_secs(1),
        };
        HealthHistory {
            before,
            ..HealthHistory::new(&health)
        }
    }

    #[test]
    fn other_instance_counts_only_as_gateway() {
        let old = || PortOwner::OtherInstance("process 7 (httpd)".to_owned());
        for before in [BaselineResult::No, BaselineResult::Yes] {
            let mut trial = history_with(before);
            trial.record_failed_check();
            let refused = trial.accept_success(old(), true).unwrap_err();
            assert!(
                refused.ends_with("not by this resource's process: process 7 (httpd)"),
                "{refused}"
            );
            assert!(!trial.has_passed());
        }
        assert_eq!(
            history_with(BaselineResult::NoFromGateway).accept_success(old(), false),
            Ok(())
        );
    }

    #[test]
    fn preexisting_success_counts_after_failure_or_timeout() {
        for owner in [
            PortOwner::Unknown,
            PortOwner::Unmanaged("process 7 (httpd)".to_owned()),
        ] {
            assert_eq!(
                history_with(BaselineResult::No).accept_success(owner.clone(), false),
                Ok(())
            );
            let mut trial = history_with(BaselineResult::Yes);
            assert!(trial.accept_success(owner.clone(), false).is_err());
            assert_eq!(trial.clone().accept_success(owner.clone(), true), Ok(()));
            trial.record_failed_check();
            assert_eq!(trial.accept_success(owner, false), Ok(()));
            assert!(trial.has_passed());
        }
    }
}
