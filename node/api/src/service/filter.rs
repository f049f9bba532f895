//! Filters for resource listings.

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::ResourceId,
    view::{Phase, PhaseCounts, ResourceBrief},
};
use tonic::Status;

use crate::overview::template_path;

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
            && (part.is_empty() || name.to_lowercase().contains(part))
            && (self.place.is_empty() || template_path(name).eq(self.place.split('/')))
            && (self.types.is_empty() || resource.type_name().is_some_and(|it| is_wanted(it)))
    }
}
