//! Tests Anneal's plugin host with real provider processes, verified against the simulated cloud's
//! journal.

mod calls;
mod cancel;
mod fixture;
mod restarts;
mod startup;
mod supervision;

pub(crate) use fixture::kill;
