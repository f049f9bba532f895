//! Submits changes to a stack so large that each change spans several log entries.
//!
//! Different releases may split a change differently. To test their compatibility, the upgrade
//! faults switch a member to another release while such a change is in progress.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use anneal_client::{RequestId, StackName};

use super::{
    content::{CloudProtocol, Item},
    finish::lock,
    history::{StackRequest, WriteRecord},
    load::{LONG_TIMEOUT, StackHistory, await_outcome, send},
    record::now_ns,
    run::Run,
};
use anneal_test_harness::cloud::now_us;

/// The name of the large stack.
pub(super) const LARGE: &str = "large";

/// Number of objects in the large stack: more than any build accepts in a single log entry.
const OBJECTS: u64 = 1_200;

impl Run {
    /// Submits the large stack with a new value for every object.
    pub(super) async fn change_large(&self) {
        let Some(history) = self.history_of(LARGE) else {
            return;
        };
        let round = lock(&history).writes.len() as u64;
        let object = |number| {
            let item = Item {
                value: round * OBJECTS + number,
                needs: BTreeSet::new(),
                mutable: true,
                dialect: CloudProtocol::Fenced,
            };
            (format!("r{number}"), item)
        };
        let stack_request = StackRequest::Up((0..OBJECTS).map(object).collect());
        let (request, name) = (RequestId::fresh(), StackName::new(LARGE));
        let (asked_us, called_ns) = (now_us(), now_ns());
        let sent = send(
            &self.client,
            &self.outside,
            &name,
            &stack_request,
            None,
            &request,
        );
        let outcome = await_outcome(LONG_TIMEOUT, sent).await;
        lock(&history).record(WriteRecord {
            asked_us,
            answered_us: now_us(),
            called_ns,
            returned_ns: now_ns(),
            request_id: request.to_string(),
            asked: stack_request,
            outcome,
            is_settled_late: false,
        });
    }

    fn history_of(&self, stack: &str) -> Option<Arc<Mutex<StackHistory>>> {
        let mut histories = self.histories.iter();
        histories
            .find(|history| lock(history).stack == stack)
            .cloned()
    }
}
