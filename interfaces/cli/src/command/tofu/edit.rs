//! `import`, `taint`, `untaint`, `state mv` and `state rm`.

use anneal_tofu::command::Edit;

use super::Tofu;
use crate::exit::{Failure, Outcome};

pub(super) async fn run(_tofu: &Tofu<'_>, _edit: Edit) -> Outcome {
    Err(Failure::new("this command is not supported"))
}
