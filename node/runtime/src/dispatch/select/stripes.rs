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

/// Number of evenly spaced cursors into a stack's list of ready work. The selector takes work from
/// each cursor in rotation.
///
/// The list tends to be grouped by resource type, so any type with at least `1 / STRIPES` of the
/// work gets a cursor.
const STRIPES: usize = 8;
/// Maximum number of items scanned when dividing a stack's list of ready work into `STRIPES` parts.
/// Limited because the scan holds the state lock.
const MAX_STRIPED_ITEMS: usize = 65_536;

/// The inactive cursors into a stack's list of ready work. The active cursor is in
/// `Selector::cursors`. The selector rotates through the cursors, so that different resource types
/// make progress at the same time.
pub(super) struct Stripes {
    cursors: VecDeque<Work>,
    /// Number of work items to select before `cursors` is recomputed.
    ///
    /// Recomputing scans the ready work. After a scan of N items, N items are selected before the
    /// next scan, which keeps the amortized cost per item constant.
    remaining: usize,
}

impl Selector {
    /// Moves to another part of the stack's list of ready work, for the next time that the stack is
    /// served. `selected` is the number of items just taken from the current part.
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

    /// Places evenly spaced cursors in the stack's list of ready work, after `cursor`. Rotating
    /// through the cursors lets different resource types run at the same time.
    ///
    /// Returns `None` if that would gain nothing: the stack is small, or at most one type has
    /// provider calls ready.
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
