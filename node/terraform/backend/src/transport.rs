//! Sends every request of a backend, within limits on time and size.

use std::time::Duration;

use anneal_provider_core::http_client::ProxyRules;
use anneal_provider_core::{Sandbox, TlsSettings, choose_tls};
use bytes::Bytes;
use object_store::client::HttpRequest;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Method, Proxy, StatusCode, Url, redirect};
use serde_json::Value as Json;

use crate::error::Error;
use crate::settings::{Settings, invalid};

/// Maximum size of a response, in bytes. A member holds the whole state in memory.
const RESPONSE_MAX_BYTES: usize = 128 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for a request and its whole response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for a request to a metadata service, which does not answer outside its cloud.
pub(crate) const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// The pauses before the repetitions of a repeatable request that failed temporarily.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// The error codes with which AWS rejects a request unprocessed, because its caller is too fast.
const THROTTLING_CODES: [&str; 5] = [
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];
/// How often a throttled request is repeated, unless `max_retries` is set. Terraform's default.
const THROTTLED_RETRIES: u32 = 5;
/// The highest `max_retries` that is honoured. A signature lasts five minutes.
const MAX_THROTTLED_RETRIES: u32 = 25;
/// The first and the longest pause after a throttled request. The pause doubles in between.
const THROTTLED_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(10)];
/// Maximum length of a server's error code that a message shows, in bytes.
const CODE_MAX_BYTES: usize = 64;
/// The hosts that a proxy would resolve to its own machine.
const NEVER_PROXIED: &str = "localhost,127.0.0.0/8,::1,169.254.0.0/16,metadata.google.internal";
/// The characters of an object's key that are escaped in a URL, as AWS's signatures require.
const KEY_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) url: Url,
    headers: Vec<(String, String)>,
    body: Bytes,
    timeout: Duration,
    is_repeatable: bool,
}

impl Request {
    pub(crate) fn new(method: Method, url: Url) -> Self {
        Self {
            is_repeatable: matches!(method, Method::GET | Method::HEAD),
            method,
            url,
            headers: Vec::new(),
            body: Bytes::new(),
            timeout: REQUEST_TIMEOUT,
        }
    }

    pub(crate) fn get(url: Url) -> Self {
        Self::new(Method::GET, url)
    }

    /// Returns a `POST` request for credentials, with `fields` as its form.
    pub(crate) fn form(url: Url, fields: &[(impl AsRef<str>, impl AsRef<str>)]) -> Self {
        let mut form = form_urlencoded::Serializer::new(String::new());
        for (name, value) in fields {
            form.append_pair(name.as_ref(), value.as_ref());
        }
        Self::new(Method::POST, url)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.finish())
            .repeatable(true)
    }

    /// Sets whether sending the request twice does no harm. By default, only a read is repeated.
    pub(crate) fn repeatable(mut self, is_repeatable: bool) -> Self {
        self.is_repeatable = is_repeatable;
        self
    }

    /// Sets a header, and replaces its earlier value.
    pub(crate) fn header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn headers(mut self, headers: &[(String, String)]) -> Self {
        self.headers.extend_from_slice(headers);
        self
    }

    pub(crate) fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    pub(crate) fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    fn header_map(&self) -> Result<HeaderMap, Error> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let header = HeaderName::try_from(name).ok();
            let Some((name, value)) = header.zip(HeaderValue::try_from(value).ok()) else {
                return Err(Error::Settings(format!("the header {name:?} is invalid")));
            };
            headers.insert(name, value);
        }
        // Azure signs the length, and several services require it even for an empty body.
        if !matches!(self.method, Method::GET | Method::HEAD) {
            headers.insert("content-length", self.body.len().into());
        }
        Ok(headers)
    }
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
    /// The host and port of the server.
    server: String,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the text of the first XML element `name`, for values that need no escaping.
    pub(crate) fn element(&self, name: &str) -> Option<&str> {
        let text = str::from_utf8(&self.body).ok()?;
        let rest = text.split_once(&format!("<{name}>"))?.1;
        Some(rest.split_once('<')?.0.trim())
    }

    /// Returns the error code of a cloud's API, such as `NoSuchKey`.
    pub(crate) fn code(&self) -> Option<String> {
        let in_json = || {
            let json: Json = serde_json::from_slice(&self.body).ok()?;
            let code = json["__type"].as_str().or(json["error"].as_str())?;
            code.rsplit('#').next().map(str::to_owned)
        };
        let code = self.header("x-ms-error-code").or(self.element("Code"));
        let is_code_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        (code.map(str::to_owned).or_else(in_json))
            .filter(|code| code.len() <= CODE_MAX_BYTES && code.bytes().all(is_code_byte))
    }

    /// Returns the error for an unexpected status.
    pub(crate) fn error(&self) -> Error {
        let code = self.code().map(|code| format!(" ({code})"));
        let code = code.unwrap_or_default();
        let answer = format!("{} answered {}{code}", self.server, self.status);
        match self.status.as_u16() {
            300..=399 => Error::Request(format!(
                "{answer}; Anneal follows no redirects, so check the address and the region"
            )),
            401 | 403 => Error::Denied(format!(
                "{answer}; check the credentials and their permissions"
            )),
            _ if self.is_temporary_failure() => Error::Unavailable(answer),
            _ => Error::Request(answer),
        }
    }

    fn is_temporary_failure(&self) -> bool {
        matches!(self.status.as_u16(), 429 | 500 | 502..=504)
    }

    pub(crate) fn success(self) -> Result<Self, Error> {
        if self.status.is_success() {
            Ok(self)
        } else {
            Err(self.error())
        }
    }

    /// Returns the object in this response, or `None` if the server reports the code `absent`.
    pub(crate) fn object(self, absent: &str) -> Result<Option<Self>, Error> {
        match self.status {
            StatusCode::OK => Ok(Some(self)),
            StatusCode::NOT_FOUND if self.code().as_deref() == Some(absent) => Ok(None),
            _ => Err(self.error()),
        }
    }

    /// Returns the body of a successful response.
    pub(crate) fn json(self) -> Result<Json, Error> {
        let response = self.success()?;
        serde_json::from_slice(&response.body)
            .map_err(|_| Error::Request(format!("{} did not answer in JSON", response.server)))
    }
}

