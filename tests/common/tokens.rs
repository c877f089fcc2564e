//! Tokens for a sidecar with the variables [`AUTHENTICATION`]. They never expire.

/// Subject `ada`, role `admin`.
pub const ADA: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhZGEiLCJyb2xlIjoiYWRtaW4ifQ.m2sSDpBCz6k54T6E7X4tymL2vSW0YmFaExXZhHZdwEQ";
/// Subject `grace`, role `read-write`.
pub const GRACE: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJncmFjZSIsInJvbGUiOiJyZWFkLXdyaXRlIn0.guwys_jGT7s77JDvdo-Arz0voshw26Da-4d0c8kdyOI";
/// Subject `eve`, role `read-only`.
pub const EVE: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJldmUiLCJyb2xlIjoicmVhZC1vbmx5In0.uUW2Wbmj8yD2llbQl49kKnqI1M_sk0VG1ncFVuMFCMc";
/// Subject `shop`, roles `read-only` and `write-only`.
pub const SHOP: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJzaG9wIiwicm9sZXMiOlsicmVhZC1vbmx5Iiwid3JpdGUtb25seSJdfQ.VpGM2KW-2dW7Sm4by-_ol1lJwSm3JGstjrEagXXTf-s";
/// No subject, role `admin`.
pub const NO_SUBJECT: &str =
    "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJyb2xlIjoiYWRtaW4ifQ.3XySVu2_ygxHBywq2OF6EouewG-wnvoIZh2Ewl6GvqQ";
/// Subject `prometheus`, no role.
pub const SCRAPER: &str =
    "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJwcm9tZXRoZXVzIn0.0rJtBPLTleiWO6IgIpMdeq-jEPEztCPSHezkD6rIbSY";
pub const AUTHENTICATION: [(&str, &str); 2] =
    [("JWT_ENABLED", "true"), ("JWT_SECRET", "a secret of the tests, with 32 bytes or more")];
