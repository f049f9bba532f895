//! Finds the extra objects that delayed create requests have left, by their ownership tag.

use super::HttpProvider;
use super::spec::{HttpSpec, RequestSpec};
use crate::call::CallContext;
use crate::failure::Failure;
use crate::identity::Duplicate;

impl HttpSpec {
    /// Returns whether the `find` request contains `{key}`. Such a request works only during the
    /// create, because every other action has a different idempotency key.
    fn finds_by_key(&self) -> bool {
        self.find.as_ref().is_some_and(|find| {
            let headers = self.headers.iter().chain(&find.headers);
            let body = find.body.as_ref().map(ToString::to_string);
            let mut texts = (headers.map(|(_, value)| value))
                .chain([&find.path])
                .chain(&body);
            texts.any(|text| text.contains("{key}"))
        })
    }
}

impl HttpProvider {
    /// Returns the results of `find`, other than the object `own_id`, that belong to this instance.
    pub(super) async fn find_duplicates(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
        own_id: &str,
    ) -> Result<Vec<Duplicate>, Failure> {
        let can_search = spec.create.is_some() && spec.needs_id() && !spec.finds_by_key();
        let Some(finder) = spec.finder().filter(|finder| finder.lists && can_search) else {
            return Ok(Vec::new());
        };
        let can_delete = spec.delete.as_ref().is_some_and(RequestSpec::needs_id);
        let mut found = self.search(ctx, spec, &finder).await?;
        found.retain(|candidate| candidate.id != own_id && candidate.ours.unwrap_or(finder.by_tag));
        // Only a tag in the object itself is proof. The server may ignore the filter in the `find`
        // request, or match the filter as a prefix.
        let duplicates = found.into_iter().map(|candidate| Duplicate {
            is_proven: can_delete && candidate.ours == Some(true),
            physical_id: candidate.id,
        });
        Ok(duplicates.collect())
    }
}
