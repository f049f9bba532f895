//! Tests of what operations decide, with a scripted cluster and a scripted user.

mod approval;
mod concurrency;
mod conflicts;
mod discovery;
mod fakes;
mod holds;
mod plan_again;
mod protection;
mod saved_plans;
mod selection;
mod submission;
