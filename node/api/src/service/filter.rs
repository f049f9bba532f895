//! Filters for resource listings.

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::ResourceId,
    view::{Phase, PhaseCounts, ResourceBrief},
};
use tonic::Status;

use crate::overview::is_in_place;

pub(super) struct ResourceFilter<'r> {
    types: &'r [String],
    phases: Vec<Phase>,
    /// Lower-cased substring that the resource name must contain.
    name_contains: String,
    place: &'r str,
    drifted: bool,
}

impl<'r> ResourceFilter<'r> {
    /// Builds the filter for a list request.
    ///
    /// # Errors
    ///
    /// Returns an error if the request names an unknown phase.
    pub(super) fn from_request(request: &'r v1::ListResourcesRequest) -> Result<Self, Status> {
        let all = PhaseCounts::default().by_phase().map(|(phase, _)| phase);
        let phase = |name: &String| {
            let found = all.into_iter().find(|phase| phase.as_str() == name);
            found.ok_or_else(|| {
                let all = all.map(Phase::as_str).join(", ");
                Status::invalid_argument(format!("unknown phase {name:?}: expected one of {all}"))
            })
        };
        Ok(Self {
            types: &request.types,
            phases: request.phases.iter().map(phase).collect::<Result<_, _>>()?,
            name_contains: request.name_contains.to_lowercase(),
            place: &request.place,
            drifted: request.drifted,
        })
    }

    /// Whether the resource passes the filter. The cheapest conditions are tested first.
    pub(super) fn matches(
        &self,
        state: &StateMachine,
        id: ResourceId,
        resource: &ResourceBrief<'_>,
    ) -> bool {
        let (name, part) = (resource.name, &self.name_contains);
        let is_wanted = |type_name: &str| self.types.iter().any(|it| it == type_name);
        let has_phase = |phase| self.phases.contains(&state.displayed_phase(id, phase));
        (self.phases.is_empty() || resource.phase.is_some_and(has_phase))
            && (!self.drifted || resource.has_drifted())
            && (part.is_empty() || name_contains(name, part))
            && (self.place.is_empty() || is_in_place(name, self.place))
            && (self.types.is_empty() || resource.type_name().is_some_and(|it| is_wanted(it)))
    }
}

/// Returns whether a resource name contains `lowercase_part`, ignoring case. If the name encodes a
/// Terraform address, the decoded address is searched too.
fn name_contains(name: &str, lowercase_part: &str) -> bool {
    let name = name.to_lowercase();
    if name.contains(lowercase_part) {
        return true;
    }
    // Decode the name to a Terraform address. A resource name separates modules with slashes
    // instead of dots, and percent-encodes instance keys.
    let is_encoded = name.starts_with("module.") || name.contains("[\"");
    let escapes = [
        ("/", "."),
        ("%2f", "/"),
        ("%22", "\\\""),
        ("%5c", "\\\\"),
        ("%25", "%"),
    ];
    let decode = |name: String, (from, to): (&str, &str)| name.replace(from, to);
    is_encoded
        && escapes
            .into_iter()
            .fold(name, decode)
            .contains(lowercase_part)
}

#[cfg(test)]
mod tests {
    use super::name_contains;

    #[test]
    fn search_matches_terraform_addresses() {
        let name = r#"module.Net["eu%2Fwest"]/aws_route.to["50%252F"]"#;
        for part in [r#"net["eu/west"].aws_route"#, "50%2f", "]/aws_"] {
            assert!(name_contains(name, part), "{part}");
        }
        assert!(!name_contains(name, "50/"));
        assert!(!name_contains("web/server", "web.server"));
    }
}
