//! SQL functions that read stored messages without consuming them.

use crate::api::arguments;
use crate::api::payloads::{PayloadArguments, Payloads};
use crate::broker::inspect::browse::{self, MessageFilter, StoredMessage};
use crate::broker::inspect::message_redaction::{Redacted, redacted};
use crate::broker::inspect::status::MessageStatus;
use crate::broker::rights::viewer::Masking;
use crate::broker::storage::encryption::Opener;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::{Call, Rows};
use crate::pg::process::report;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::queues::queue::Queue;
use pgrx::pg_sys::Datum;
use queen_core::list_place::ListPlace;
use queen_core::names;
use queen_core::types::{Offset, PartitionId, Timestamp};
use std::borrow::Cow;
use std::ops::ControlFlow;

/// A message's payload and headers as a SQL function returns them, possibly redacted or truncated.
pub(super) struct Content<'a> {
    pub payload: Cow<'a, str>,
    /// Length of the payload in bytes, before it was truncated.
    pub payload_bytes: usize,
    pub headers: Option<Cow<'a, str>>,
    /// Whether the payload is still encrypted, because its encryption key is not configured.
    pub is_encrypted: bool,
    pub is_redacted: bool,
}

/// A message's payload and headers as they are stored, before decryption and redaction.
pub(super) struct StoredContent<'a> {
    /// The queue whose redaction options apply, or `None` to redact nothing.
    pub queue: Option<&'a Queue>,
    pub payload: &'a [u8],
    pub is_encrypted: bool,
    pub headers: Option<&'a str>,
}

impl Content<'_> {
    /// Returns the values of a message's result columns `payload` and `payload_text`. The jsonb column is NULL for a
    /// truncated payload, because truncated JSON is invalid, or has a wrong value (`12` instead of `123`).
    fn payload_columns(&self, payloads: &mut Payloads) -> [Value<'_>; 2] {
        let [payload, payload_text] = payloads.columns(&self.payload);
        let is_cut = self.payload.len() < self.payload_bytes;
        [if is_cut { Value::Null } else { payload }, payload_text]
    }
}

/// Decrypts messages, masks their secrets for viewers, and optionally redacts them and truncates long payloads.
pub(super) struct ContentReader {
    opener: Opener,
    redact: bool,
    masking: Masking,
    max_chars: usize,
}

impl ContentReader {
    /// Creates a reader that redacts payloads if `redacted` is true, and truncates them to `payload_chars` characters.
    pub fn new(redacted: Option<bool>, payload_chars: Option<i32>) -> Result<ContentReader> {
        let max_chars = match payload_chars {
            None => usize::MAX,
            chars => arguments::not_negative(chars, "payload_chars", 0)? as usize,
        };
        Ok(ContentReader {
            opener: Opener::new(),
            redact: redacted.unwrap_or(false),
            masking: Masking::for_caller(),
            max_chars,
        })
    }

    pub fn read<'a>(&self, message: &'a StoredMessage<'_>) -> Content<'a> {
        self.read_content(&StoredContent {
            queue: Some(message.queue),
            payload: message.frame.payload,
            is_encrypted: message.frame.encrypted,
            headers: message.frame.headers.and_then(|headers| std::str::from_utf8(headers).ok()),
        })
    }

