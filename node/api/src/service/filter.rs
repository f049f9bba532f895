//! Which resources a listing asks for.

use anneal_proto::v1;
use anneal_statemachine::view::{Counts, Glance, Phase};
use tonic::Status;

use crate::overview::place_of;

pub(super) struct Filter<'r> {
    types: &'r [String],
    phases: Vec<Phase>,
    /// In lower case.
    name_contains: String,
    place: &'r str,
    drifted: bool,
}

impl<'r> Filter<'r> {
    /// # Errors
    /// A phase is named that does not exist.
    pub(super) fn of(request: &'r v1::ListResourcesRequest) -> Result<Self, Status> {
        let all = Counts::default().by_phase().map(|(phase, _)| phase);
        let phase = |word: &String| {
            let found = all.into_iter().find(|phase| phase.word() == word);
            found.ok_or_else(|| {
                let all = all.map(Phase::word).join(", ");
                Status::invalid_argument(format!("{word:?} is no phase; these are: {all}"))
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

    /// The cheapest questions come first.
    pub(super) fn admits(&self, resource: &Glance<'_>) -> bool {
        let (name, part) = (resource.name, &self.name_contains);
        let is_wanted = |type_name: &str| self.types.iter().any(|it| it == type_name);
        (self.phases.is_empty() || resource.phase.is_some_and(|it| self.phases.contains(&it)))
            && (!self.drifted || resource.has_drifted())
            && (part.is_empty() || name.to_lowercase().contains(part))
            && (self.place.is_empty() || place_of(name).eq(self.place.split('/')))
            && (self.types.is_empty() || resource.type_name().is_some_and(|it| is_wanted(it)))
    }
}
