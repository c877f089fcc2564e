//! The reasons for which authentication refuses a request. The error texts never contain the token, and match those of
//! the broker Queen MQ for compatibility.

use crate::error::Problem;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("Authentication required")]
    NoToken,
    #[error("Bad token header")]
    BadHeader,
    #[error("Unsupported token algorithm")]
    UnsupportedAlgorithm,
    #[error("Invalid token signature")]
    InvalidSignature,
    /// The token's claims are not a JSON object, or a claim has the wrong type.
    #[error("Bad token claims")]
    BadClaims,
    #[error("Bad token claims: the claim of JWT_SERVICE_CLAIM must be one role's name, of 1 to 63 bytes")]
    BadService,
    #[error("Token has expired")]
    Expired,
    #[error("Token not yet valid")]
    NotYetValid,
    #[error("Token issued in the future")]
    IssuedInFuture,
    #[error("Invalid token issuer")]
    InvalidIssuer,
    #[error("Invalid token audience")]
    InvalidAudience,
    #[error("Invalid token audience: the token has the claim aud, so the sidecar needs its value in JWT_AUDIENCE")]
    UnexpectedAudience,
    #[error("Unknown key ID")]
    UnknownKey,
    /// The issuer's keys could not be fetched yet, so the token cannot be checked.
    #[error("The token keys are not available")]
    NoKeys,
    /// The token is valid, but none of its roles allows the request.
    #[error("Insufficient permissions")]
    Forbidden,
    #[error("Insufficient permissions: the token of a service cannot use this route")]
    NotForServices,
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let status = match refusal {
            Refusal::Forbidden | Refusal::NotForServices => StatusCode::FORBIDDEN,
            Refusal::NoKeys => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::UNAUTHORIZED,
        };
        Problem::new(status, refusal.to_string())
    }
}

/// Tells the client of a 401 how to authenticate, as RFC 9110 demands.
pub async fn add_challenge(mut response: Response) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"queen\""));
    }
    response
}
