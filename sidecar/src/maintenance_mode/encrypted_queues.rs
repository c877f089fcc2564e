//! Keeps the pushes for encrypted queues out of the push buffer, because the sidecar has no key to encrypt them.
//!
//! The database is often down during maintenance. So the names of these queues are read in advance, and kept in a file
//! beside the buffer for the next start.

use super::buffer::Buffer;
use crate::database::{Database, Statement};
use crate::error::{CallError, Problem};
use crate::http::tenant::Tenant;
use axum::http::StatusCode;
use parking_lot::Mutex;
use queen_core::names;
use queen_core::request::PushItem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OnceCell, watch};
use uuid::Uuid;

pub const FILE: &str = "encrypted-queues.json";

const OF_DEFAULT_TENANT: Statement = "SELECT coalesce(json_agg(queue), '[]')::text FROM queen.encrypted_queues()";
const OF_ALL_TENANTS: Statement = "SELECT coalesce(json_object_agg(tenant, queues), '{}')::text \
     FROM (SELECT tenant, json_agg(queue) AS queues FROM queen.encrypted_queues(true) GROUP BY tenant) t";

const READ_TIMEOUT: Duration = Duration::from_secs(2);
const INTERVAL_WHILE_BUFFERING: Duration = Duration::from_secs(1);
const USUAL_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Names {
    /// Those of requests without a tenant, which reach the tenant of the sidecar's login.
    default_tenant: BTreeSet<String>,
    /// `None` if the sidecar serves no other tenants.
    all_tenants: Option<BTreeMap<Uuid, BTreeSet<String>>>,
}

impl Names {
    /// Returns `None` if the answer is unknown.
    fn contains(&self, tenant: Tenant, queue: &str) -> Option<bool> {
        if tenant == Tenant::default() {
            return Some(self.default_tenant.contains(queue));
        }
        Some(self.all_tenants.as_ref()?.get(&tenant.0).is_some_and(|queues| queues.contains(queue)))
    }
}

pub struct EncryptedQueues {
    database: Database,
    buffer: Arc<Buffer>,
    has_tenants: bool,
    /// `None` if no sidecar with this folder has reached the database.
    names: Mutex<Option<Names>>,
    /// What the file has. A refresh holds the lock, so that an older answer cannot replace a newer one.
    saved: tokio::sync::Mutex<Option<Names>>,
    first_refresh: OnceCell<()>,
}

impl EncryptedQueues {
    pub fn new(database: Database, buffer: Arc<Buffer>, has_tenants: bool) -> Self {
        let saved: Option<Names> = buffer.read_beside(FILE).and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let (names, saved) = (Mutex::new(saved.clone()), saved.into());
        Self { database, buffer, has_tenants, names, saved, first_refresh: OnceCell::new() }
    }

    /// Returns 503 if an item is for an encrypted queue, or if that is unknown.
    pub async fn check(&self, tenant: Tenant, items: &[PushItem<'_>]) -> Result<(), Problem> {
        // The file may be old.
        self.refresh_once().await;
        let known = self.names.lock();
        for item in items {
            let (code, problem) = match known.as_ref().and_then(|known| known.contains(tenant, &item.queue)) {
                Some(false) => continue,
                Some(true) => ("encrypted_queue", "is encrypted"),
                None => ("encryption_unknown", "may be encrypted, as the database has not yet answered this sidecar"),
            };
            let text = format!(
                "queue \"{}\" {problem}, and maintenance mode would buffer its payloads as plain text; \
                 nothing was stored, retry when maintenance has ended",
                names::cut(&item.queue, 64)
            );
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).with_code(code));
        }
        Ok(())
    }

    /// Refreshes the names until the sidecar stops.
    pub async fn keep_fresh(self: Arc<Self>, is_paused: watch::Receiver<bool>) {
        self.refresh_once().await;
        let (pending, mut refreshed_at) = (self.buffer.pending(), Instant::now());
        loop {
            tokio::time::sleep(INTERVAL_WHILE_BUFFERING).await;
            let is_paused = *is_paused.borrow();
            let is_buffering = is_paused || *pending.borrow() > 0;
            if is_buffering || refreshed_at.elapsed() >= USUAL_INTERVAL {
                self.refresh().await;
                refreshed_at = Instant::now();
            }
        }
    }

    async fn refresh_once(&self) {
        self.first_refresh.get_or_init(|| Box::pin(self.refresh())).await;
    }

    /// Asks the database. If it does not answer in time, its last answer still counts.
    pub async fn refresh(&self) {
        let mut saved = self.saved.lock().await;
        let names = match tokio::time::timeout(READ_TIMEOUT, self.read()).await.unwrap_or(Err(CallError::NoConnection))
        {
            Ok(names) => names,
            Err(error) => return tracing::debug!(%error, "cannot read which queues are encrypted"),
        };
        *self.names.lock() = Some(names.clone());
        if saved.as_ref() == Some(&names) {
            return;
        }
        let json = serde_json::to_vec(&names).unwrap_or_default();
        match self.buffer.blocking(move |buffer| buffer.replace_beside(FILE, &json)).await {
            Ok(()) => *saved = Some(names),
            Err(error) => {
                *saved = None;
                tracing::debug!(%error, "cannot save which queues are encrypted");
            }
        }
    }

    async fn read(&self) -> Result<Names, CallError> {
        let default_tenant = self.ask(OF_DEFAULT_TENANT).await?;
        if !self.has_tenants {
            return Ok(Names { default_tenant, all_tenants: None });
        }
        match self.ask(OF_ALL_TENANTS).await {
            // A login that may not choose the tenant cannot push for the others either.
            Err(CallError::Refused { state, .. }) if state == "42501" => {
                Ok(Names { default_tenant, all_tenants: None })
            }
            answer => Ok(Names { default_tenant, all_tenants: Some(answer?) }),
        }
    }

    async fn ask<T: DeserializeOwned>(&self, statement: Statement) -> Result<T, CallError> {
        serde_json::from_str(&self.database.call(Tenant::default(), statement, &[]).await?).map_err(|_| CallError::Lost)
    }
}
