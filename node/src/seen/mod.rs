//! How a member is seen from outside: what it measures, and what it thinks somebody should see to.
//!
//! Knows nothing of who looks.

pub(crate) mod activity;
pub mod alarms;
pub(crate) mod measures;
pub(crate) mod queue;
pub(crate) mod scrape;
pub(crate) mod totals;
pub mod traces;
pub(crate) mod watch;
