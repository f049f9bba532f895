//! Moves stacks between a fake Heat and a member in this process.
//!
//! The fake serves exports that real Heat produced. To record them again, run
//! `tests/compare/heat/move.py --record interfaces/heat/migration/tests/recorded`.

mod cloud_objects;
mod fake_heat;
mod fixture;
mod to_anneal;
mod to_heat;
