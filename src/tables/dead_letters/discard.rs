//! Marks dead letters as discarded.

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::spi::{self, read_id, uuid};
use crate::pg::values::datum::id_of;
use pgrx::datum::Uuid;
use queen_core::types::{DeadLetterId, TenantId};

/// The arguments of `queen.discard_records`, which validates them.
pub struct Discard<'a> {
    pub ids: Option<&'a [DeadLetterId]>,
    pub cause: Option<&'a str>,
    pub note: Option<&'a str>,
    pub filter: Option<&'a str>,
    pub is_dry_run: bool,
}

impl Discard<'_> {
    /// Returns the number of dead letters, and the ids that may need a warning. The function is volatile, so it takes its
    /// own snapshots, and a dry run works on a standby.
    pub fn run(&self) -> Result<(i64, Vec<DeadLetterId>)> {
        let statement = "SELECT * FROM queen.discard_records($1, $2, $3, $4::jsonb, $5)";
        let ids = self.ids.map(uuids);
        let args = [ids.into(), self.cause.into(), self.note.into(), self.filter.into(), self.is_dry_run.into()];
        let mut answers = spi::select("discarding dead letters", statement, &args, |row| {
            let Some(state) = row[2].value::<String>()? else {
                let warn_of = row[5].value::<Vec<Uuid>>()?.unwrap_or_default();
                let warn_of = warn_of.into_iter().map(id_of).collect();
                return Ok(Ok((row[1].value::<i64>()?.unwrap_or(0), warn_of)));
            };
            let kind = ErrorKind::ALL.iter().copied().find(|kind| kind.sqlstate() == state);
            let message = row[3].value::<String>()?.unwrap_or_default();
            let mut refusal = error(kind.unwrap_or(ErrorKind::InvalidArgument), message);
            refusal.hint = row[4].value::<String>()?.filter(|hint| !hint.is_empty());
            Ok(Err(refusal))
        });
        answers.pop().unwrap_or(Ok((0, Vec::new())))
    }
}

/// Returns the id, the queue and the group of each of these dead letters that exists.
pub fn owners(tenant: TenantId, ids: &[DeadLetterId]) -> Vec<(DeadLetterId, String, String)> {
    let statement =
        "SELECT id, queue, consumer_group FROM queen.dead_letter_record WHERE id = ANY ($2) AND tenant = $1";
    spi::select("reading dead letters", statement, &[uuid(tenant).into(), uuids(ids).into()], |row| {
        Ok((
            read_id(&row[1])?.unwrap_or_default(),
            row[2].value()?.unwrap_or_default(),
            row[3].value()?.unwrap_or_default(),
        ))
    })
}

fn uuids(ids: &[DeadLetterId]) -> Vec<Uuid> {
    ids.iter().copied().map(uuid).collect()
}
