//! `fmt`.

use anneal_tofu::command::Fmt;

use crate::exit::{Failure, Outcome};

pub(super) fn run(_arguments: &Fmt) -> Outcome {
    Err(Failure::new("this command is not supported"))
}
