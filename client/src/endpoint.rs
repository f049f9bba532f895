//! Parses endpoint lists and creates a lazily connected channel for each endpoint.

use std::{io::ErrorKind, net::IpAddr, time::Duration};

use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, ClientTlsConfig, Endpoint, Uri},
};

use crate::{listener, token::SharedToken};

/// Timeout for establishing a connection, after which the next endpoint is tried.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// HTTP/2 keep-alive interval and timeout while a call is open. Long enough to tolerate scheduling
/// delays on a busy machine, and short enough for a stream to detect a frozen member.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Maximum size of response headers, in bytes. Error details travel in headers and list every
/// problem in a template, which can exceed the default of 16 KiB.
const MAX_HEADER_BYTES: u32 = 256 * 1024;

/// An invalid endpoint list or connection setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    /// The list contains no endpoints.
    #[error("no endpoint given: expected HOST:PORT, comma-separated")]
    Empty,
    /// An endpoint is not of the form `HOST:PORT`.
    #[error("invalid endpoint `{0}`: expected HOST:PORT")]
    Malformed(String),
    /// The TLS settings cannot be used with an endpoint.
    #[error("TLS settings for {address}: {why}")]
    Tls {
        /// The endpoint's address.
        address: String,
        /// The reason why the settings were rejected.
        why: String,
    },
    /// Without TLS, the token would go to another Unix user's process on a loopback address.
    #[error(
        "the token was not sent, because {address} has no TLS and belongs to the Unix user with id \
         {user}: if that user runs the member, set ANNEAL_MEMBER_USER={user}"
    )]
    UntrustedListener {
        /// The endpoint's address.
        address: String,
        /// The id of the user who listens there.
        user: u32,
    },
}

/// Parses a comma-separated list of `HOST:PORT` endpoints. Ignores surrounding whitespace, empty
/// items and duplicates.
///
/// # Errors
///
/// Returns [`EndpointError::Malformed`] for the first invalid item, or [`EndpointError::Empty`] if
/// the list has no items.
pub fn parse_endpoints(text: &str) -> Result<Vec<String>, EndpointError> {
    let mut endpoints: Vec<String> = Vec::new();
    for item in text.split(',').map(str::trim).filter(|i| !i.is_empty()) {
        if !is_host_port(item) {
            return Err(EndpointError::Malformed(item.to_owned()));
        }
        if !endpoints.iter().any(|known| known == item) {
            endpoints.push(item.to_owned());
        }
    }
    if endpoints.is_empty() {
        return Err(EndpointError::Empty);
    }
    Ok(endpoints)
}

fn is_host_port(item: &str) -> bool {
    let Some((host, port)) = item.rsplit_once(':') else {
        return false;
    };
    let bracketed = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
    let plain = !host.is_empty() && !host.contains([':', '/', '@', ' ', '[', ']']);
    (bracketed || plain) && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// A gRPC channel, wrapped in an interceptor that adds [`Headers`] to every request.
pub(crate) type Connection = InterceptedService<Channel, Headers>;

/// Authorization and tracing headers added to every request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Headers {
    token: Option<SharedToken>,
    trace: Option<MetadataValue<Ascii>>,
}

impl Headers {
    pub(crate) fn set_token(&mut self, token: SharedToken) {
        self.token = Some(token);
    }

    /// Sets the `traceparent` header for later requests, or clears it if `trace` is not a valid
    /// header value.
    pub(crate) fn set_traceparent(&mut self, trace: &str) {
        self.trace = trace.parse().ok();
    }
}

impl Interceptor for Headers {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        if let Some(authorization) = &self.token {
            metadata.insert("authorization", authorization.header());
        }
        if let Some(trace) = &self.trace {
            metadata.insert("traceparent", trace.clone());
        }
        Ok(request)
    }
}

/// Creates a channel that connects on first use and reconnects as needed.
///
/// # Errors
///
/// Returns an error if the TLS settings are invalid, or if a token would be sent over the network
/// in plaintext.
pub(crate) fn connect_lazy(
    address: &str,
    tls: Option<&ClientTlsConfig>,
    headers: &Headers,
) -> Result<Connection, EndpointError> {
    let exposes_token = headers.token.is_some() && tls.is_none();
    if exposes_token && !is_loopback(address) {
        return Err(EndpointError::Tls {
            address: address.to_owned(),
            why: "tokens are sent only over TLS or to a loopback address; pass --tls-ca to enable TLS"
                .to_owned(),
        });
    }
    let endpoint = endpoint(address, tls)?;
    let channel = if exposes_token {
        let address = address.to_owned();
        let connect = move |_: Uri| connect_to_trusted_user(address.clone());
        endpoint.connect_with_connector_lazy(tower::service_fn(connect))
    } else {
        endpoint.connect_lazy()
    };
    Ok(InterceptedService::new(channel, headers.clone()))
}

/// Sends nothing before the check. Each reconnection is checked, because the port can change hands.
async fn connect_to_trusted_user(
    address: String,
) -> Result<TokioIo<TcpStream>, Box<dyn std::error::Error + Send + Sync>> {
    let stream = TcpStream::connect(&address).await?;
    stream.set_nodelay(true)?;
    match listener::untrusted_user(&stream).await {
        Ok(None) => Ok(TokioIo::new(stream)),
        Ok(Some(user)) => Err(EndpointError::UntrustedListener { address, user }.into()),
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::PermissionDenied
            ) =>
        {
            let why = error.to_string();
            Err(EndpointError::Tls { address, why }.into())
        }
        // Another failure, such as a lack of descriptors, may pass, so the call is retried.
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

fn endpoint(address: &str, tls: Option<&ClientTlsConfig>) -> Result<Endpoint, EndpointError> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let malformed = |_| EndpointError::Malformed(address.to_owned());
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
        .map_err(malformed)?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .http2_max_header_list_size(MAX_HEADER_BYTES);
    if let Some(tls) = tls {
        endpoint = endpoint
            .tls_config(tls.clone())
            .map_err(|error| EndpointError::Tls {
                address: address.to_owned(),
                why: root_cause(&error),
            })?;
    }
    Ok(endpoint)
}

/// Returns the message of the root cause, which is more specific than the errors that wrap it.
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_is_a_list_that_reads_the_same_again_or_an_error(
            text in prop_oneof![any::<String>(), "[a-z0-9:.,@/ \\[\\]é-]{0,40}", "([a-z]{1,3}:[0-9]{1,6},?){0,4}"],
        ) {
            if let Ok(list) = parse_endpoints(&text) {
                prop_assert_eq!(parse_endpoints(&list.join(",")), Ok(list.clone()));
                for endpoint in list {
                    // Check only that tonic does not panic. Tonic may reject an address that
                    // `parse_endpoints` accepts.
                    let address = format!("http://{endpoint}");
                    let _ = Endpoint::from_shared(address);
                }
            }
        }
    }

    #[test]
    fn parse_keeps_order_and_drops_duplicates() {
        let list = parse_endpoints(" a:1, b:2 ,a:1,[::1]:7400,").unwrap();
        assert_eq!(list, ["a:1", "b:2", "[::1]:7400"]);
    }

    #[test]
    fn parse_reports_the_malformed_endpoint() {
        for bad in [
            "a",
            "a:",
            ":1",
            "a:0",
            "a:70000",
            "http://a:1",
            "::1:80",
            "a b:1",
        ] {
            assert_eq!(
                parse_endpoints(&format!("ok:1,{bad}")),
                Err(EndpointError::Malformed(bad.to_owned())),
            );
        }
        assert_eq!(parse_endpoints(" , "), Err(EndpointError::Empty));
    }
}
