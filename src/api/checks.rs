//! SQL functions that give functions written in SQL, and the sidecar, the rules of the library.

use crate::api::arguments::tenant_unless_all;
use crate::broker::produce::cron;
use crate::broker::rights::viewer::Masking;
use crate::broker::storage::encryption;
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, NoArguments, Stored, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::jobs::job_queue::Setup;
use queen_core::options::QueueOptions;
use queen_core::replay::actor_name;
use queen_core::secrets::envelope::KeyRing;
use queen_core::types::TenantId;
use queen_core::{limits, names, similar_names};

pub fn key_problems(call: &Call, _: NoArguments) -> Result<Datum> {
    let mut rows = call.rows();
    let problem = match settings::key_ring() {
        Ok(ring) => missing_key(settings::tenant()?, &ring),
        Err(e) => Some(format!("encrypted messages can be neither pushed nor delivered until this is corrected: {e}")),
    };
    if let Some(problem) = problem {
        rows.put(&[Value::Text("invalid_keys"), Value::Text(&problem)]);
    }
    rows.done()
}

arguments! {
    pub struct EncryptedQueuesArguments {
        all_tenants: Option<bool>,
    }
}

pub fn encrypted_queues(call: &Call, args: EncryptedQueuesArguments) -> Result<Datum> {
    let queues = queue::encrypted(tenant_unless_all(args.all_tenants)?);
    let mut rows = call.rows();
    for (tenant, name) in queues {
        rows.put(&[tenant.into(), Value::Text(&name)]);
    }
    rows.done()
}

fn missing_key(tenant: TenantId, ring: &KeyRing) -> Option<String> {
    if let Some((_, problem)) = cron::missing_keys(tenant).into_iter().next() {
        return Some(problem);
    }
    let queue = encryption::queues_that_wait_for_a_key(tenant, ring).into_iter().min()?;
    Some(format!(
        "messages of queue \"{}\" wait, because they are encrypted with a key that is not configured",
        names::cut(&queue, 64)
    ))
}

arguments! {
    pub struct CheckNoteArguments<'a> {
        argument: &'a str,
        note: Option<&'a str>,
        copies: Option<i64>,
    }
}

pub fn check_note(_: &Call, args: CheckNoteArguments<'_>) -> Result<Datum> {
    let copies = args.copies.and_then(|copies| usize::try_from(copies).ok());
    limits::check_copied_note(args.argument, args.note.unwrap_or_default(), copies)?;
    Ok(Datum::null())
}

arguments! {
    pub struct KeepsHistoryArguments<'a> {
        options: Stored<&'a str>,
    }
}

pub fn keeps_history(call: &Call, args: KeepsHistoryArguments<'_>) -> Result<Datum> {
    let options = QueueOptions::from_stored(args.options.0)?;
    Ok(call.value(Value::Bool(Setup::from_stored(args.options.0, &options).keeps_history(&options))))
}

arguments! {
    pub struct PlainNameArguments<'a> {
        name: &'a str,
    }
}

pub fn plain_name(call: &Call, args: PlainNameArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Text(&similar_names::plain(args.name))))
}

arguments! {
    pub struct SamePersonArguments<'a> {
        one: Stored<&'a str>,
        other: Stored<&'a str>,
    }
}

pub fn is_same_person(call: &Call, args: SamePersonArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Bool(actor_name::is_same_person(args.one.0, args.other.0))))
}

arguments! {
    pub struct ShownArguments<'a> {
        data: Jsonb<'a>,
    }
}

pub fn shown_to_caller(call: &Call, args: ShownArguments<'_>) -> Result<Datum> {
    let masked = Masking::for_caller().masked_audit_entry(args.data.0);
    Ok(call.value(Value::Jsonb(masked.as_deref().unwrap_or(args.data.0))))
}
