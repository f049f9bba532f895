//! Paginated listings that hide page tokens from the caller.

use std::{future::Future, pin::Pin};

use crate::error::Error;

type Fetch<T> =
    dyn Fn(String) -> Pin<Box<dyn Future<Output = Result<(Vec<T>, String), Error>> + Send>> + Send;

/// A paginated listing. Pages are fetched on demand, so the listing may miss changes that happen
/// between two fetches.
pub struct Pages<T> {
    fetch: Box<Fetch<T>>,
    /// Token of the next page, or `None` after the last page.
    next: Option<String>,
}

impl<T> Pages<T> {
    pub(crate) fn new<Answer>(fetch: impl Fn(String) -> Answer + Send + 'static) -> Self
    where
        Answer: Future<Output = Result<(Vec<T>, String), Error>> + Send + 'static,
    {
        Self {
            fetch: Box::new(move |token| Box::pin(fetch(token))),
            next: Some(String::new()),
        }
    }

    /// Fetches the next page. Returns `None` after the last page.
    ///
    /// # Errors
    ///
    /// Returns an error if the request fails. Calling this method again retries the same page.
    pub async fn next(&mut self) -> Result<Option<Vec<T>>, Error> {
        let Some(token) = self.next.clone() else {
            return Ok(None);
        };
        let (items, next) = (self.fetch)(token).await?;
        self.next = Some(next).filter(|token| !token.is_empty());
        Ok(Some(items))
    }

    /// Fetches all remaining pages and concatenates their items.
    ///
    /// # Errors
    /// Returns the error of the first request that fails.
    pub async fn all(mut self) -> Result<Vec<T>, Error> {
        let mut all = Vec::new();
        while let Some(page) = self.next().await? {
            all.extend(page);
        }
        Ok(all)
    }
}

impl<T> std::fmt::Debug for Pages<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages")
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}
