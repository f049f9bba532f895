//! Finds the shape of a large stack before anybody asks for it, so that the first look is as quick as the next.
//!
//! That is done when the member starts, and when a change that has added a tenth or more is taken in. So its cost follows that of
//! the changes, and a patch costs nothing here.

use std::collections::BTreeMap;

use anneal_statemachine::{StateMachine, id::StackId};
use anneal_store::replica::Replica;
use tokio::{sync::broadcast::error::RecvError, task::spawn_blocking};

use super::{Overviews, Place, is_near};

/// A large stack whose shape was found.
struct Folded {
    /// Held, so that pictures of other stacks do not displace the shape.
    _place: Place,
    /// The fewest resources that it was seen with since: those that have come after them are not in the shape.
    fewest: u64,
}

impl Overviews {
    /// Goes on until it is dropped.
    pub async fn fold_ahead(self, replica: Replica) {
        let mut changes = replica.changes();
        let mut folded = BTreeMap::new();
        // `None`: any stack may have changed.
        let mut changed: Option<Vec<StackId>> = None;
        loop {
            let due = replica.read(|state| self.due(state, changed, &mut folded));
            for stack in due {
                let mut place = self.place(stack).lock_owned().await;
                let replica = replica.clone();
                let found = spawn_blocking(move || {
                    let shape = place.shape.as_ref();
                    if shape.is_none_or(|shape| shape.is_outdated(&replica)) {
                        place.fold(&replica, stack);
                    }
                });
                if let Err(error) = found.await {
                    anneal_telemetry::warn!(%stack, %error, "the picture of a stack was not drawn");
                }
            }
            changed = loop {
                match changes.recv().await {
                    Ok(changes) if changes.all => break None,
                    // A stack shrinks and goes without a new row.
                    Ok(changes) if changes.names.is_empty() && folded.is_empty() => {}
                    Ok(changes) => break Some(changes.names.keys().copied().collect()),
                    Err(RecvError::Lagged(_)) => break None,
                    Err(RecvError::Closed) => return,
                }
            };
        }
    }

    /// Those of the changed stacks that need a new shape. They count as folded from now on.
    fn due(
        &self,
        state: &StateMachine,
        changed: Option<Vec<StackId>>,
        folded: &mut BTreeMap<StackId, Folded>,
    ) -> Vec<StackId> {
        let size = |stack: StackId| {
            let total = state.stack(stack)?.counts.total();
            Some(total).filter(|total| *total >= self.large)
        };
        folded.retain(|stack, known| match size(*stack) {
            Some(total) => {
                known.fewest = known.fewest.min(total);
                true
            }
            None => {
                self.places().remove(stack);
                false
            }
        });
        let mut due = changed.unwrap_or_else(|| state.stacks().map(|stack| stack.id).collect());
        due.retain(|stack| {
            let Some(total) = size(*stack).filter(|_| !state.takes_in(*stack)) else {
                return false;
            };
            let known = folded.get(stack);
            if known.is_some_and(|known| is_near(known.fewest, total)) {
                return false;
            }
            let (_place, fewest) = (self.place(*stack), total);
            folded.insert(*stack, Folded { _place, fewest });
            true
        });
        due
    }
}
