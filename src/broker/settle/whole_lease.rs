//! Tells what one request says about a lease in all its partitions. A consumer whose bulk insert has failed fails them all.

use super::failure::{Ack, Call};
use crate::broker::position::{self, ConsumerRows, Position};
use crate::pg::rows::table::Tables;
use queen_core::delivery::ack::{Elsewhere, Status};
use queen_core::options::Interface;
use queen_core::types::{LeaseId, PartitionNo};

/// What a request says about one partition of a lease.
pub(super) struct Part<'a> {
    pub rows: &'a ConsumerRows,
    pub position: &'a Position,
    pub acks: &'a [Ack<'a>],
}

impl Part<'_> {
    fn fails_all(&self) -> bool {
        let leased = match self.position {
            Position::Ordered(cursor) if !self.rows.group.conflation => {
                cursor.lease.as_ref().map_or(0, |lease| lease.batch_end - cursor.leased_after())
            }
            _ => 1,
        };
        self.acks.len() as i64 >= leased && self.acks.iter().all(|ack| ack.status.is_failure())
    }
}

/// Must be asked before a part is applied, because that ends the lease in its partition.
pub(super) fn report_on(tables: &Tables, lease: LeaseId, parts: &[Part<'_>], interface: Interface) -> Call {
    let leaves_one_out = || {
        let mut named: Vec<PartitionNo> = parts.iter().map(|part| part.rows.partition.pid).collect();
        named.sort_unstable();
        let mut others =
            position::of_lease(tables, lease).into_iter().filter(|(_, pid)| named.binary_search(pid).is_err());
        others.any(|(_, pid)| position::holder_of(tables, pid, lease).is_some())
    };
    let elsewhere = if parts.len() > 1 && parts.iter().all(Part::fails_all) && !leaves_one_out() {
        Elsewhere::AllFail
    } else if parts.iter().flat_map(|part| part.acks).any(|ack| ack.status == Status::Completed) {
        Elsewhere::SomeComplete
    } else {
        Elsewhere::Unknown
    };
    let mut failed = parts.iter().flat_map(|part| {
        let failures = part.acks.iter().filter(|ack| ack.status.is_failure());
        failures.map(|ack| (part.rows.partition.pid, ack.transaction_id))
    });
    let fails_several = failed.next().is_some_and(|first| failed.any(|other| other != first));
    Call { interface, elsewhere, fails_together: fails_several && elsewhere != Elsewhere::SomeComplete }
}
