//! Classifies the custom constraints that no provider checks.

use std::collections::BTreeSet;

use anneal_definition::{CustomCheck, ProblemCode, text_constraints};
use anneal_proto::v1;

use super::ConstraintCheckers;
use crate::submission::error::problem_to_proto;

/// Valid Heat constraint names, listed so that they are not reported as typos when no provider
/// checks them.
///
/// The list is not complete, because a name with an unknown service prefix never counts as a typo.
/// That leaves names without a prefix, and names of services that a provider may support only in
/// part.
const HEAT_CONSTRAINTS: &str = "cron_expression expiration iso_8601 json_string test_constr timezone \
    barbican.container barbican.secret designate.zone keystone.domain keystone.group \
    keystone.project keystone.region keystone.role keystone.service keystone.user \
    neutron.address_scope neutron.flow_classifier neutron.lbaas.listener \
    neutron.lbaas.loadbalancer neutron.lbaas.pool neutron.lbaas.provider neutron.port_pair \
    neutron.port_pair_group neutron.segment neutron.subnetpool neutron.taas.tap_flow \
    neutron.taas.tap_service nova.host nova.network nova.server octavia.availabilityzone \
    octavia.availabilityzoneprofile octavia.flavor octavia.flavorprofile octavia.l7policy";

/// Returns whether `constraint`, which no provider checks, is a typo instead of a valid Heat
/// constraint. A name with an unknown service prefix never counts as a typo, because a Heat plugin
/// may define it.
pub(super) fn is_misspelled(checkers: &ConstraintCheckers, constraint: &str) -> bool {
    let is_known_service = constraint.split_once('.').is_none_or(|(service, _)| {
        let mut services = checkers.0.keys().filter_map(|name| name.split_once('.'));
        services.any(|(known, _)| known == service)
    });
    is_known_service && !HEAT_CONSTRAINTS.split(' ').any(|name| name == constraint)
}

/// Returns the error for a misspelled constraint.
pub(super) fn error(checkers: &ConstraintCheckers, check: &CustomCheck) -> v1::Problem {
    let checked = checkers.0.keys().copied();
    let known: BTreeSet<&str> = checked.chain(text_constraints()).collect();
    let known: Vec<&str> = known.into_iter().collect();
    let nearest = anneal_provider_core::nearest(&check.constraint, known.iter().copied());
    v1::Problem {
        message: format!(
            "unknown custom constraint {:?}; expected one of: {}",
            check.constraint,
            known.join(", ")
        ),
        suggestion: nearest.unwrap_or_default().to_owned(),
        code: ProblemCode::UnknownConstraint.to_string(),
        arguments: [("name".to_owned(), check.constraint.clone())].into(),
        ..problem_to_proto(&check.declared)
    }
}
