//! The tenant of a request. A request can use only the queues of its tenant.

use crate::error::Problem;
use axum::http::HeaderMap;
use uuid::Uuid;

/// Name of the HTTP header in which a trusted proxy passes the tenant's id.
pub const HEADER: &str = "x-queen-tenant";

/// The id of a tenant. Different tenants can have queues with the same names.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Tenant(pub Uuid);

impl Default for Tenant {
    fn default() -> Self {
        Tenant(Uuid::from_u128(1))
    }
}

impl Tenant {
    /// Reads the tenant of a request from its headers. Returns the default tenant if the header [`HEADER`] is missing
    /// or empty. Returns 400 if the tenant header occurs twice, or is not a UUID of 36 characters.
    pub fn from_headers(headers: &HeaderMap) -> Result<Tenant, Problem> {
        let mut values = headers.get_all(HEADER).iter();
        // Refuse a request with two tenant headers, because one may come from the client instead of the trusted proxy.
        let text = match (values.next(), values.next()) {
            (None, _) => Some(""),
            (Some(value), None) => value.to_str().ok().map(str::trim),
            (Some(_), Some(_)) => None,
        };
        let tenant = match text {
            Some("") => Some(Tenant::default()),
            Some(text) if text.len() == 36 => Uuid::try_parse(text).ok().map(Tenant),
            _ => None,
        };
        tenant.ok_or_else(|| Problem::bad_request("invalid x-queen-tenant header (must be a UUID)"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(headers: &[&str]) -> Option<Tenant> {
        let mut map = HeaderMap::new();
        for value in headers {
            map.append(HEADER, value.parse().unwrap());
        }
        Tenant::from_headers(&map).ok()
    }

    #[test]
    fn absent_and_empty_headers_mean_the_default_tenant() {
        for headers in [&[][..], &[""], &["  "]] {
            assert_eq!(tenant(headers), Some(Tenant::default()), "{headers:?}");
        }
    }

    #[test]
    fn uuids_are_accepted_in_any_case() {
        let expected = Tenant(Uuid::from_u128(0xaaaa_0000_0000_0000_0000_0000_0000_000f));
        assert_eq!(tenant(&[" AAAA0000-0000-0000-0000-00000000000F "]), Some(expected));
    }

    #[test]
    fn repeated_and_invalid_headers_are_refused() {
        const ID: &str = "aaaa0000-0000-0000-0000-00000000000f";
        for headers in
            [&[ID, ID][..], &["x"], &["aaaa000000000000000000000000000f"], &["{aaaa0000-0000-0000-0000-00000000000f}"]]
        {
            assert_eq!(tenant(headers), None, "{headers:?}");
        }
    }
}
