//! Decides whether a plan gets the tokens of plans, or those of applies.
//!
//! A data source can report who reads it, so an apply that plans with another role can store the
//! wrong identity. **But a plan runs code that nobody has approved.** It gets `apply` tokens only if
//! its caller could have any code applied without asking anybody, and so gains nothing.

use anneal_issuer::Phase;
use anneal_planner::{ConfigurationRequest, Purpose};
use anneal_policy::Approval;
use anneal_proto::v1;
use prost::Message as _;

use crate::record::RunRecord;

/// Returns the phase of the tokens that `request` is planned with, if it gets any.
pub(crate) fn of(request: &ConfigurationRequest<'_>) -> Phase {
    decide(request.header, request.purpose, request.policy.approval)
}

fn decide(header: &v1::SubmitHeader, purpose: Purpose<'_>, approval: Approval) -> Phase {
    // The API sets `is_for_viewers` for a caller who may only plan, and for each plan of a review.
    if approval != Approval::None || header.is_for_viewers {
        return Phase::Plan;
    }
    let is_direct = match purpose {
        // The API has cleared the field for a caller who may not apply.
        Purpose::Preview => (header.configuration.as_ref()).is_some_and(|it| it.is_part_of_apply),
        // An apply must see what its preview has seen. Only an operator can submit a record.
        Purpose::Apply { record } => RunRecord::decode(record).is_ok_and(|it| it.has_apply_role),
    };
    if is_direct { Phase::Apply } else { Phase::Plan }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(is_part_of_apply: bool, is_for_viewers: bool) -> v1::SubmitHeader {
        v1::SubmitHeader {
            is_for_viewers,
            configuration: Some(v1::Configuration {
                is_part_of_apply,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn only_a_direct_apply_that_needs_no_approval_has_the_apply_role() {
        let mut direct = crate::record::Record::default();
        direct.run.has_apply_role = true;
        let direct = direct.encode();
        for purpose in [Purpose::Preview, Purpose::Apply { record: &direct }] {
            let phase =
                |is_for_viewers, approval| decide(&header(true, is_for_viewers), purpose, approval);
            assert_eq!(phase(false, Approval::None), Phase::Apply);
            assert_eq!(phase(true, Approval::None), Phase::Plan);
            assert_eq!(phase(false, Approval::Destructive), Phase::Plan);
            assert_eq!(phase(false, Approval::Always), Phase::Plan);
        }
        let plan = decide(&header(false, false), Purpose::Preview, Approval::None);
        assert_eq!(plan, Phase::Plan);
        let saved = Purpose::Apply { record: &[] };
        assert_eq!(
            decide(&header(true, false), saved, Approval::None),
            Phase::Plan
        );
    }
}
