//! Interleaves the resource types of a large stack, so that all cloud services are used in
//! parallel.
//!
//! Ready work is sorted by id, which tends to group it by type. Taken in that order, networks could
//! fill every engine slot while the volume service sits idle. The selector therefore keeps several
//! cursors, spread evenly over the ready work, and uses them in rotation.
//!
//! Each scan wraps around at the end, so cursors change the order of the work but never skip any.

use std::collections::VecDeque;

use anneal_statemachine::id::StackId;
use anneal_statemachine::view::Work;

use super::{SelectionContext, Selector, is_small};
use crate::dispatch::load::LoadKind;

/// Number of positions from which a stack's ready work is taken in rotation.
///
/// The positions are evenly spaced, and the work tends to be grouped by resource type. Any type
/// with at least `1 / STRIPES` of the work thus gets a position.
const STRIPES: usize = 8;
/// Maximum number of ready work items scanned to choose a stack's cursor positions. The scan holds
/// the state lock.
const MAX_STRIPED_ITEMS: usize = 65_536;

/// Saved positions in a stack's list of ready work, besides the position in use. The selector
/// rotates through them, so that different resource types make progress at the same time.
pub(super) struct Stripes {
    cursors: VecDeque<Work>,
    /// Number of work items to select before the cursors are recomputed. Starts at the number of
    /// items scanned to compute them, so that the scan has a constant amortized cost per item.
    remaining: usize,
}

impl Selector {
    /// Rotates to the stack's next cursor, so that the next turn starts in a different part of its
    /// ready work. `selected` is the number of items that the last turn selected.
    pub(super) fn next_stripe(
        &mut self,
        ctx: &SelectionContext<'_>,
        stack: StackId,
        selected: usize,
    ) {
        // If no work was selected, do not rotate the cursors. The stack's next turn then continues
        // searching from the same position.
        let Some(&cursor) = self.cursors.get(&stack).filter(|_| selected > 0) else {
            return;
        };
        let stripes = self.stripes.remove(&stack);
        let Some(mut stripes) = stripes.or_else(|| self.spread(ctx, stack, cursor)) else {
            return;
        };
        stripes.cursors.push_back(cursor);
        let next = stripes.cursors.pop_front().unwrap_or(cursor);
        self.cursors.insert(stack, next);
        stripes.remaining = stripes.remaining.saturating_sub(selected);
        if stripes.remaining > 0 {
            self.stripes.insert(stack, stripes);
        }
    }

    /// Chooses additional cursors, evenly spaced over the stack's ready work after `cursor`.
    /// Returns `None` if interleaving types is pointless: the stack is small, or at most one of its
    /// ready types needs provider calls.
    fn spread(
        &mut self,
        ctx: &SelectionContext<'_>,
        stack: StackId,
        cursor: Work,
    ) -> Option<Stripes> {
        let types = ctx.machine.ready_types(stack);
        let mut call_types = types.filter(|name| self.load_kind(name) == LoadKind::Call);
        if call_types.nth(1).is_none() || is_small(ctx, stack) {
            return None;
        }
        drop(call_types);
        let exists = |stack: &StackId| ctx.machine.stack(*stack).is_some();
        self.stripes.retain(|stack, _| exists(stack));
        let beyond = ctx.machine.ready_after(stack, ctx.now_ms, Some(cursor));
        let around = ctx.machine.ready_in(stack, ctx.now_ms);
        let ready = beyond.chain(around.take_while(|work| *work <= cursor));
        let ready: Vec<Work> = ready.take(MAX_STRIPED_ITEMS).collect();
        let starts = (1..STRIPES).filter_map(|stripe| ready.get(stripe * ready.len() / STRIPES));
        Some(Stripes {
            cursors: starts.copied().collect(),
            remaining: ready.len(),
        })
    }
}
