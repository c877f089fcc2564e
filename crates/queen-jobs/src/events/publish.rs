//! Publishes events.

use crate::backend::driver::Connection;
use crate::backend::statement::{Push, Statement};
use crate::errors::Error;
use crate::producer::enqueue::submit;
use crate::values::encode::{Encoded, encode_event};
use crate::values::headers::Headers;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Options of [`publish_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct PublishOptions {
    key: Option<String>,
    transaction_id: Option<String>,
    headers: Headers,
}

impl PublishOptions {
    /// Events with the same key keep their order. All events without a key share one.
    pub fn key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Stores the event only if its key has had none with this id in the last hour.
    pub fn transaction_id(self, id: impl Into<String>) -> Self {
        Self { transaction_id: Some(id.into()), ..self }
    }

    /// Adds a header, which handlers find in [`Context::headers`](crate::Context::headers).
    pub fn header(mut self, name: impl Into<String>, value: impl Into<serde_json::Value>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }
}

/// Stores an event for [subscribers](crate::Subscriber), and returns its id. In a transaction, it exists if that commits.
/// Its member `type` names its type, as `#[serde(tag = "type")]` writes it. Events with the same key keep their order.
///
/// # Errors
/// Returns an error if JSON would lose a part of the event, such as a NaN, or if the database refuses it.
pub async fn publish(
    connection: impl Connection,
    queue: &str,
    event: &(impl Serialize + Sync),
    key: &str,
) -> Result<Uuid, Error> {
    publish_with(connection, queue, event, PublishOptions::default().key(key)).await
}

/// Publishes an event with options.
///
/// # Errors
/// Those of [`publish`].
pub async fn publish_with(
    connection: impl Connection,
    queue: &str,
    event: &(impl Serialize + Sync),
    options: PublishOptions,
) -> Result<Uuid, Error> {
    let (event_type, push) = type_and_push(queue, event, options)?;
    submit(connection, &event_type, push, Statement::Push).await
}

pub(crate) fn type_and_push(
    queue: &str,
    event: &impl Serialize,
    options: PublishOptions,
) -> Result<(String, Push), Error> {
    #[derive(Default, Deserialize)]
    struct Typed {
        r#type: String,
    }
    let Encoded { json: body, needs_jsonb } = encode_event(event).map_err(Error::Encode)?;
    let name = serde_json::from_str::<Typed>(body.get()).unwrap_or_default().r#type;
    let PublishOptions { key: partition, transaction_id, headers } = options;
    let push =
        Push { queue: queue.to_owned(), partition, body, needs_jsonb, headers, transaction_id, ..Push::default() };
    Ok((name, push))
}
