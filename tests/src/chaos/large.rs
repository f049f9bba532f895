//! A stack so large that a change of it is taken in over several entries: where builds may differ in how they do that, it is
//! being taken in while one takes the place of another.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use anneal_client::{RequestId, StackName};

use super::{
    content::{Dialect, Item},
    finish::lock,
    history::{Asked, Done},
    load::{PATIENT, Story, ask, send},
    record::now_ns,
    run::Run,
};
use crate::cloud::now_us;

/// Its name.
pub(super) const LARGE: &str = "large";

/// Objects that it has: more than any build takes in with one entry.
const OBJECTS: u64 = 1_200;

impl Run {
    /// Asks for it, each object with another value than it had.
    pub(super) async fn change_large(&self) {
        let Some(story) = self.story_of(LARGE) else {
            return;
        };
        let round = lock(&story).done.len() as u64;
        let object = |number| {
            let item = Item {
                value: round * OBJECTS + number,
                needs: BTreeSet::new(),
                mutable: true,
                dialect: Dialect::Fenced,
            };
            (format!("r{number}"), item)
        };
        let asked = Asked::Up((0..OBJECTS).map(object).collect());
        let (request, name) = (RequestId::fresh(), StackName::new(LARGE));
        let (asked_us, called_ns) = (now_us(), now_ns());
        let sent = send(&self.client, &self.outside, &name, &asked, None, &request);
        let outcome = ask(PATIENT, sent).await;
        lock(&story).take(Done {
            asked_us,
            answered_us: now_us(),
            called_ns,
            returned_ns: now_ns(),
            request_id: request.to_string(),
            asked,
            outcome,
            is_settled_late: false,
        });
    }

    fn story_of(&self, stack: &str) -> Option<Arc<Mutex<Story>>> {
        let mut stories = self.stories.iter();
        stories.find(|story| lock(story).stack == stack).cloned()
    }
}
