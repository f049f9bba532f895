//! Determines the scope in which the id of an `Anneal::Http` object is unique: the URL that
//! addresses the object, and the account that the headers select.

use reqwest::Url;
use serde_json::json;

use super::ownership::contains_tag_placeholder;
use super::spec::{HttpSpec, RequestSpec};
use crate::identity::IdScope;

/// Headers that only affect the transport, and therefore never select an account.
const TRANSPORT_HEADERS: [&str; 4] = ["accept", "accept-encoding", "content-type", "user-agent"];

impl HttpSpec {
    pub(super) fn id_scope(&self) -> IdScope {
        let action = self.addressing_action();
        let Some(action) = action.filter(|action| !contains_tag_placeholder(&action.path)) else {
            return IdScope::Instance;
        };
        let url = format!("{}{}", self.url, action.path);
        let (location, user) = match Url::parse(&url) {
            Ok(mut url) => {
                let user = url.username().to_owned();
                // Strip the credentials from the URL. The setters fail only for a URL that cannot
                // contain credentials, so ignore their errors.
                let _ = (url.set_username(""), url.set_password(None));
                (url.as_str().trim_end_matches('/').to_owned(), user)
            }
            Err(_) => (url, String::new()),
        };
        let location = match action.body.as_ref().filter(|_| !self.is_addressed_by_url()) {
            Some(body) if contains_tag_placeholder(&body.to_string()) => return IdScope::Instance,
            // The URL alone does not identify the object, so make the request body part of the id's
            // scope. An RPC-style API serves all collections at the same URL, and the body selects
            // the collection.
            Some(body) => json!([location, body]).to_string(),
            None => location,
        };
        let mut headers: Vec<(String, &str)> = (self.headers.iter().chain(&action.headers))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.as_str()))
            .filter(|(name, _)| !TRANSPORT_HEADERS.contains(&name.as_str()))
            .collect();
        headers.sort();
        // Equal ids normally conflict only if the credentials (`account`) are equal too. With
        // `adopt`, resources with different credentials may claim the same object, so leave
        // `account` empty, which matches any credentials.
        let account = match self.adopt || (headers.is_empty() && user.is_empty()) {
            true => String::new(),
            false => json!([user, headers]).to_string(),
        };
        IdScope::Exclusive { location, account }
    }

    /// Returns `true` if the URL alone identifies the object.
    fn is_addressed_by_url(&self) -> bool {
        self.needs_id() || self.create.as_ref().is_some_and(|it| it.method == "PUT")
    }

    /// Picks the configured request whose URL or body best identifies the remote object, preferring
    /// a request that uses `{id}`. Returns `None` if the resource only reads or only sends a POST.
    /// Such a resource owns no object that a later request could modify.
    fn addressing_action(&self) -> Option<&RequestSpec> {
        let create = self.create.as_ref()?;
        let later = || {
            [&self.read, &self.delete, &self.update]
                .into_iter()
                .flatten()
        };
        let by_id = later().find(|action| action.needs_id());
        let put = Some(create).filter(|create| create.method == "PUT");
        let mut without_content = [&self.delete, &self.read].into_iter().flatten();
        let by_body = without_content.find(|action| action.body.is_some());
        by_id.or(put).or(by_body).or_else(|| later().next())
    }
}
