//! Providers that other machines of the cluster have.

use std::fmt;
use std::sync::Arc;

use anneal_provider::{Lenders, Lent, Wanted};

use super::choose::{Chosen, aside, wish_for};
use super::error::Error;
use super::obtain::{Installed, Wish, keep};
use super::places::Places;
use super::staged::{PACKAGE_MAX_BYTES, Room, Staged};

/// Whom to ask; nobody on a machine that is alone.
#[derive(Clone, Default)]
pub(super) struct Others(Option<Arc<dyn Lenders>>);

impl fmt::Debug for Others {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Others({})", self.0.is_some())
    }
}

impl Others {
    pub(super) fn new(lenders: Option<Arc<dyn Lenders>>) -> Self {
        Self(lenders.filter(|lenders| lenders.are_there()))
    }

    /// The newest that fits of what they have.
    pub(super) async fn newest(&self, wish: &Wish) -> Option<Chosen> {
        let (source, versions) = (wish.source.to_string(), wish.constraint.to_string());
        let offered = self.0.as_ref()?.offered(&source, &versions).await;
        let offered = offered.into_iter();
        let offered = offered.filter_map(|it| serde_json::from_value::<Chosen>(it).ok());
        let fits = |it: &Chosen| it.source == wish.source && wish.constraint.allows(&it.version);
        let fitting = offered.filter(fits);
        // Where two have other programs of one version, all members choose alike.
        fitting.max_by(|one, other| {
            let versions = one.version.cmp(&other.version);
            versions.then_with(|| one.sha256.cmp(&other.sha256))
        })
    }

    /// Takes a chosen program over; none if nobody has it. It comes to its place whole or not at all.
    pub(super) async fn take(
        &self,
        places: &Places,
        chosen: &Chosen,
    ) -> Result<Option<Installed>, Error> {
        let Some(lenders) = &self.0 else {
            return Ok(None);
        };
        let own = places.own();
        let room = aside(move || Room::within(&own)).await?;
        let name = format!("{}_v{}", chosen.source.program(), chosen.version);
        let file = room.path().join(name);
        let program = serde_json::to_value(chosen);
        let program = program.map_err(|error| Error::lasting(error.to_string(), ""))?;
        let wanted = Wanted {
            chosen: &program,
            sha256: &chosen.sha256,
            bytes_max: PACKAGE_MAX_BYTES,
        };
        let lent = lenders.lend(wanted, &file).await;
        let failed = |why| {
            let install = format!(
                "anneal provider install {}@{}",
                chosen.source, chosen.version
            );
            Error::passing(
                why,
                format!("it is tried again; to have it at once: {install}"),
            )
        };
        if lent.map_err(failed)? == Lent::ByNobody {
            return Ok(None);
        }
        let (places, chosen) = (places.clone(), chosen.clone());
        let installed = aside(move || {
            let staged = Staged::copy_program(&file, &chosen.source, &places.own())?;
            drop(room);
            keep(&places, &wish_for(&chosen), &chosen.version, staged)
        });
        installed.await.map(Some)
    }

    /// Says of a provider that can't be had that others lack it too.
    pub(super) fn lack_it(&self, chosen: &Chosen, error: Error) -> Error {
        match self.0 {
            Some(_) => error.nor_elsewhere(&format!("{}@{}", chosen.source, chosen.version)),
            None => error,
        }
    }
}
