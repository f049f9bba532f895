//! Finds objects that are left over after a cluster's state was lost. A new cluster can then adopt
//! those objects instead of creating duplicates.
//!
//! The lost cluster's instance ids and idempotency keys are unknown, so neither a search by
//! ownership tag nor a repeated request can find such an object.

use super::HttpProvider;
use super::exchange::ApiResponse;
use super::ownership::{Candidate, Finder, contains_tag_placeholder};
use super::spec::HttpSpec;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::request::{ObjectState, Values};

impl HttpSpec {
    /// Returns an HTTP request that finds the resource's object without relying on an ownership
    /// tag. An example is a read of the URL that `create` writes to. Returns `None` if the resource
    /// has no such request.
    fn untagged_finder(&self) -> Option<Finder> {
        let by_url = || self.overwrite_finder(self.create.as_ref()?);
        let finder = self.finder().filter(|finder| !finder.by_tag);
        finder.or_else(by_url)
    }

    /// Returns a variant of the `find` request that lists objects of any owner, by dropping the
    /// query parameters that contain `{instance}` or `{key}`. Returns `None` if another part of the
    /// request also uses these placeholders.
    fn unfiltered_finder(&self) -> Option<Finder> {
        let mut find = self.find.clone().filter(|find| find.method == "GET")?;
        let (path, query) = find.path.split_once('?')?;
        let remaining: Vec<&str> = query
            .split('&')
            .filter(|pair| !contains_tag_placeholder(pair))
            .collect();
        find.path = if remaining.is_empty() {
            path.to_owned()
        } else {
            format!("{path}?{}", remaining.join("&"))
        };
        let unfiltered = HttpSpec {
            find: Some(find),
            ..self.clone()
        };
        unfiltered.finder().filter(|finder| !finder.by_tag)
    }
}

/// Returns the reason why [`HttpProvider::orphan`] might overlook an existing object with these
/// properties. Adoption would then create a duplicate. Returns `None` if the search is reliable.
pub(super) fn duplicate_risk(properties: &Values) -> Option<&'static str> {
    // Substitute a dummy URL so that parsing succeeds. The real URL may not be known yet, and does
    // not affect the result.
    let mut properties = properties.clone();
    properties.insert("url".to_owned(), "http://unknown.invalid".into());
    let Ok(spec) = HttpSpec::parse(&properties) else {
        return Some("the resource's HTTP requests depend on values that are not known yet");
    };
    spec.create.as_ref()?;
    match spec.untagged_finder() {
        Some(finder) if finder.lists && spec.desired().is_none() => Some(
            "the resource has no `body` to compare with the results of `find`, so an \
                  existing object cannot be recognized",
        ),
        Some(_) => None,
        None if spec.finder().is_some() => Some(
            "`find` filters by {instance} or {key}. These values differ between Anneal clusters, \
             so objects created by the lost cluster cannot be found",
        ),
        None if spec.idempotency_header.is_some() => Some(
            "the resource has no `find` request to detect an existing object, and `create` may \
             add a duplicate because the lost cluster used a different idempotency key",
        ),
        None => Some("the resource has no `find` request to detect an existing object"),
    }
}

impl HttpProvider {
    /// Finds an existing object that the resource can adopt instead of creating a new object.
    ///
    /// The first choice is an object with this instance's ownership tag. Such an object exists if
    /// the cluster was restored from a backup that predates the create.
    ///
    /// The second choice is the object at the resource's URL, or the only listed object that
    /// matches the declared body. Other listed objects are ignored, because their owner is unknown.
    pub(super) async fn orphan(
        &self,
        ctx: &CallContext,
        spec: &HttpSpec,
    ) -> Result<Option<Candidate>, Failure> {
        let finder = spec.untagged_finder().or_else(|| spec.finder());
        let Some(finder) = finder.filter(|_| spec.create.is_some()) else {
            return Ok(None);
        };
        let mut found = self.search(ctx, spec, &finder).await?;
        let is_own = |candidate: &Candidate| finder.by_tag || candidate.ours == Some(true);
        if let Some(own) = found.iter().position(is_own) {
            return Ok(Some(found.swap_remove(own)));
        }
        if finder.by_tag {
            return Ok(self.tagged_by_predecessor(ctx, spec).await);
        }
        found.retain(|candidate| {
            !candidate.of_this_cluster && (candidate.as_declared || !finder.lists)
        });
        if found.len() > 1 {
            let ids: Vec<&str> = found
                .iter()
                .map(|candidate| candidate.id.as_str())
                .collect();
            return Err(Failure::refused(format!(
                "found several objects from lost clusters: {}. Choose one with --import {}=ID",
                ids.join(", "),
                ctx.resource
            )));
        }
        Ok(found.pop())
    }

    /// In a cluster that was restored from a backup, finds the object that the original cluster
    /// created for this resource.
    ///
    /// Sends the `find` request without the query parameters that contain `{instance}` or `{key}`.
    /// Exactly one result must have the original cluster's tag and match the template's body.
    ///
    /// The server may reject the modified request, so any error yields `None`. Anneal could then
    /// create a duplicate, which previews warn about.
    async fn tagged_by_predecessor(&self, ctx: &CallContext, spec: &HttpSpec) -> Option<Candidate> {
        let finder = spec.unfiltered_finder().filter(|_| ctx.has_predecessor())?;
        let mut found = self.search(ctx, spec, &finder).await.ok()?;
        found.retain(|candidate| candidate.of_predecessor && candidate.as_declared);
        found.pop().filter(|_| found.is_empty())
    }

    /// Imports the object `physical_id` for a resource that has no `read` request, and so cannot
    /// fetch the object by id. Searches for the object with `Self::orphan` instead, and fails
    /// unless the result has that id.
    pub(super) async fn import_by_search(
        &self,
        ctx: &CallContext,
        spec: HttpSpec,
        physical_id: &str,
    ) -> Result<ObjectState, Failure> {
        let found = self.orphan(ctx, &spec).await?;
        let Some(candidate) = found.filter(|candidate| candidate.id == physical_id) else {
            return Err(Failure::refused("an import needs `read`"));
        };
        let response = ApiResponse::from_object(&candidate.object);
        Ok(spec
            .with_observed_fields(&response)
            .to_object(candidate.id, Some(&response), None))
    }
}
