//! Chaos harness: runs real members under client load and injects faults chosen from a seed. At the
//! end, checkers verify that no object was lost, duplicated, leaked or changed out of order. See
//! `docs/contributing/testing.md`.

mod archive;
mod auxiliary;
mod checks;
mod configurations;
pub mod content;
mod ending;
mod era;
mod evidence;
mod failure;
mod faults;
mod finish;
pub mod history;
mod inventory_checks;
mod large;
mod leaks;
mod load;
mod member_lookup;
mod model;
mod openstack;
mod operator;
mod pacer;
mod progress;
mod reads;
mod rebootstrap;
pub mod record;
mod recovery;
mod report;
mod run;
mod settle;
mod shared;
mod stop;
mod supervision;
mod times;
mod total;
mod watch;

pub use checks::{CheckResults, check_evidence};
pub use era::Rebootstrap;
pub use evidence::Evidence;
pub use failure::Failure;
pub use faults::{FaultKind, PlannedFault, Requirement, all, plan, rolling};
pub use openstack::ServerSpec;
pub use operator::{Intervention, Operator, Situation};
pub use report::{Outcomes, Report};
pub use run::{Settings, run};
pub use stop::{Stop, Stopper};
pub use times::{Recovery, Times};
pub use total::Total;
