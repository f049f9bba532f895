//! Decides whether a plan gets the tokens of plans, or those of applies.
//!
//! A data source can report who reads it, so an apply that plans with another role can store the
//! wrong identity. **But a plan runs code that nobody has approved.** It gets `apply` tokens only if
//! its caller could have any code applied without asking anybody, and so gains nothing.

use anneal_issuer::Phase;
use anneal_planner::{ConfigurationRequest, Purpose};
use anneal_policy::Policy;
use anneal_proto::v1;
use prost::Message as _;

use crate::record::RunRecord;

/// Returns the phase of the tokens that `request` is planned with, if it gets any.
pub(crate) fn of(request: &ConfigurationRequest<'_>) -> Phase {
    decide(request.header, request.purpose, request.policy)
}

fn decide(header: &v1::SubmitHeader, purpose: Purpose<'_>, policy: &Policy) -> Phase {
    let is_direct = match purpose {
        // The leader evaluates the checks of an applied review, for viewers, as part of that apply.
        Purpose::Preview => (header.configuration.as_ref()).is_some_and(|it| {
            it.is_part_of_apply && !(it.evaluates_checks && header.is_for_viewers)
        }),
        // An apply must see what its preview has seen, so a saved plan and a review keep their role.
        Purpose::Apply { record } => RunRecord::decode(record).is_ok_and(|it| it.has_apply_role),
    };
    // A client controls the flag and the record, but not its roles.
    if is_direct && policy.lets_apply_alone(header) {
        Phase::Apply
    } else {
        Phase::Plan
    }
}

#[cfg(test)]
mod tests {
    use anneal_policy::Approval;

    use super::*;
    use crate::record::Record;

    fn header(role: &str, namespace: &str, is_part_of_apply: bool) -> v1::SubmitHeader {
        v1::SubmitHeader {
            namespace: "web".to_owned(),
            grants: vec![v1::Grant {
                role: role.to_owned(),
                namespace: Some(namespace.to_owned()),
            }],
            configuration: Some(v1::Configuration {
                is_part_of_apply,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    #[test]
    fn only_a_caller_who_may_apply_alone_plans_with_the_apply_role() {
        let mut record = Record::default();
        record.run.has_apply_role = true;
        let record = record.encode();
        let mut policy = Policy::default();
        for (role, namespace, approval, expected) in [
            ("operator", "web", Approval::None, Phase::Apply),
            ("admin", "web", Approval::None, Phase::Apply),
            ("planner", "web", Approval::None, Phase::Plan),
            ("operator", "shop", Approval::None, Phase::Plan),
            ("admin", "web", Approval::Destructive, Phase::Plan),
            ("admin", "web", Approval::Always, Phase::Plan),
        ] {
            policy.approval = approval;
            for purpose in [Purpose::Preview, Purpose::Apply { record: &record }] {
                let phase = decide(&header(role, namespace, true), purpose, &policy);
                assert_eq!(phase, expected, "{role} in {namespace}, {approval:?}");
            }
        }
    }

    #[test]
    fn separate_plan_and_its_apply_have_the_plan_role() {
        let phase = |is_part_of_apply, purpose| {
            decide(
                &header("admin", "web", is_part_of_apply),
                purpose,
                &Policy::default(),
            )
        };
        assert_eq!(phase(false, Purpose::Preview), Phase::Plan);
        assert_eq!(phase(true, Purpose::Apply { record: &[] }), Phase::Plan);
    }
}
