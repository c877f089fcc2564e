//! The parts of `queen.key_history` and `queen.message_endings` that SQL cannot do.

use crate::broker::inspect::browse;
use crate::broker::inspect::event_types::TypeFinder;
use crate::broker::rights::viewer::Masking;
use crate::broker::storage::encryption::Opener;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::ignored_event;
use pgrx::pg_sys::Datum;
use queen_core::types::{GroupNo, Offset, PartitionId, PartitionNo};

arguments! {
    pub struct OffsetArguments {
        gid: GroupNo,
        pid: PartitionNo,
        at_offset: Offset,
    }
}

pub fn is_ignored(call: &Call, args: OffsetArguments) -> Result<Datum> {
    Ok(call.value(Value::Bool(ignored_event::contains(&Tables::default(), (args.gid, args.pid), args.at_offset))))
}

arguments! {
    pub struct TypesArguments {
        partition_id: PartitionId,
        offsets: Vec<Offset>,
        redacted: Option<bool>,
    }
}

pub fn event_types_at(call: &Call, args: TypesArguments) -> Result<Datum> {
    let (tables, opener) = (Tables::default(), Opener::new());
    let addresses: Vec<_> = args.offsets.iter().map(|&offset| (args.partition_id, offset)).collect();
    let masking = Masking::for_caller();
    let mut finder = None;
    let mut rows = call.rows();
    browse::at(&tables, settings::tenant()?, &addresses, |message| {
        let finder = finder.get_or_insert_with(|| TypeFinder::of(&tables, message.queue));
        let (payload, is_encrypted) = opener.open_for_list(message.frame.payload, message.frame.encrypted);
        let payload = if is_encrypted { "" } else { &payload };
        let headers = message.frame.headers.and_then(|raw| str::from_utf8(raw).ok());
        let (masked_payload, masked_headers) = (masking.masked(payload), headers.and_then(|text| masking.masked(text)));
        let (payload, headers) = (masked_payload.as_deref().unwrap_or(payload), masked_headers.as_deref().or(headers));
        let name = match args.redacted {
            Some(true) => finder.find_redacted(message.queue, payload, headers),
            _ => finder.find(payload, headers),
        };
        rows.put(&[message.offset.into(), Value::opt_text(name.as_deref())]);
    })?;
    rows.done()
}
