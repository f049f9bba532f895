//! Compiles the provisioners of a resource.

use anneal_hcl_config::Resource;
use anneal_hcl_syntax::Diagnostic;

use crate::symbolic::{Outcome, Site, Symbolic};
use crate::term::Term;

/// Returns the value of `provisioners` in the reserved property.
pub(super) fn compile<'a>(
    _: &Symbolic<'a>,
    _: &Site<'a>,
    block: &Resource,
) -> Outcome<Option<Term>> {
    match block.provisioners.first() {
        Some(provisioner) => Err(Diagnostic::error("a provisioner cannot be applied yet")
            .at(&provisioner.span)
            .into()),
        None => Ok(None),
    }
}
