//! Names from earlier releases. They remain available, but are hidden from the documentation.

use crate::{Failure, FailureClass, TypeSchema, Values};
#[doc(hidden)]
pub use crate::{
    call::ChangeListener as Attention,
    compare::PropertyDigests as Recorded,
    failure::FailureEffect as Verdict,
    hosts::{DownloadOutcome as Lent, PluginDownload as Wanted, PluginPeers as Lenders},
    registry::DuplicateTypeError as DoubleType,
    request::{
        ConstraintCheck as Checked, ObjectState as Made, PartialProperties as Certain,
        PlanResponse as Plan, ReceivedSignals as Heard,
    },
};

#[doc(hidden)]
impl Failure {
    pub fn no_verdict(class: FailureClass, message: impl Into<String>) -> Self {
        Self::unknown_outcome(class, message)
    }
}

#[doc(hidden)]
impl TypeSchema {
    pub fn may_cut_off(&self, properties: &Values) -> bool {
        self.is_safe_to_cancel(properties)
    }

    pub fn goes_first(&self, properties: &Values) -> bool {
        self.deletes_before_create(properties)
    }

    pub fn is_made_anew(&self) -> bool {
        self.is_recreated_with_dependencies()
    }
}
