//! Finds the object that a lost cluster created for a resource, so that it is adopted and not
//! created a second time.
//!
//! The lost cluster's instance ids and idempotency keys are unknown, so neither a search by
//! ownership tag nor a repeated request can find such an object.

use super::HttpProvider;
use super::exchange::Answer;
use super::told::Told;
use super::whose::{Finder, Seen, names_us};
use crate::call::CallContext;
use crate::failure::Failure;
use crate::request::{Made, Values};

impl Told {
    /// A search that does not depend on an ownership tag.
    fn untagged_finder(&self) -> Option<Finder> {
        let at_place = || self.replaced_by(self.create.as_ref()?);
        let finder = self.finder().filter(|finder| !finder.by_mark);
        finder.or_else(at_place)
    }

    /// `find` without the query parameters that filter by ownership tag, if the tag is nowhere else.
    fn unfiltered_finder(&self) -> Option<Finder> {
        let mut find = self.find.clone().filter(|find| find.method == "GET")?;
        let (path, query) = find.path.split_once('?')?;
        let others: Vec<&str> = query.split('&').filter(|pair| !names_us(pair)).collect();
        find.path = match others.is_empty() {
            true => path.to_owned(),
            false => format!("{path}?{}", others.join("&")),
        };
        let unfiltered = Told {
            find: Some(find),
            ..self.clone()
        };
        unfiltered.finder().filter(|finder| !finder.by_mark)
    }
}

/// Why [`HttpProvider::orphan`] may miss the object of a resource with these properties.
pub(super) fn duplicate_risk(properties: &Values) -> Option<&'static str> {
    // The answer does not depend on the URL, which may not be known yet.
    let mut properties = properties.clone();
    properties.insert("url".to_owned(), "http://unknown.invalid".into());
    let Ok(told) = Told::of(&properties) else {
        return Some("its requests depend on values that are not known yet");
    };
    told.create.as_ref()?;
    match told.untagged_finder() {
        Some(finder) if finder.lists && told.desired().is_none() => {
            Some("without a `body`, its object cannot be recognized in the result of `find`")
        }
        Some(_) => None,
        None if told.finder().is_some() => {
            Some("`find` filters by {instance} or {key}, which differed in the lost cluster")
        }
        None if told.idempotency_header.is_some() => {
            Some("it has no `find`, and the lost cluster used another idempotency key")
        }
        None => Some("it has no `find`"),
    }
}

impl HttpProvider {
    /// The object at the resource's URL, or the single listed object that matches the declared body.
    /// An object that has changed since could belong to anybody. An object with this instance's own
    /// tag comes first: a cluster that was restored to an older state has forgotten creating it.
    pub(super) async fn orphan(
        &self,
        ctx: &CallContext,
        told: &Told,
    ) -> Result<Option<Seen>, Failure> {
        let finder = told.untagged_finder().or_else(|| told.finder());
        let Some(finder) = finder.filter(|_| told.create.is_some()) else {
            return Ok(None);
        };
        let mut found = self.found_by(ctx, told, &finder).await?;
        let is_own = |seen: &Seen| finder.by_mark || seen.ours == Some(true);
        if let Some(own) = found.iter().position(is_own) {
            return Ok(Some(found.swap_remove(own)));
        }
        if finder.by_mark {
            return Ok(self.tagged_by_predecessor(ctx, told).await);
        }
        found.retain(|seen| !seen.of_this_cluster && (seen.as_declared || !finder.lists));
        if found.len() > 1 {
            let ids: Vec<&str> = found.iter().map(|seen| seen.id.as_str()).collect();
            return Err(Failure::refused(format!(
                "found several objects from lost clusters: {}. Choose one with --import {}=ID",
                ids.join(", "),
                ctx.resource
            )));
        }
        Ok(found.pop())
    }

    /// Lists the collection without the tag filter, and returns the single object that matches the
    /// declared body and carries the tag of the cluster that this one was restored from.
    ///
    /// The template never promised that this request works, so a failure only means "not found".
    /// Previews warn about that case.
    async fn tagged_by_predecessor(&self, ctx: &CallContext, told: &Told) -> Option<Seen> {
        let finder = told.unfiltered_finder().filter(|_| ctx.has_predecessor())?;
        let mut found = self.found_by(ctx, told, &finder).await.ok()?;
        found.retain(|seen| seen.of_predecessor && seen.as_declared);
        found.pop().filter(|_| found.is_empty())
    }

    /// Imports the object of a resource without `read`, if the search for orphans finds that object.
    pub(super) async fn import_by_search(
        &self,
        ctx: &CallContext,
        told: Told,
        physical_id: &str,
    ) -> Result<Made, Failure> {
        let found = self.orphan(ctx, &told).await?;
        let Some(seen) = found.filter(|seen| seen.id == physical_id) else {
            return Err(Failure::refused("an import needs `read`"));
        };
        let answer = Answer::showing(&seen.object);
        Ok(told.having_seen(&answer).made(seen.id, Some(&answer), None))
    }
}
