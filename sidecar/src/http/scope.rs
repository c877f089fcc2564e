//! Says which queues a database call may reach, and whether it may read secrets.

use crate::auth::Service;
use crate::http::tenant::Tenant;

/// Requests share a call, a wait or a cached result only if their scopes are equal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Scope {
    pub tenant: Tenant,
    /// The role whose grants limit the call, or `None` for the sidecar's login, which reaches all queues.
    pub service: Option<Service>,
    /// Whether the database masks secrets, as it does for `queen_viewer`.
    pub is_viewer: bool,
}

impl From<Tenant> for Scope {
    fn from(tenant: Tenant) -> Scope {
        Scope { tenant, service: None, is_viewer: false }
    }
}