/// The TLS settings of a backend, in PEM.
#[derive(Default)]
pub(crate) struct Tls {
    pub(crate) authorities: Option<String>,
    /// A client certificate and its private key.
    pub(crate) identity: Option<String>,
    pub(crate) skips_verification: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    pub(crate) client: Client,
    sandbox: Sandbox,
    throttled_retries: u32,
}

impl Transport {
    pub(crate) fn new(settings: &Settings, tls: &Tls) -> Result<Self, Error> {
        let unusable = |reason| Error::Settings(format!("cannot use the TLS settings: {reason}"));
        let builder = if tls.skips_verification {
            if tls.identity.is_some() {
                let reason = "a client certificate requires verification of the server";
                return Err(unusable(reason.to_owned()));
            }
            choose_tls();
            Client::builder().tls_danger_accept_invalid_certs(true)
        } else {
            let mut trust = match &tls.authorities {
                Some(pem) => TlsSettings::trusting(pem.as_bytes()).map_err(unusable)?,
                None => TlsSettings::default(),
            };
            if let Some(pem) = &tls.identity {
                // The reason could quote a line of the key.
                let reason = "the client certificate or its key is invalid";
                let identified = trust.with_identity(pem.as_bytes());
                trust = identified.map_err(|_| unusable(reason.to_owned()))?;
            }
            trust.client_builder()
        };
        // A redirect could carry credentials to another host, or turn a write into a read. If a
        // pooled connection closes during a request, the outcome of the request is unknown.
        let builder = builder
            .redirect(redirect::Policy::none())
            .pool_max_idle_per_host(0)
            .connect_timeout(CONNECT_TIMEOUT)
            .user_agent(concat!("anneal/", env!("CARGO_PKG_VERSION")));
        let direct = settings.text_or("no_proxy", &["NO_PROXY", "no_proxy"])?;
        let direct = format!("{NEVER_PROXIED},{}", direct.unwrap_or_default());
        let plain = settings.text_or("http_proxy", &["HTTP_PROXY", "http_proxy"])?;
        let secure = settings.text_or("https_proxy", &["HTTPS_PROXY", "https_proxy"])?;
        if plain
            .iter()
            .chain(&secure)
            .any(|it| Proxy::all(it).is_err())
        {
            return Err(Error::Settings("a proxy is not a URL".to_owned()));
        }
        let builder = ProxyRules::new(plain, secure, &direct).apply(builder);
        let retries = settings.text("max_retries")?.map(|text| text.parse());
        let retries = retries
            .transpose()
            .map_err(|_| invalid("max_retries", "a whole number"))?;
        Ok(Self {
            throttled_retries: retries
                .unwrap_or(THROTTLED_RETRIES)
                .min(MAX_THROTTLED_RETRIES),
            client: builder.build().map_err(|error| unusable(cause(error)))?,
            sandbox: settings.environment.sandbox().clone(),
        })
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Response, Error> {
        self.send_signed(request, |_| Ok(())).await
    }

    /// Sends `request` with the headers that `sign` adds.
    pub(crate) async fn send_signed(
        &self,
        request: Request,
        sign: impl FnOnce(&mut HttpRequest) -> object_store::Result<()>,
    ) -> Result<Response, Error> {
        let unsigned = || Error::Credentials("cannot sign a request with the credentials".into());
        let mut signed = HttpRequest::new(request.body.clone().into());
        *signed.method_mut() = request.method.clone();
        *signed.uri_mut() = (request.url.as_str().parse())
            .map_err(|_| Error::Settings("the backend's address is invalid".to_owned()))?;
        *signed.headers_mut() = request.header_map()?;
        sign(&mut signed).map_err(|_| unsigned())?;
        let mut headers = signed.headers().clone();
        self.sandbox.mark_request(&mut headers);

        let mut delays = RETRY_DELAYS.into_iter().filter(|_| request.is_repeatable);
        let [first, longest] = THROTTLED_DELAYS;
        let mut backoff =
            (0..self.throttled_retries).map(|tries| longest.min(first * (1 << tries)));
        loop {
            let result = self.attempt(&request, headers.clone()).await;
            let is_temporary = match &result {
                Ok(response) => response.is_temporary_failure(),
                Err(Failure::Transport(error)) => !error.is_timeout(),
                Err(Failure::TooLarge) => false,
            };
            let failed = result.as_ref().ok().filter(|it| !it.status.is_success());
            let delay = match failed.and_then(Response::code) {
                Some(code) if THROTTLING_CODES.contains(&&*code) => backoff.next(),
                _ => delays.next().filter(|_| is_temporary),
            };
            match delay {
                Some(delay) => tokio::time::sleep(delay).await,
                None => return result.map_err(|failure| failure.into_error(&request.url)),
            }
        }
    }

    async fn attempt(&self, request: &Request, headers: HeaderMap) -> Result<Response, Failure> {
        let builder = (self.client).request(request.method.clone(), request.url.clone());
        let mut builder = builder.headers(headers).timeout(request.timeout);
        if !request.body.is_empty() {
            builder = builder.body(request.body.clone());
        }
        let mut response = builder.send().await.map_err(Failure::Transport)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(Failure::Transport)? {
            if body.len() + chunk.len() > RESPONSE_MAX_BYTES {
                return Err(Failure::TooLarge);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Response {
            status: response.status(),
            headers: response.headers().clone(),
            body,
            server: server(&request.url),
        })
    }
}

enum Failure {
    Transport(reqwest::Error),
    TooLarge,
}

impl Failure {
    fn into_error(self, url: &Url) -> Error {
        let reason = match self {
            Self::Transport(error) if error.is_timeout() => "timed out".to_owned(),
            Self::Transport(error) => cause(error),
            Self::TooLarge => format!("the response exceeds {} MiB", RESPONSE_MAX_BYTES >> 20),
        };
        Error::Request(format!("the request to {} failed: {reason}", server(url)))
    }
}

fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let first: &dyn std::error::Error = &error;
    let causes = std::iter::successors(Some(first), |cause| cause.source());
    causes.last().unwrap_or(first).to_string()
}

fn server(url: &Url) -> String {
    let port = url.port().map(|port| format!(":{port}"));
    let host = url.host_str().unwrap_or_default();
    format!("{host}{}", port.unwrap_or_default())
}

/// Parses the URL in the setting `name`.
pub(crate) fn parse_url(name: &str, text: &str) -> Result<Url, Error> {
    let url = Url::parse(text).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or_else(|| invalid(name, "an http or https URL"))
}

/// Appends an object's `key` to the path of `base`.
pub(crate) fn object_url(base: &Url, key: &str) -> Result<Url, Error> {
    // A URL drops such segments, and would then name another object.
    if key == "." || key.split('/').any(|segment| segment == "..") {
        let reason = "Anneal does not support a `key` or `prefix` with a `..` segment";
        return Err(Error::Settings(reason.to_owned()));
    }
    let has_dot = key.split('/').any(|segment| segment == ".");
    let (mut url, path) = (base.clone(), base.path());
    let key = utf8_percent_encode(key, KEY_ESCAPES).to_string();
    // Terragrunt's root unit has the key `./terraform.tfstate`. Escaped slashes keep the dot.
    let key = if has_dot {
        key.replace('/', "%2F")
    } else {
        key
    };
    url.set_path(&format!("{}/{key}", path.trim_end_matches('/')));
    Ok(url)
}

/// Returns the string `name` of a document that holds credentials.
pub(crate) fn field(document: &Json, name: &str) -> Result<String, Error> {
    let text = document[name].as_str().map(str::to_owned);
    text.ok_or_else(|| Error::Credentials(format!("the credentials have no `{name}`")))
}
