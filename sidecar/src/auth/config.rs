//! The settings for authentication, which have the same names as in the broker Queen MQ, for compatibility.

use super::one_or_list;
use super::roles::Role;
use crate::cli_flags::integer;
use clap::{ArgAction, Args, ValueEnum};
use queen_core::input::flag;

// This type does not implement `Debug`, so that secrets cannot be logged.
#[derive(Args, Clone)]
pub struct AuthConfig {
    /// Require a JSON Web Token. It must be given with any other JWT setting, and with an address that is not loopback
    #[arg(long, env = "JWT_ENABLED", value_parser = flag::read, action = ArgAction::Set)]
    pub jwt_enabled: Option<bool>,
    /// Algorithm that tokens are signed with. RS256 also accepts RS384 and RS512; auto accepts all algorithms for which
    /// there is a key
    #[arg(long, env = "JWT_ALGORITHM", value_enum, ignore_case = true, default_value_t = AcceptedAlgorithms::Hs256)]
    pub jwt_algorithm: AcceptedAlgorithms,
    /// Secret for tokens that are signed with HS256, HS384 or HS512, of at least 32 bytes
    #[arg(long, env = "JWT_SECRET", hide_env_values = true, allow_hyphen_values = true)]
    pub jwt_secret: Option<String>,
    /// Public key in PEM format: RSA for the RS and PS algorithms, P-256 for ES256, P-384 for ES384, or Ed25519 for
    /// EdDSA
    #[arg(long, env = "JWT_PUBLIC_KEY", hide_env_values = true, allow_hyphen_values = true)]
    pub jwt_public_key: Option<String>,
    /// URL of the issuer's public keys, a JSON Web Key Set
    #[arg(long, env = "JWT_JWKS_URL", hide_env_values = true)]
    pub jwt_jwks_url: Option<String>,
    /// Seconds between two fetches of the issuer's keys
    #[arg(long, env = "JWT_JWKS_REFRESH_INTERVAL", default_value_t = 3600, value_parser = integer(1..=u32::MAX))]
    pub jwt_jwks_refresh_interval: u32,
    /// Longest time for a fetch of the issuer's keys, in milliseconds
    #[arg(long, env = "JWT_JWKS_TIMEOUT_MS", default_value_t = 5000, value_parser = integer(1..=u32::MAX))]
    pub jwt_jwks_timeout_ms: u32,
    /// Required value of the claim iss, a JSON list of such values, or * for any. A public key needs this setting
    /// [default: not checked]
    #[arg(long, env = "JWT_ISSUER")]
    pub jwt_issuer: Option<String>,
    /// Value that the claim aud must be or contain, a JSON list of such values, or * for any; a token without aud needs
    /// one in client_id. A public key needs this setting [default: tokens must have no aud]
    #[arg(long, env = "JWT_AUDIENCE")]
    pub jwt_audience: Option<String>,
    /// Seconds by which the clocks of the issuer and this server may differ
    #[arg(long, env = "JWT_CLOCK_SKEW", default_value_t = 30, value_parser = integer(0..=u32::MAX))]
    pub jwt_clock_skew: u32,
    /// Paths that need no token, separated by commas
    #[arg(long, env = "JWT_SKIP_PATHS", value_delimiter = ',', default_value = "/health,/")]
    pub jwt_skip_paths: Vec<String>,
    /// Claim with the caller's role. The claims scope and scp can have several, separated by blanks
    #[arg(long, env = "JWT_ROLES_CLAIM", default_value = "role")]
    pub jwt_roles_claim: String,
    /// Claim with a list of role names, or a path to one, such as realm_access.roles
    #[arg(long, env = "JWT_ROLES_ARRAY_CLAIM", default_value = "roles")]
    pub jwt_roles_array_claim: String,
    /// Claim with the PostgreSQL role of a service. A token with this claim may do only what queen.grant has allowed that
    /// role [default: none]
    #[arg(long, env = "JWT_SERVICE_CLAIM")]
    pub jwt_service_claim: Option<String>,
    /// Claim with the name to store and show beside a person's sub, such as email, or a JSON list of claims to try
    #[arg(long, env = "JWT_NAME_CLAIM")]
    pub jwt_name_claim: Option<String>,
    /// Address at which a proxy signs a person in again, such as /oauth2/start [default: the console's page]
    #[arg(long, env = "JWT_SIGN_IN_URL")]
    pub jwt_sign_in_url: Option<String>,
    /// Name of the role that may do everything. Each role can also have a JSON list of names
    #[arg(long, env = "JWT_ROLE_ADMIN", default_value = "admin")]
    pub jwt_role_admin: String,
    /// Name of the role that may read, push, consume and configure
    #[arg(long, env = "JWT_ROLE_READ_WRITE", default_value = "read-write")]
    pub jwt_role_read_write: String,
    /// Name of the role that may only read
    #[arg(long, env = "JWT_ROLE_READ_ONLY", default_value = "read-only")]
    pub jwt_role_read_only: String,
    /// Name of the role that may only push
    #[arg(long, env = "JWT_ROLE_WRITE_ONLY", default_value = "write-only")]
    pub jwt_role_write_only: String,
}

impl AuthConfig {
    pub fn is_on(&self) -> bool {
        self.jwt_enabled == Some(true)
    }

    pub fn sign_in_url(&self) -> Option<&str> {
        self.jwt_sign_in_url.as_deref().filter(|url| !url.is_empty())
    }

    /// Returns each name that gives a role.
    pub(super) fn role_names(&self) -> Result<Vec<(Role, String)>, String> {
        let mut names = Vec::new();
        for (role, variable, text) in [
            (Role::Admin, "JWT_ROLE_ADMIN", &self.jwt_role_admin),
            (Role::ReadWrite, "JWT_ROLE_READ_WRITE", &self.jwt_role_read_write),
            (Role::ReadOnly, "JWT_ROLE_READ_ONLY", &self.jwt_role_read_only),
            (Role::WriteOnly, "JWT_ROLE_WRITE_ONLY", &self.jwt_role_write_only),
        ] {
            if text.is_empty() {
                return Err(format!("{variable} must not be empty"));
            }
            names.extend(one_or_list::read(variable, text)?.into_iter().map(|name| (role, name)));
        }
        Ok(names)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
#[value(rename_all = "UPPER")]
pub enum AcceptedAlgorithms {
    Hs256,
    Hs384,
    Hs512,
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    #[value(name = "EdDSA", alias = "Ed25519")]
    EdDsa,
    #[value(name = "auto")]
    Auto,
}
