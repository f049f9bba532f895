//! Finds the workspaces that have a state in a backend.

use reqwest::Url;

use crate::connection::{Client, Connection};
use crate::error::Error;
use crate::settings::join_key;
use crate::transport::{Request, Response};

/// Maximum number of pages in a listing, of at least 1,000 objects each. With an empty prefix, the
/// listing covers a whole bucket.
const MAX_PAGES: usize = 100;

/// Stands for the name of a workspace in a key. No valid key contains this character.
const PLACEHOLDER: &str = "\0";

/// The names that an API uses in a listing.
struct Dialect {
    query: &'static [(&'static str, &'static str)],
    /// The start tag of an object's key.
    key_tag: &'static str,
    /// The element that identifies the next page.
    next_element: &'static str,
    /// The parameter that requests that page.
    page_parameter: &'static str,
}

/// S3's API, which GCS also implements.
const BUCKET: Dialect = Dialect {
    query: &[("list-type", "2")],
    key_tag: "<Key>",
    next_element: "NextContinuationToken",
    page_parameter: "continuation-token",
};

const CONTAINER: Dialect = Dialect {
    query: &[("restype", "container"), ("comp", "list")],
    key_tag: "<Name>",
    next_element: "NextMarker",
    page_parameter: "marker",
};

impl Connection {
    /// Lists the workspaces that have a state. The result may omit `default`.
    pub async fn workspaces(&self) -> Result<Vec<String>, Error> {
        let (dialect, mut url, pattern) = match &self.client {
            Client::S3(s3) => {
                let key = s3.settings.required("key", &[])?;
                let pattern = join_key(&[&s3.workspace_prefix, PLACEHOLDER, &key]);
                (BUCKET, s3.bucket_url.clone(), pattern)
            }
            Client::Gcs(gcs) => {
                let prefix = gcs.settings.text("prefix")?.unwrap_or_default();
                let pattern = join_key(&[&prefix, PLACEHOLDER]) + ".tfstate";
                (BUCKET, first_segment(&gcs.state_url), pattern)
            }
            Client::Azure(azure) => {
                let pattern = azure.settings.required("key", &[])? + "env:" + PLACEHOLDER;
                (CONTAINER, first_segment(&azure.url), pattern)
            }
            Client::Http(_) => return Ok(Vec::new()),
        };
        let (prefix, suffix) = pattern.split_once(PLACEHOLDER).unwrap_or_default();
        (url.query_pairs_mut().extend_pairs(dialect.query)).append_pair("prefix", prefix);
        let (mut names, mut page_url) = (Vec::new(), url.clone());
        for _ in 0..MAX_PAGES {
            let page = self.get(page_url).await?;
            let text = String::from_utf8_lossy(&page.body);
            names.extend(text.split(dialect.key_tag).skip(1).filter_map(|rest| {
                let key = rest.split_once('<')?.0.replace("&amp;", "&");
                let name = key.strip_prefix(prefix)?.strip_suffix(suffix)?;
                (!name.is_empty() && !name.contains('/')).then(|| name.to_owned())
            }));
            let next = page.element(dialect.next_element).unwrap_or_default();
            if next.is_empty() {
                return Ok(names);
            }
            page_url = url.clone();
            (page_url.query_pairs_mut()).append_pair(dialect.page_parameter, next);
        }
        Err(Error::Request(format!(
            "the listing has more than {MAX_PAGES} pages"
        )))
    }

    async fn get(&self, url: Url) -> Result<Response, Error> {
        let request = Request::get(url);
        match &self.client {
            Client::S3(s3) => s3.send(request).await?.success(),
            Client::Gcs(gcs) => gcs.send(request).await?.success(),
            Client::Azure(azure) => azure.send(request).await?.success(),
            Client::Http(_) => Err(Error::Settings("the http backend has no listing".into())),
        }
    }
}

/// Returns the URL of the bucket or container that holds `object`.
fn first_segment(object: &Url) -> Url {
    let mut url = object.clone();
    url.set_path(object.path().split('/').nth(1).unwrap_or_default());
    url
}
