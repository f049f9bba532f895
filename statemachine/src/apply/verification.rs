//! Records whether the objects of stacks can be read, and when they last were.

use crate::command::ScanResult;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::message::Message;
use crate::outcome::Outcome;

impl ApplyContext<'_> {
    pub(crate) fn record_scans(&mut self, scans: Vec<ScanResult>) -> Outcome {
        for scan in scans {
            let Some(before) = self
                .state
                .stacks
                .get(&scan.stack)
                .map(|stack| stack.row.verification)
            else {
                continue;
            };
            let after = &mut self.edit_stack(scan.stack).verification;
            after.unreadable = scan.unreadable;
            if scan.unreadable == 0 {
                after.verified_ms = scan.started_ms;
            }
            let (kind, message) = match (before.unreadable, scan.unreadable) {
                (0, 1..) => (EventKind::CheckFailing, Message::external(&scan.reason)),
                (1.., 0) => (EventKind::CheckRecovered, Message::CheckRecovered),
                _ => continue,
            };
            self.emit(Some(scan.stack), kind, message);
        }
        Outcome::Accepted
    }

    /// Forgets the successful scans of recovered state. Plans rely on these scans, but the old
    /// cluster may have changed any object since. No scan is recorded below feature level 3.
    pub(crate) fn discard_scans(&mut self) {
        let stacks = self.state.stacks.iter();
        let verified = stacks.filter(|(_, stack)| stack.row.verification.verified_ms > 0);
        for id in Vec::from_iter(verified.map(|(id, _)| *id)) {
            self.edit_stack(id).verification.verified_ms = 0;
        }
    }
}
