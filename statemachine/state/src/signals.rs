//! In-memory metadata of the signals that an instance has received. Payloads are only stored in
//! rows.

use anneal_model::id::Text;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Signals {
    /// Payload size in bytes, by signal id.
    sizes: BTreeMap<Text, usize>,
    bytes: usize,
    /// Log index of the most recent signal.
    pub last: u64,
}

impl Signals {
    pub fn insert(&mut self, id: Text, size: usize, index: u64) {
        self.bytes += size;
        self.bytes -= self.sizes.insert(id, size).unwrap_or(0);
        self.last = self.last.max(index);
    }

    /// Returns the number of stored signals and their total size in bytes, excluding signal `id`.
    pub fn usage_excluding(&self, id: &Text) -> (usize, usize) {
        match self.sizes.get(id) {
            Some(size) => (self.sizes.len() - 1, self.bytes - size),
            None => (self.sizes.len(), self.bytes),
        }
    }

    /// Generates a signal id from the next unused number.
    pub fn next_id(&self) -> Text {
        let mut numbers = self.sizes.len() + 1..;
        let free = numbers.find_map(|number| {
            let id = Text::from(number.to_string());
            (!self.sizes.contains_key(&id)).then_some(id)
        });
        free.expect("a finite set of signals leaves a number unused")
    }

    pub fn into_ids(self) -> impl Iterator<Item = Text> {
        self.sizes.into_keys()
    }
}
