//! Signed webhook notifications.
//!
//! The leader runs a task for each webhook. The task turns the namespace's events into
//! notifications, and commits them to a replicated queue in the same log entry that advances its
//! cursor. A notification is sent only after that commit, and is dequeued only after the receiver
//! accepts it. A new leader therefore repeats the same id and content, and reads only the events
//! after the cursor.
//!
//! A notification holds names, counts and message codes, but never the text of an event.

mod occurrence;
mod outbox;
mod payload;
mod records;
mod registry;
mod router;
mod send;
mod signature;
mod worker;

pub use records::REVIEW_REQUEST_SUFFIX;
pub use registry::{WebhookError, add, config, list, remove};
pub use router::run;
pub use send::{DeliveryError, send_test};
