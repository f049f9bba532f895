//! Types for incremental compilation, which skips the resources that are unchanged since the
//! previous compilation.

use std::any::Any;
use std::sync::Arc;

use crate::definition::Compiled;

/// Data that a compiler saves so that its next run can skip unchanged resources. Only the compiler
/// that created the data can interpret it.
pub trait CompileIndex: Any + Send + Sync {
    /// Returns the estimated memory usage in bytes.
    fn bytes(&self) -> usize;
}

/// The result of [`Frontend::compile_incremental`](crate::Frontend::compile_incremental).
pub struct Incremental {
    /// The compiled stack. Resources that are unchanged since the earlier compilation may be
    /// omitted; everything else is the same as after a full compilation.
    pub compiled: Compiled,
    /// Sorted names of the resources that were removed from the template since the previous
    /// compilation.
    ///
    /// This list is needed when `compiled` omits unchanged resources, because absence then does not
    /// imply removal. `None` if `compiled` contains every resource of the template.
    pub removed: Option<Vec<String>>,
    /// Data that lets the next compilation recognize and skip unchanged resources. `None` if the
    /// next compilation cannot skip any.
    pub index: Option<Arc<dyn CompileIndex>>,
}

impl From<Compiled> for Incremental {
    fn from(compiled: Compiled) -> Self {
        Self {
            compiled,
            removed: None,
            index: None,
        }
    }
}
