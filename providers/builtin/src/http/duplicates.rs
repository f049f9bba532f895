//! Finds the extra objects that delayed create requests have left, by their ownership tag.

use super::HttpProvider;
use super::spec::{HttpSpec, RequestSpec};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::identity::Duplicate;
use anneal_provider_core::request::Prior;

/// Returns whether `placeholder` occurs in the path, the headers or the body of `request`.
fn mentions(request: &RequestSpec, placeholder: &str) -> bool {
    let body = request.body.as_ref().map(ToString::to_string);
    let mut texts = (request.headers.iter().map(|(_, value)| value))
        .chain([&request.path])
        .chain(&body);
    texts.any(|text| text.contains(placeholder))
}

impl HttpSpec {
    /// Returns whether the result of the `find` request depends on `{key}`.
    fn finds_by_key(&self) -> bool {
        let is_shared = |name| self.headers.iter().any(|(_, value)| value.contains(name));
        self.find.as_ref().is_some_and(|find| {
            // Next to `{instance}`, a key that is sent with every request only labels the request.
            let has_instance = mentions(find, "{instance}") || is_shared("{instance}");
            mentions(find, "{key}") || (is_shared("{key}") && !has_instance)
        })
    }

    /// Stores the idempotency key of the create that `ctx` belongs to, if `find` needs the key.
    pub(super) fn recording_create_key(self, ctx: &CallContext) -> Self {
        let create_key = self.finds_by_key().then(|| ctx.idempotency_key.clone());
        Self { create_key, ..self }
    }

    /// Takes the fields that do not come from the template, such as the create's idempotency key,
    /// from `prior`.
    pub(super) fn succeeding(self, prior: Prior<'_>) -> Self {
        let (create_key, readable_fields, inherited) = Self::from_stored(prior.private)
            .map(|it| (it.create_key, it.readable_fields, it.clears_by_default))
            .unwrap_or_default();
        let has_returned_json = self.create.is_some() && super::last_body(prior).is_object();
        let text = super::last_body(prior).as_str().unwrap_or_default();
        Self {
            create_key,
            readable_fields,
            clears_by_default: inherited.or(self.clears_by_default),
            has_returned_json,
            has_returned_markup: text.trim_start().starts_with('<'),
            ..self
        }
    }

    /// Returns a context in which `{key}` expands to the create's idempotency key, if that key is
    /// stored.
    pub(super) fn with_create_key(&self, ctx: &CallContext) -> CallContext {
        let key = self.create_key.as_ref().unwrap_or(&ctx.idempotency_key);
        CallContext {
            idempotency_key: key.clone(),
            ..ctx.clone()
        }
    }

    /// Fails if repeating a lost create could leave a duplicate that no later search finds.
    ///
    /// Once the object counts as absent, the next create gets a new key, and the lost request's key
    /// is forgotten. With `idempotency_header`, the engine repeats the create with the same key
    /// instead. With `fencing_header`, the service rejects the lost request.
    pub(super) fn ensure_repeatable(&self, ctx: &CallContext) -> Result<(), Failure> {
        let has_fixed_url =
            (self.create.as_ref()).is_some_and(|create| self.overwrite_finder(create).is_some());
        let is_guarded = self.idempotency_header.is_some() || self.fencing_header.is_some();
        if has_fixed_url || is_guarded || !self.finds_by_key() {
            return Ok(());
        }
        Err(Failure::cannot_tell(format!(
            "`find` shows no object with the key {}, but the lost create request may still \
             complete, and a new request would have another key. Run `anneal resource retry` to \
             search again, or `anneal resource resolve --absent` to create the object. To let \
             Anneal retry by itself, use {{instance}} instead of {{key}} in `find`",
            ctx.idempotency_key
        )))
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
        let can_search = spec.create.is_some() && spec.needs_id();
        let Some(finder) = spec.finder().filter(|finder| finder.lists && can_search) else {
            return Ok(Vec::new());
        };
        let can_delete = spec.delete.as_ref().is_some_and(RequestSpec::needs_id);
        if spec.finds_by_key() && spec.create_key.is_none() {
            ctx.remark(
                "cannot search for duplicates: `find` contains {key}, but the key of the create \
                 was not recorded",
            );
            return Ok(Vec::new());
        }
        let ctx = spec.with_create_key(ctx);
        let mut found = self.search(&ctx, spec, &finder).await?;
        found.retain(|candidate| {
            candidate.id != own_id && candidate.of_any_attempt.unwrap_or(finder.by_tag)
        });
        // Only a tag in the object itself is proof. The server may ignore the filter in the `find`
        // request, or match the filter as a prefix.
        let duplicates = found.into_iter().map(|candidate| {
            let is_proven = can_delete && candidate.of_any_attempt == Some(true);
            Duplicate::new(candidate.id, is_proven)
        });
        Ok(duplicates.collect())
    }
}
