//! Tokens for a sidecar with the variables [`AUTHENTICATION`]. They never expire.

/// Subject `ada`, role `admin`.
pub const ADA: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJhZGEiLCJyb2xlIjoiYWRtaW4ifQ.ZZznxmMiMDaqhos4xQ5Ymdi9kMLKaiKoTYqJLQtExr4";
/// Subject `grace`, role `read-write`.
pub const GRACE: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJncmFjZSIsInJvbGUiOiJyZWFkLXdyaXRlIn0.EvX_wQ1-jGYoa5i8wal2GTsbKWQn2hOaEPdsGNq8H6Q";
/// Subject `eve`, role `read-only`.
pub const EVE: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJzdWIiOiJldmUiLCJyb2xlIjoicmVhZC1vbmx5In0.T5lBtfpszDscd2Ra7aWygTbBjulmR0P9tW1FZrUch30";
/// No subject, role `admin`.
pub const NO_SUBJECT: &str =
    "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJyb2xlIjoiYWRtaW4ifQ.3-oawQEmWQq98C7Z4osEftx5lDIZyvpw61fv1o1im9I";
pub const AUTHENTICATION: [(&str, &str); 2] = [("JWT_ENABLED", "true"), ("JWT_SECRET", "a secret of the tests")];
