//! Is a yes of the health check about this process, or about another that answers in its place?
//!
//! | who takes connections there | the check before the process was there | a yes counts |
//! |---|---|---|
//! | the process, or one that it has started | | at once |
//! | a process of another instance | no, from a gateway | at once: it passes questions on |
//! | a process of another instance | anything else | never |
//! | nobody that an engine has started, or it can't be told | no | at once |
//! | the same | yes | once it has said no in between, or when the process has run for all of its `timeout_seconds` |
//!
//! Kept beside the record: if an engine is lost while it waits, the next one judges by the same.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Told;
use super::health::{Health, No, Probe};
use super::listener::{Ear, Listener};
use crate::call::CallContext;
use crate::companion::Companion;

/// Who does not answer a check within this answers no question now.
const BEFORE_TIMEOUT: Duration = Duration::from_secs(1);

/// What is known of the answers to one check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Trial {
    probe: Probe,
    before: Before,
    said_no: bool,
    passed: Option<Passed>,
}

/// The answer while the process was not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Before {
    No,
    NoFromGateway,
    Yes,
}

/// How the process was found healthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Passed {
    Listens(Ear),
    OthersAnswer,
}

impl Trial {
    /// For a process that runs already, and of which nobody has asked before by this check.
    pub(super) fn new(health: &Health) -> Self {
        Self {
            probe: health.probe.clone(),
            before: Before::No,
            said_no: false,
            passed: None,
        }
    }

    /// Asks while the process is not there: whoever says yes now is another.
    pub(super) async fn begin(
        companion: &Companion,
        ctx: &CallContext,
        told: &Told,
        health: &Health,
    ) -> Self {
        let before = match health.ask(companion, ctx, told, BEFORE_TIMEOUT).await {
            Ok(_) => Before::Yes,
            Err(No { from_gateway, .. }) if from_gateway => Before::NoFromGateway,
            Err(_) => Before::No,
        };
        Self {
            before,
            ..Self::new(health)
        }
    }

    /// Whether it is about this check.
    pub(super) fn is_of(&self, health: &Health) -> bool {
        self.probe == health.probe
    }

    /// The check has said no while the process was there.
    pub(super) fn said_no(&mut self) {
        self.said_no = true;
    }

    /// Whether a yes was found to be about the process before, and nothing has changed in that.
    pub(super) fn has_passed(&self) -> bool {
        match &self.passed {
            None => false,
            Some(Passed::Listens(ear)) => ear.is_open(),
            Some(Passed::OthersAnswer) => true,
        }
    }

    /// Takes a yes from whoever listens. The error says why it does not count.
    pub(super) fn judge(&mut self, from: Listener, ran_all_its_time: bool) -> Result<(), String> {
        let listened = matches!(self.passed, Some(Passed::Listens(_)));
        let who = match from {
            Listener::Own(ear) => {
                self.passed = Some(Passed::Listens(ear));
                return Ok(());
            }
            Listener::OtherInstance(_) if self.before == Before::NoFromGateway => {
                self.passed = Some(Passed::OthersAnswer);
                return Ok(());
            }
            Listener::OtherInstance(who) => {
                return Err(format!("the answer is that of another: {who}"));
            }
            Listener::Stranger(who) if listened => {
                return Err(format!("another listens in its place now: {who}"));
            }
            Listener::Stranger(who) => format!(", by {who}"),
            Listener::NotKnown => String::new(),
        };
        if self.before != Before::Yes || self.said_no || ran_all_its_time {
            self.passed = Some(Passed::OthersAnswer);
            return Ok(());
        }
        Err(format!(
            "the check said yes before this process was there{who}, so its answer may be about another"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(before: Before) -> Trial {
        let health = Health {
            probe: Probe::Tcp("127.0.0.1:80".to_owned()),
            timeout: Duration::from_secs(1),
        };
        Trial {
            before,
            ..Trial::new(&health)
        }
    }

    #[test]
    fn the_answer_of_another_instance_counts_only_if_it_passes_questions_on() {
        let old = || Listener::OtherInstance("process 7 (httpd)".to_owned());
        for before in [Before::No, Before::Yes] {
            let mut trial = trial(before);
            trial.said_no();
            let refused = trial.judge(old(), true).unwrap_err();
            assert!(refused.ends_with("another: process 7 (httpd)"), "{refused}");
            assert!(!trial.has_passed());
        }
        assert_eq!(trial(Before::NoFromGateway).judge(old(), false), Ok(()));
    }

    #[test]
    fn a_yes_that_was_there_before_counts_after_a_no_or_after_all_the_time_there_is() {
        for from in [
            Listener::NotKnown,
            Listener::Stranger("process 7 (httpd)".to_owned()),
        ] {
            assert_eq!(trial(Before::No).judge(from.clone(), false), Ok(()));
            let mut trial = trial(Before::Yes);
            assert!(trial.judge(from.clone(), false).is_err());
            assert_eq!(trial.clone().judge(from.clone(), true), Ok(()));
            trial.said_no();
            assert_eq!(trial.judge(from, false), Ok(()));
            assert!(trial.has_passed());
        }
    }
}
