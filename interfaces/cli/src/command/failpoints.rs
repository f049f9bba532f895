//! `anneal failpoints`: lists failpoints for tests. Requires the `failpoints` feature.

use anneal_node::failpoint::Failpoint;
use clap::Args;

use crate::exit::Outcome;
use crate::output::Out;

/// Arguments of `anneal failpoints`.
#[derive(Debug, Args)]
pub(crate) struct Failpoints {}

impl Failpoints {
    /// Prints the name of each failpoint on its own line.
    pub(crate) fn run(self) -> Outcome {
        let mut out = Out::new();
        for point in Failpoint::ALL {
            out.line(point.name())?;
        }
        out.finish()
    }
}
