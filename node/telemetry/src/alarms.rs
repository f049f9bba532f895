//! What a member has noticed, and somebody should see to before it does harm.
//!
//! An alarm stands for as long as its cause does. One whose cause is over in a moment stands until a person clears it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::clock::now_ms;

/// The name by which operators select this module's events in `ANNEAL_LOG`.
const LOG_TARGET: &str = "anneal_node::seen::alarms";

/// Something to see to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// What it is about: one word that never changes.
    pub name: &'static str,
    /// Since when, in milliseconds since 1970.
    pub since_ms: u64,
    /// What was found, and what to do.
    pub text: String,
}

/// The alarms of one member; clones share them.
#[derive(Clone, Debug, Default)]
pub struct Alarms(Arc<Mutex<BTreeMap<&'static str, Alarm>>>);

impl Alarms {
    /// Tells of something, in the log too if it is new.
    pub fn raise(&self, name: &'static str, text: String) {
        let mut all = self.lock();
        if let Some(known) = all.get_mut(name) {
            known.text = text;
            return;
        }
        crate::warn!(target: LOG_TARGET, alarm = name, "{text}");
        let since_ms = now_ms();
        let alarm = Alarm {
            name,
            since_ms,
            text,
        };
        all.insert(name, alarm);
    }

    /// It is over, or a person has seen it. Whether it was there.
    pub fn clear(&self, name: &str) -> bool {
        let was = self.lock().remove(name).is_some();
        if was {
            crate::info!(target: LOG_TARGET, alarm = name, "over");
        }
        was
    }

    /// Raises it or clears it.
    pub fn set(&self, name: &'static str, found: Option<String>) {
        match found {
            Some(text) => self.raise(name, text),
            None => drop(self.clear(name)),
        }
    }

    /// All of them, by name.
    pub fn all(&self) -> Vec<Alarm> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Alarm>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_keeps_its_beginning_for_as_long_as_it_stands() {
        let alarms = Alarms::default();
        alarms.raise("disk_low", "3 GiB are free".into());
        let since = alarms.all()[0].since_ms;
        alarms.set("disk_low", Some("2 GiB are free".into()));
        assert_eq!(alarms.all()[0].text, "2 GiB are free");
        assert_eq!(alarms.all()[0].since_ms, since);
        alarms.set("disk_low", None);
        assert_eq!(alarms.all(), []);
        assert!(!alarms.clear("disk_low"));
    }
}
