//! Refuses requests that another website sends through a user's browser.
//!
//! A web page can send requests to every address that the user's computer can reach, including `127.0.0.1`. The sidecar
//! has two checks against cross-site requests:
//! - [`check_host`] prevents DNS rebinding, in which attackers point their own domain at the sidecar's address. After
//!   DNS rebinding, the attacker's page can read all responses, and only the `Host` header reveals the attack.
//! - [`check_page`] prevents cross-site request forgery (CSRF), in which another website sends requests without reading
//!   the responses.

use crate::error::Problem;
use axum::http::header::{HOST, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, StatusCode};
use queen_core::names;
use std::net::{Ipv4Addr, Ipv6Addr};

/// The HTTP header by which the sidecar recognises requests from its own web console. Other websites cannot send custom
/// headers, because the sidecar refuses CORS preflight requests.
const CONSOLE: &str = "x-queen-console";
const FETCH_SITE: &str = "sec-fetch-site";

/// Domains that do not exist in public DNS, so an attacker's website cannot use them.
const PRIVATE_DOMAINS: [&str; 4] = [".localhost", ".local", ".internal", ".svc"];
/// Maximum number of bytes of a host name that are quoted in an error message.
const MAX_QUOTED_BYTES: usize = 255;

/// Returns 403 if the `Host` header has a public DNS name that is not in `allowed`. Accepts requests without a `Host`
/// header, because they cannot come from a browser. Returns 400 if there are several `Host` headers.
pub fn check_host(headers: &HeaderMap, allowed: &[String]) -> Result<(), Problem> {
    let mut hosts = headers.get_all(HOST).iter();
    let Some(host) = hosts.next() else { return Ok(()) };
    if hosts.next().is_some() {
        return Err(Problem::bad_request("the request has more than one header Host; send one"));
    }
    let host = String::from_utf8_lossy(host.as_bytes()).to_ascii_lowercase();
    let name = without_port(&host);
    if is_private(name) || allowed.iter().any(|allowed| allowed.trim().eq_ignore_ascii_case(name)) {
        return Ok(());
    }
    let why = format!(
        "the header Host names {}, which is not allowed while authentication is off, because a foreign web page could have \
         that name; add it to QUEEN_ALLOWED_HOSTS or set JWT_ENABLED=1",
        names::cut(name, MAX_QUOTED_BYTES)
    );
    Err(Problem::new(StatusCode::FORBIDDEN, why).with_code("host_not_allowed"))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns whether a host is an IP address, or a name such as `localhost` that cannot exist in public DNS.
fn is_private(name: &str) -> bool {
    let ipv6 = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    if ipv6.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok()) || name.parse::<Ipv4Addr>().is_ok() {
        return true;
    }
    let relative = name.strip_suffix('.').unwrap_or(name);
    !name.contains('.') || relative == "localhost" || PRIVATE_DOMAINS.iter().any(|domain| relative.ends_with(domain))
}

/// Refuses cross-origin API requests from browsers. Even a request with a valid token may be forged, because a proxy
/// may add the token automatically. Recognises cross-origin requests by the headers `Sec-Fetch-Site` and `Origin`.
/// Detects browsers by `User-Agent` too, because a request for an image may lack `Sec-Fetch-Site` and `Origin`.
pub fn check_page(path: &str, headers: &HeaderMap) -> Result<(), Problem> {
    let is_api = ["/api/", "/internal/"].iter().any(|root| path.starts_with(root));
    let is_same_origin = headers.get(FETCH_SITE).is_some_and(|site| site == "same-origin");
    if !is_api || headers.contains_key(CONSOLE) || is_same_origin || !is_browser(headers) {
        return Ok(());
    }
    let why = "this request comes from a web browser, where any page can send it without its user's consent; a page that \
               this server's own address delivers may send the header X-Queen-Console: 1";
    Err(Problem::new(StatusCode::FORBIDDEN, why).with_code("foreign_page"))
}

fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).map(|agent| String::from_utf8_lossy(agent.as_bytes())).unwrap_or_default();
    // Do not treat PowerShell as a browser, although its `User-Agent` also begins with `Mozilla/`.
    headers.contains_key(FETCH_SITE)
        || headers.contains_key(ORIGIN)
        || (agent.starts_with("Mozilla/") && !agent.contains("PowerShell/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;

    fn headers(fields: &[(&str, &str)]) -> HeaderMap {
        fields.iter().map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn hosts_in_public_dns_are_refused_unless_allowed() {
        let allowed = ["queen.example.com".to_owned()];
        for host in [
            "127.0.0.1:6632",
            "10.1.2.3",
            "[::1]:6632",
            "[fe80::1]",
            "localhost:6632",
            "LOCALHOST",
            "localhost.",
            "app.localhost:80",
            "queen",
            "queen:6632",
            "printer.local",
            "queen.corp.internal",
            "queen.default.svc",
            "queen.default.svc.cluster.local.",
            "Queen.Example.com:443",
            "",
        ] {
            assert_eq!(check_host(&headers(&[("host", host)]), &allowed), Ok(()), "{host}");
        }
        for host in [
            "evil.example:6632",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "evil.example.",
            "evillocalhost.com",
            "com.",
            "x.queen.example.com",
            "127.0.0.1@evil.example",
            "[evil.example]",
            "evil.example:",
            "127.0.0.1.:6632",
        ] {
            let refused = check_host(&headers(&[("host", host)]), &allowed).unwrap_err();
            assert_eq!(refused.status, StatusCode::FORBIDDEN, "{host}");
            assert!(refused.text().contains("QUEEN_ALLOWED_HOSTS"), "{host}: {}", refused.text());
        }
        assert_eq!(check_host(&HeaderMap::new(), &allowed), Ok(()));
    }

    #[test]
    fn several_host_headers_are_refused() {
        let mut two = headers(&[("host", "localhost")]);
        two.append(HOST, "localhost".parse().unwrap());
        assert_eq!(check_host(&two, &[]).unwrap_err().status, StatusCode::BAD_REQUEST);
    }

    #[test]
    fn requests_of_foreign_pages_to_the_api_are_refused() {
        const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0";
        const POWERSHELL: &str = "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.19045; en-US) PowerShell/7.4.1";
        for (fields, served) in [
            (&[("user-agent", "curl/8.5.0")][..], true),
            (&[("user-agent", "node")], true),
            (&[], true),
            (&[("user-agent", POWERSHELL)], true),
            (&[("user-agent", POWERSHELL), ("origin", "http://evil.example")], false),
            (&[("user-agent", FIREFOX)], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("sec-fetch-site", "same-site")], false),
            (&[("sec-fetch-site", "none"), ("user-agent", FIREFOX)], false),
            (&[("origin", "null")], false),
            (&[("sec-fetch-site", "same-origin"), ("origin", "http://localhost"), ("user-agent", FIREFOX)], true),
            (&[("x-queen-console", "1"), ("user-agent", FIREFOX)], true),
        ] {
            for path in ["/api/v1/push", "/api/v1/pop/queue/q", "/api/v1/no-such-route", "/internal/x"] {
                assert_eq!(check_page(path, &headers(fields)).is_ok(), served, "{path} {fields:?}");
            }
            for path in ["/", "/health", "/metrics/prometheus", "/openapi.json", "/api"] {
                assert_eq!(check_page(path, &headers(fields)), Ok(()), "{path} {fields:?}");
            }
        }
    }
}
