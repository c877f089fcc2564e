//! Says whether somebody on the network could read a connection.

use crate::encryption::Check;
use crate::settings::{Host, Settings};

impl Settings {
    /// Returns whether a connection may leave this machine without the checks of `sslmode=verify-full`.
    pub fn crosses_network_unverified(&self) -> bool {
        let is_local = |host: &Host| match host.address.or_else(|| host.name.parse().ok()) {
            Some(address) => address.is_loopback(),
            None => host.is_socket() || host.name.eq_ignore_ascii_case("localhost"),
        };
        self.encryption.check != Check::AuthorityAndHost && !self.hosts.iter().all(is_local)
    }
}
