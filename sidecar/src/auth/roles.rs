//! Defines which right each HTTP route needs, and which rights each role has.

use axum::http::Method;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Level {
    /// The route needs no token.
    Public,
    /// The route needs a valid token, but no role.
    AnyToken,
    /// The route needs a token that may read.
    ReadOnly,
    /// The route needs a token that may push.
    WriteOnly,
    /// The route needs a token that may consume messages and change queues.
    ReadWrite,
    Admin,
}

/// A role in a token. A request is allowed if one of its token's roles has the right that the route needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Admin,
    ReadWrite,
    ReadOnly,
    WriteOnly,
}

impl Role {
    pub fn satisfies(self, level: Level) -> bool {
        match level {
            Level::Public | Level::AnyToken => true,
            Level::ReadOnly => self != Role::WriteOnly,
            Level::WriteOnly => self != Role::ReadOnly,
            Level::ReadWrite => matches!(self, Role::ReadWrite | Role::Admin),
            Level::Admin => self == Role::Admin,
        }
    }
}

/// The responses of these paths must name neither a queue nor a group.
const PUBLIC: [&str; 7] = ["/", "/console", "/health", "/openapi.json", "/auth/me", "/auth/login", "/auth/logout"];

/// Metrics name queues and groups. They need no role, so that the token of a scraper can do nothing else.
const METRICS: [&str; 2] = ["/metrics", "/metrics/prometheus"];

/// Path prefixes of the web console's static files, which need no token because they contain no user data.
const PUBLIC_BEGINNINGS: [&str; 3] = ["/console/", "/assets/", "/favicon"];

/// Every HTTP method needs [`Level::Admin`] for the paths in this list, and for all paths below them.
const ADMIN: [&str; 3] = ["/api/v1/system", "/internal", "/api/v1/stats/refresh"];

/// The method `DELETE` needs [`Level::Admin`] for the paths in this list, and for all paths below them.
const ADMIN_DELETES: [&str; 4] =
    ["/api/v1/consumer-groups", "/api/v1/resources/queues", "/api/v1/dlq", "/api/v1/messages"];

/// The method `GET` needs only [`Level::ReadOnly`] for the paths in this list, and for all paths below them.
const READ_ONLY_GETS: [&str; 16] = [
    "/status",
    "/api/v1/status",
    "/api/v1/analytics",
    "/api/v1/resources",
    "/api/v1/messages",
    "/api/v1/jobs",
    "/api/v1/flows",
    "/api/v1/workers",
    "/api/v1/consumer-groups",
    "/api/v1/dlq",
    "/api/v1/traces",
    "/api/v1/kv",
    "/api/v1/timers",
    "/api/v1/schedules",
    "/api/v1/job-state",
    "/api/v1/ephemeral/queues",
];

/// `POST` routes that only read, and so need only [`Level::ReadOnly`].
const READ_ONLY_POSTS: [&str; 4] =
    ["/api/v1/fetch", "/api/v1/partitions/changed", "/api/v1/resources/kv/list", "/streams/v1/state/get"];

const WRITE_ONLY_POSTS: [&str; 3] = ["/api/v1/push", "/api/v1/timers", "/api/v1/ephemeral/push"];

pub fn is_job_result(path: &str) -> bool {
    matches!(path.split('/').collect::<Vec<_>>()[..], ["", "api", "v1", "jobs", _, _, "result"])
}

/// Returns the access right that a request needs, for example [`Level::ReadOnly`]. Returns [`Level::ReadWrite`] for an
/// unknown path. Like axum, compares paths without percent-decoding them.
pub fn required_level(method: &Method, path: &str) -> Level {
    if PUBLIC.contains(&path) || PUBLIC_BEGINNINGS.iter().any(|beginning| path.starts_with(beginning)) {
        return Level::Public;
    }
    if METRICS.contains(&path) {
        return Level::AnyToken;
    }
    let is_below = |root: &&str| path.strip_prefix(*root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    if ADMIN.iter().any(is_below) {
        return Level::Admin;
    }
    match *method {
        Method::DELETE if ADMIN_DELETES.iter().any(is_below) => Level::Admin,
        // Treat HEAD like GET, because axum sends both to the same handler.
        Method::GET | Method::HEAD if READ_ONLY_GETS.iter().any(is_below) => Level::ReadOnly,
        Method::POST if READ_ONLY_POSTS.contains(&path) => Level::ReadOnly,
        Method::POST if WRITE_ONLY_POSTS.contains(&path) => Level::WriteOnly,
        _ => Level::ReadWrite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_satisfies_only_its_levels() {
        use Level::{Admin, Public, ReadOnly, ReadWrite, WriteOnly};
        let expected: [(Role, &[Level]); 4] = [
            (Role::ReadOnly, &[Public, ReadOnly]),
            (Role::WriteOnly, &[Public, WriteOnly]),
            (Role::ReadWrite, &[Public, ReadOnly, WriteOnly, ReadWrite]),
            (Role::Admin, &[Public, ReadOnly, WriteOnly, ReadWrite, Admin]),
        ];
        for (role, satisfied) in expected {
            for level in [Public, ReadOnly, WriteOnly, ReadWrite, Admin] {
                assert_eq!(role.satisfies(level), satisfied.contains(&level), "{role:?} at {level:?}");
            }
        }
    }
}
