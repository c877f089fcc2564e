//! Keeps a payload encrypted when its dead letter is replayed to another queue.

use crate::broker::storage::encryption;
use crate::error::{ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::{self, Queue};
use queen_core::names;
use queen_core::options::{Interface, QueueOptions};
use queen_core::types::TenantId;

/// What happens if the destination of an encrypted payload exists, and is not encrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfPlain {
    Refuse,
    /// Only for the route of Queen MQ, which prescribes it.
    Decrypt,
}

/// The replay of an encrypted payload to any queue but its own, whose options have the last word.
pub struct EncryptedReplay<'a> {
    tenant: TenantId,
    /// `None` if the dead letter has outlived its queue.
    source: Option<Queue>,
    to_queue: &'a str,
}

impl<'a> EncryptedReplay<'a> {
    /// Returns `None` if the replay needs no protection. `is_encrypted` tells how the dead letter is stored: one that is
    /// redacted, or older than the option, is plain also in an encrypted queue.
    pub fn of(
        tables: &Tables,
        tenant: TenantId,
        from_queue: &str,
        to_queue: &'a str,
        is_encrypted: bool,
    ) -> Result<Option<Self>> {
        let source = queue::find(tables, tenant, from_queue)?;
        let needs_protection = match &source {
            Some(source) => to_queue != from_queue && (is_encrypted || source.options.encryption_enabled),
            None => is_encrypted,
        };
        Ok(needs_protection.then_some(Self { tenant, source, to_queue }))
    }

    /// Refuses a destination that exists and is not encrypted.
    pub fn check(&self, tables: &Tables) -> Result<()> {
        queue::find(tables, self.tenant, self.to_queue)?.map_or(Ok(()), |destination| refuse_plain(&destination))
    }

    /// Creates a missing destination with encryption, and checks an existing one.
    pub fn prepare_destination(&self, tables: &Tables, interface: Interface, if_plain: IfPlain) -> Result<()> {
        let inherit = |options: &mut QueueOptions| {
            options.inherit_encryption(self.source.as_ref().map(|source| &*source.options))
        };
        if queue::find(tables, self.tenant, self.to_queue)?.is_none() {
            // A plan goes on after a failed replay, which must leave no queue behind.
            encryption::required_sealer(self.to_queue)?;
        }
        let destination = queue::find_or_create_with(tables, self.tenant, self.to_queue, interface, inherit)?;
        match if_plain {
            IfPlain::Refuse => refuse_plain(&destination),
            IfPlain::Decrypt => Ok(()),
        }
    }
}

fn refuse_plain(destination: &Queue) -> Result<()> {
    if destination.options.encryption_enabled {
        return Ok(());
    }
    let name = names::cut(&destination.name, 64);
    let message = format!("an encrypted payload cannot be replayed to queue \"{name}\", which lacks encryptionEnabled");
    Err(error(ErrorKind::InvalidArgument, message)
        .with_hint("Turn that option on, or name a queue that does not exist yet, which inherits the encryption."))
}
