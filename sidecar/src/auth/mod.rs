//! Authentication: checks the token of a request, and whether the roles in the token allow the request.

mod choice;
mod config;
mod jwks;
mod keys;
mod names;
mod one_or_list;
mod origin;
mod public_key;
mod refusal;
mod role_claim;
mod roles;
mod services;
mod token;

#[cfg(test)]
pub mod tests;

pub use choice::check_choice;
pub use config::AuthConfig;
pub use names::Name;
pub use refusal::add_challenge;
pub use roles::{Level, Role, required_level};
pub use services::{Service, check_service_route};

use crate::error::Problem;
use axum::http::{HeaderMap, Method};
use futures_util::future::BoxFuture;
use refusal::Refusal;
use std::time::{SystemTime, UNIX_EPOCH};
use token::Tokens;

/// The name and the rights of the client that sent a request.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The token's `sub` claim, which queen records as the client's name in pushed messages and in the audit log.
    pub subject: Option<String>,
    /// The name that people see beside the subject. It decides nothing.
    pub name: Option<Name>,
    /// Whether the client has read-write access, which lets it see encrypted payloads of dead letters.
    pub may_change: bool,
    /// Whether the request only reads, and gets secrets masked.
    pub is_viewer: bool,
    /// Whether the client is an admin, who may set a queue's retention and whether dead-letter replays need approval.
    pub may_govern: bool,
    /// The role whose grants limit the client, whatever other roles its token has.
    pub service: Option<Service>,
}

pub struct Auth {
    /// The token verifier, or `None` if authentication is off.
    tokens: Option<Tokens>,
    role_names: Vec<(Role, String)>,
    config: AuthConfig,
}

impl Auth {
    /// Starts a task that fetches the token issuer's public keys, if tokens are verified with `JWT_JWKS_URL`.
    pub fn new(config: &AuthConfig) -> Result<Auth, String> {
        let is_address = |url: &str| ["/", "https://", "http://"].iter().any(|start| url.starts_with(start));
        if !config.sign_in_url().is_none_or(is_address) {
            return Err("JWT_SIGN_IN_URL must begin with /, https:// or http://".to_owned());
        }
        if !config.is_on() && config.jwt_service_claim.as_ref().is_some_and(|name| !name.is_empty()) {
            return Err(
                "JWT_SERVICE_CLAIM needs JWT_ENABLED=1, because every client has full access without it".to_owned()
            );
        }
        Ok(Auth {
            role_names: if config.is_on() { config.role_names()? } else { Vec::new() },
            tokens: config.is_on().then(|| Tokens::new(config)).transpose()?,
            config: config.clone(),
        })
    }

    /// Says why a caller has no role at all: in a word for programs, and in a sentence.
    pub async fn explain_refusal(&self, headers: &HeaderMap) -> (&'static str, String) {
        let checked = match &self.tokens {
            Some(tokens) => tokens.check(headers, now()).await,
            None => Err(Refusal::NoToken),
        };
        let claims = match checked {
            Ok(claims) => claims,
            Err(refusal @ Refusal::NoToken) => return ("no_token", format!("{refusal}.")),
            Err(refusal @ Refusal::Expired) => return ("expired", format!("{refusal}.")),
            Err(refusal) => return ("not_accepted", format!("{refusal}.")),
        };
        let who = claims.name.map(|name| name.text).or(claims.subject).unwrap_or_else(|| "The caller".to_owned());
        let AuthConfig { jwt_roles_claim: one, jwt_roles_array_claim: other, .. } = &self.config;
        let places = if one == other { format!("{one:?}") } else { format!("{one:?} and {other:?}") };
        let found = if claims.roles.is_empty() { "nothing".to_owned() } else { format!("{:?}", claims.roles) };
        let wanted: Vec<_> = self.role_names.iter().map(|(_, name)| name).collect();
        let reason = format!(
            "{who} is signed in, but has no role here. The token has {found} in {places}, and needs one of {wanted:?}."
        );
        ("no_role", reason)
    }

    /// Checks whether a request is allowed. Ignores the request's token if the route is public. Returns 401 if the
    /// token is missing or invalid, 403 if the token's roles do not allow the request, and 503 if the issuer's keys
    /// could not be fetched yet. The request of a service also needs [`check_service_route`].
    pub fn authorize<'a>(
        &'a self,
        method: &'a Method,
        path: &'a str,
        headers: &'a HeaderMap,
    ) -> BoxFuture<'a, Result<Identity, Problem>> {
        Box::pin(async move {
            let Some(tokens) = &self.tokens else {
                return Ok(Identity { may_change: true, may_govern: true, ..Identity::default() });
            };
            let level = if self.config.jwt_skip_paths.iter().any(|skipped| skipped.trim() == path) {
                Level::Public
            } else {
                required_level(method, path)
            };
            if level == Level::Public {
                return Ok(Identity {
                    is_viewer: required_level(method, path) == Level::ReadOnly,
                    ..Identity::default()
                });
            }
            let refuse = |refusal: Refusal| {
                tracing::debug!(%method, path, %refusal, "request refused");
                Problem::from(refusal)
            };
            let claims = tokens.check(headers, now()).await.map_err(refuse)?;
            if let service @ Some(_) = claims.service {
                return Ok(Identity { subject: claims.subject, may_change: true, service, ..Identity::default() });
            }
            let roles = &self.role_names;
            let has = |level| roles.iter().any(|(role, name)| role.satisfies(level) && claims.roles.contains(name));
            if level != Level::AnyToken && !has(level) {
                return Err(refuse(Refusal::Forbidden));
            }
            let (may_change, may_govern) = (has(Level::ReadWrite), has(Level::Admin));
            // A producer computes with the result of its job.
            let reads_own_result = has(Level::WriteOnly) && roles::is_job_result(path);
            let is_viewer = !may_change && level == Level::ReadOnly && !reads_own_result;
            Ok(Identity {
                subject: claims.subject,
                name: claims.name,
                may_change,
                is_viewer,
                may_govern,
                service: None,
            })
        })
    }
}

fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64())
}
