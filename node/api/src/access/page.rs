//! Keeps web pages out. A page that somebody looks at can have their browser call a member that lets them in without being shown
//! anything: by its address, or by a name of the page's own that leads there.

use std::net::IpAddr;

use tonic::codegen::http::{HeaderMap, Uri, header};

/// How a request came here, as far as that tells whether a page is behind it.
#[derive(Clone, Copy, Debug)]
pub struct Way<'a> {
    /// HOST:PORT where the member says that it is.
    pub own: &'a str,
    /// Its name stands in a certificate that the browser has checked.
    pub is_secure: bool,
    /// It shows a token, which no page knows.
    pub has_token: bool,
}

/// Makes sure that no page of somebody else's is behind a request.
///
/// # Errors
/// One may be; says what to do.
pub fn check(uri: &Uri, headers: &HeaderMap, way: Way<'_>) -> Result<(), String> {
    let text = |name| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    // HTTP/2 has it in the address.
    let asked = uri.authority().map(|it| it.as_str());
    let asked = asked.or_else(|| text(header::HOST)).unwrap_or_default();
    if let Some(origin) = text(header::ORIGIN) {
        let from = origin.split_once("://").map(|(_, from)| from);
        if from != Some(asked) {
            return Err(format!("a web page of {origin} may not call this member"));
        }
    }
    let host = host(asked);
    let is_known = host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case(self::host(way.own));
    match is_known || way.is_secure || way.has_token || host.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "this member does not know itself as {host}: call it by its address, start it with --advertise {host}:PORT, or show a \
             token of `anneal token create`"
        )),
    }
}

/// Without port and brackets.
fn host(authority: &str) -> &str {
    if let Some(rest) = authority.strip_prefix('[') {
        return rest.split(']').next().unwrap_or_default();
    }
    authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(host: &str, origin: Option<&str>, way: Way<'_>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().expect("a header"));
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().expect("a header"));
        }
        check(&Uri::from_static("/v1/default/stacks"), &headers, way).is_ok()
    }

    const PLAIN: Way<'_> = Way {
        own: "heat.local:7400",
        is_secure: false,
        has_token: false,
    };

    #[test]
    fn a_name_that_leads_here_and_is_not_ours_is_refused() {
        for own in [
            "127.0.0.1:7400",
            "localhost:7400",
            "[::1]:7400",
            "heat.local:7400",
            "Heat.Local",
        ] {
            assert!(asked(own, None, PLAIN), "{own}");
        }
        assert!(!asked("evil.example:7400", None, PLAIN));
        let has_token = true;
        assert!(asked("proxy.example", None, Way { has_token, ..PLAIN }));
        let is_secure = true;
        assert!(asked("other.example", None, Way { is_secure, ..PLAIN }));
    }

    #[test]
    fn a_page_of_somebody_else_is_refused_whatever_it_shows() {
        let way = Way {
            has_token: true,
            is_secure: true,
            ..PLAIN
        };
        assert!(asked(
            "127.0.0.1:7400",
            Some("http://127.0.0.1:7400"),
            PLAIN
        ));
        for origin in ["http://evil.example", "null", "http://127.0.0.1:80"] {
            assert!(!asked("127.0.0.1:7400", Some(origin), way), "{origin}");
        }
    }
}
