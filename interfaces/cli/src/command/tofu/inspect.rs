//! `show`, `state list`, `state show`, `state pull` and `providers`.

use anneal_tofu::command::Inspect;

use super::Tofu;
use crate::exit::{Failure, Outcome};

pub(super) async fn run(_tofu: &Tofu<'_>, _command: Inspect) -> Outcome {
    Err(Failure::new("this command is not supported"))
}