    pub fn read_content<'a>(&self, stored: &StoredContent<'a>) -> Content<'a> {
        let (payload, is_encrypted) = self.opener.open_for_list(stored.payload, stored.is_encrypted);
        let headers = stored.headers;
        let readable = if is_encrypted { "" } else { &payload };
        let queue = stored.queue.filter(|_| self.redact);
        let mut content = match queue.and_then(|queue| redacted(queue, readable, headers)) {
            Some(Redacted { payload, headers }) => Content {
                payload_bytes: payload.len(),
                payload: payload.into(),
                headers: headers.map(Cow::Owned),
                is_encrypted: false,
                is_redacted: true,
            },
            None => Content {
                payload_bytes: payload.len(),
                payload,
                headers: headers.map(Cow::Borrowed),
                is_encrypted,
                is_redacted: false,
            },
        };
        if !content.is_encrypted && self.masking.apply(&mut content.payload) {
            content.payload_bytes = content.payload.len();
            content.is_redacted = true;
        }
        content.is_redacted |= content.headers.as_mut().is_some_and(|headers| self.masking.apply(headers));
        if content.payload.len() > self.max_chars
            && let Some((end, _)) = content.payload.char_indices().nth(self.max_chars)
        {
            content.payload = match content.payload {
                Cow::Borrowed(text) => text[..end].into(),
                Cow::Owned(text) => text[..end].to_owned().into(),
            };
        }
        content
    }
}

fn columns<'v>(
    message: &'v StoredMessage<'_>,
    content: &'v Content<'_>,
    payload: [Value<'v>; 2],
    cursor: &'v str,
) -> [Value<'v>; 19] {
    let StoredMessage { partition, segment, frame, .. } = message;
    let [payload, payload_text] = payload;
    [
        Value::Text(&message.queue.name),
        Value::Text(&partition.name),
        partition.id.into(),
        message.offset.into(),
        frame.id.into(),
        Value::Text(message.transaction_id),
        payload,
        payload_text,
        content.headers.as_deref().map_or(Value::Null, Value::Jsonb),
        frame.trace_id.into(),
        Value::opt_text(frame.producer),
        Value::Time(segment.created_at),
        Value::Text(message.status.as_str()),
        Value::Bool(content.is_encrypted),
        segment.base.into(),
        Value::Int8(content.payload_bytes as i64),
        Value::Bool(content.is_redacted),
        Value::Text(cursor),
        Value::Bool(frame.encrypted),
    ]
}

fn put(rows: &mut Rows, message: &StoredMessage<'_>, reader: &ContentReader, payloads: &mut Payloads) {
    let content = reader.read(message);
    rows.put(&columns(message, &content, content.payload_columns(payloads), &message.page_cursor()));
}

/// Default value of the argument `max_rows` in the SQL declaration of `queen.messages`.
const DEFAULT_MAX_ROWS: i32 = 200;

arguments! {
    pub struct MessagesArguments<'a> {
        queue: Option<&'a str>,
        partition: Option<&'a str>,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
        status: Option<&'a str>,
        max_rows: Option<i32>,
        skip: Option<i32>,
    }
}

arguments! {
    pub struct MoreMessagesArguments<'a> {
        partition_ids: Option<Vec<PartitionId>>,
        redacted: Option<bool>,
        after: Option<&'a str>,
        payload_chars: Option<i32>,
    }
}

pub fn messages(
    call: &Call,
    (args, payloads, more): (MessagesArguments<'_>, PayloadArguments, MoreMessagesArguments<'_>),
) -> Result<Datum> {
    let max_rows = match args.max_rows {
        None => usize::MAX,
        limit => arguments::not_negative(limit, "max_rows", DEFAULT_MAX_ROWS)? as usize,
    };
    // Warn that the list of messages was cut off only if `max_rows` has its default value, because callers that choose
    // another limit expect an incomplete result.
    let is_default_limit = max_rows == DEFAULT_MAX_ROWS as usize;
    let filter = MessageFilter {
        queue: args.queue,
        partition: args.partition,
        partition_ids: more.partition_ids.map(|ids| ids.into_iter().collect()),
        from: args.from.unwrap_or(Timestamp::MIN),
        to: args.to.unwrap_or(Timestamp::MAX),
        after: place(more.after)?,
        status: args.status.map(parse_status).transpose()?,
        max_rows: max_rows.saturating_add(usize::from(is_default_limit)),
        skip: arguments::not_negative(args.skip, "skip", 0)? as usize,
    };
    let (mut payloads, reader) = (Payloads::new(&payloads)?, ContentReader::new(more.redacted, more.payload_chars)?);
    let mut rows = call.rows();
    let mut found = 0;
    browse::newest_first(&Tables::default(), settings::tenant()?, &filter, |message| {
        found += 1;
        if found <= max_rows {
            put(&mut rows, message, &reader, &mut payloads);
        }
        ControlFlow::Continue(())
    })?;
    if found > max_rows {
        report::notice!(
            "queen.messages returns only the newest {max_rows} matching messages; pass max_rows => NULL to get all"
        );
    }
    rows.done()
}

