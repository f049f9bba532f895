//! Decides when two `Anneal::Http` resources with the same id refer to the same object. That
//! depends on the object's URL, and on the request headers, which may select an account.

use reqwest::Url;
use serde_json::json;

use super::ownership::contains_tag_placeholder;
use super::spec::{HttpSpec, RequestSpec};
use anneal_provider_core::identity::IdScope;

/// Request headers that are ignored when deciding whether two resources use the same API account.
/// These headers only affect the transport, and never identify the caller.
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
            // An RPC-style API serves all collections at one URL, and the request body selects the
            // collection. Include the body in the location, so that equal ids in different
            // collections do not conflict.
            Some(body) => json!([location, body]).to_string(),
            None => location,
        };
        let mut headers: Vec<(String, &str)> = (self.headers.iter().chain(&action.headers))
            .map(|(name, value)| (name.to_ascii_lowercase(), value.as_str()))
            .filter(|(name, _)| !TRANSPORT_HEADERS.contains(&name.as_str()))
            .collect();
        headers.sort();
        // Different credentials normally see different objects, so the credentials are part of the
        // id's scope. With `adopt`, however, two resources might claim the same object despite
        // different credentials. Leave `account` empty in that case, which acts as a wildcard.
        let account = if self.adopt || (headers.is_empty() && user.is_empty()) {
            String::new()
        } else {
            json!([user, headers]).to_string()
        };
        IdScope::Exclusive { location, account }
    }

    /// Returns `true` if the URL alone identifies the object.
    fn is_addressed_by_url(&self) -> bool {
        self.needs_id() || self.create.as_ref().is_some_and(|it| it.method == "PUT")
    }

    /// Returns the request whose URL or body identifies the remote object, such as `GET
    /// /items/{id}`. A request that uses `{id}` is preferred.
    ///
    /// Returns `None` for a resource that only reads, or only sends a POST. Such a resource never
    /// modifies an existing object.
    pub(super) fn addressing_action(&self) -> Option<&RequestSpec> {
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
