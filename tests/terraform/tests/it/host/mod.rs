//! Anneal as the host of a provider: real processes, and the simulated cloud as the witness.

mod calls;
mod keeping;
mod restarts;
mod stage;
mod starting;
