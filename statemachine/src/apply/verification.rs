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
}