/// Parses the SQL argument `after`: the pagination token of the last message on the previous page.
pub(super) fn place(text: Option<&str>) -> Result<Option<ListPlace>> {
    let invalid = || error(ErrorKind::InvalidArgument, "after must be the page_cursor of a listed message");
    text.map(|text| ListPlace::parse(text).ok_or_else(invalid)).transpose()
}

pub(super) fn parse_status(name: &str) -> Result<MessageStatus> {
    MessageStatus::ALL.into_iter().find(|status| status.as_str() == name).ok_or_else(|| {
        let allowed = MessageStatus::ALL.map(MessageStatus::as_str).join(", ");
        let message = format!("status must be one of {allowed}, got \"{}\"", names::cut(name, 64));
        error(ErrorKind::InvalidArgument, message)
    })
}

arguments! {
    pub struct MessageArguments<'a> {
        partition_id: PartitionId,
        transaction_id: &'a str,
        jsonb_payload: Option<bool>,
        redacted: Option<bool>,
    }
}

pub fn message(call: &Call, args: MessageArguments<'_>) -> Result<Datum> {
    let MessageArguments { partition_id, transaction_id, jsonb_payload, redacted } = args;
    let (mut payloads, reader) = (Payloads::unlimited(jsonb_payload), ContentReader::new(redacted, None)?);
    let row = browse::one(&Tables::default(), settings::tenant()?, partition_id, transaction_id, |message| {
        let content = reader.read(message);
        call.row(&columns(message, &content, content.payload_columns(&mut payloads), &message.page_cursor()))
    })?;
    Ok(row.unwrap_or_else(|| call.null()))
}

arguments! {
    pub struct ReadArguments {
        partition_id: PartitionId,
        from_offset: Offset,
        max_rows: Option<i32>,
    }
}

pub fn read(call: &Call, args: ReadArguments) -> Result<Datum> {
    let ReadArguments { partition_id, from_offset, .. } = args;
    if from_offset < Offset::FIRST {
        return Err(error(ErrorKind::InvalidArgument, format!("from_offset must not be negative, got {from_offset}")));
    }
    let max_rows = arguments::not_negative(args.max_rows, "max_rows", 100)? as usize;
    let (mut payloads, reader) = (Payloads::unlimited(None), ContentReader::new(None, None)?);
    let mut rows = call.rows();
    browse::in_order(&Tables::default(), settings::tenant()?, partition_id, from_offset, max_rows, |message| {
        put(&mut rows, message, &reader, &mut payloads);
    })?;
    rows.done()
}

arguments! {
    pub struct Addresses {
        partition_ids: Vec<PartitionId>,
        offsets: Vec<Offset>,
        redacted: Option<bool>,
        payload_chars: Option<i32>,
    }
}

pub fn messages_at(call: &Call, (args, payloads): (Addresses, PayloadArguments)) -> Result<Datum> {
    if args.partition_ids.len() != args.offsets.len() {
        return Err(error(ErrorKind::InvalidArgument, "partition_ids and offsets must have the same length"));
    }
    let addresses: Vec<(PartitionId, Offset)> = args.partition_ids.into_iter().zip(args.offsets).collect();
    let (mut payloads, reader) = (Payloads::new(&payloads)?, ContentReader::new(args.redacted, args.payload_chars)?);
    let mut rows = call.rows();
    browse::at(&Tables::default(), settings::tenant()?, &addresses, |message| {
        put(&mut rows, message, &reader, &mut payloads);
    })?;
    rows.done()
}
