//! Declares the extension's settings: their defaults, units and descriptions, and which users may change them.

use crate::error::{ErrorKind, Result, error};
use crate::pg::process::cached_file::CachedFile;
use crate::pg::process::guc::{
    ChangeableBy, Number, Switch, Text, is_set_already, number, reserve_prefix, switch, text,
};
use pgrx::pg_sys;
use queen_core::input;
use queen_core::limits;
use queen_core::options::Parallel;
use queen_core::secrets::envelope::KeyRing;
use queen_core::segment::EncodeOptions;
use queen_core::types::{TenantId, Timestamp};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static TENANT: Text = Text::new();
static ACTOR: Text = Text::new();
static ENCRYPTION_KEYS: Text = Text::new();
static ENCRYPTION_KEY_FILE: Text = Text::new();
static DEFAULT_SUBSCRIPTION_MODE: Text = Text::new();
static DEFAULT_PARALLEL: Text = Text::new();
static ZSTD_LEVEL: Number = Number::new(1);
static MIN_COMPRESS_BYTES: Number = Number::new(512);
static MAX_PAYLOAD_BYTES: Number = Number::new(64 << 20);
pub const MAX_PROCESSED_MESSAGE_DAYS: i32 = 36_500;
static PROCESSED_MESSAGE_DAYS: Number = Number::new(30);
static SUMMARY_MIN_PARTITIONS: Number = Number::new(100);
static LOW_DISK_PERCENT: Number = Number::new(15);
static TRACE_DAYS: Number = Number::new(0);
static AUDIT_LOG_DAYS: Number = Number::new(0);
static BACKGROUND_WORKER: Switch = Switch::new(true);
static AUTOMATIC_MAINTENANCE: Switch = Switch::new(true);
static FIRE_TIMERS: Switch = Switch::new(true);
static LOCK_EACH_SCHEDULE: Switch = Switch::new(false);
static MASK_SECRETS: Switch = Switch::new(false);
const DEFAULT_HORIZON_DAYS: i32 = 90;
static TIMER_HORIZON_DAYS: Number = Number::new(DEFAULT_HORIZON_DAYS);
static EARLY_LOCK_RELEASE: Switch = Switch::new(true);
static DECRYPT_IMPORTED_PAYLOADS: Switch = Switch::new(false);

/// The tenant of a session that does not set `queen.tenant`.
pub const DEFAULT_TENANT: TenantId = TenantId::new(1);

/// Whether `queen.tenant` was set before the library was loaded, when PostgreSQL could not yet check who may set it.
static TENANT_WAS_SET: AtomicBool = AtomicBool::new(false);
/// Whether `queen.actor` was set before the library was loaded, when PostgreSQL could not yet check who may set it.
static ACTOR_WAS_SET: AtomicBool = AtomicBool::new(false);

/// Declares the extension's settings in PostgreSQL, when the library is loaded.
pub fn declare() {
    TENANT_WAS_SET.store(is_set_already(c"queen.tenant"), Relaxed);
    ACTOR_WAS_SET.store(is_set_already(c"queen.actor"), Relaxed);
    text(
        &TENANT,
        c"queen.tenant",
        c"Tenant whose queues this session uses, as a UUID.",
        c"Superusers can bind a role to one tenant with ALTER ROLE ... SET.",
        c"00000000-0000-0000-0000-000000000001",
        ChangeableBy::Superuser,
    );
    text(
        &ACTOR,
        c"queen.actor",
        c"Name that the audit log of dead letters shows for changes by this session. If empty, the name of the login.",
        c"For servers that act for many people. A role that may set queen.actor can act in any person's name.",
        c"",
        ChangeableBy::Superuser,
    );
    switch(
        &BACKGROUND_WORKER,
        c"queen.background_worker",
        c"Starts background workers for retention, housekeeping, replay plans and scheduled messages.",
        c"Needs queen in shared_preload_libraries. If off, queen's HTTP server or SQL must do the workers' tasks.",
        ChangeableBy::ConfigurationFile,
    );
    switch(
        &AUTOMATIC_MAINTENANCE,
        c"queen.automatic_maintenance",
        c"Applies retention and housekeeping automatically.",
        c"To choose when maintenance runs, set this to off with ALTER DATABASE, and call queen.maintain().",
        ChangeableBy::Superuser,
    );
    switch(
        &FIRE_TIMERS,
        c"queen.fire_timers",
        c"Stores scheduled messages in their queues when they are due.",
        c"If off, scheduled messages are not delivered, for example in a test copy of a production database.",
        ChangeableBy::Superuser,
    );
    switch(
        &LOCK_EACH_SCHEDULE,
        c"queen.lock_each_schedule",
        c"Lets transactions change different schedules at the same time.",
        c"Those that change several schedules must then do so in the same order, like rows.",
        ChangeableBy::AnyUser,
    );
    switch(
        &MASK_SECRETS,
        c"queen.mask_secrets",
        c"Masks secrets in payloads, headers, results and notes as for a viewer, whatever the role.",
        c"For servers that read for many people. Viewers see them masked even if this is off.",
        ChangeableBy::AnyUser,
    );
    number(
        &TIMER_HORIZON_DAYS,
        c"queen.timer_horizon_days",
        c"How far ahead messages can be scheduled, in days. Unless it is set, SQL can schedule ten years ahead.",
        c"Protects against delivery times in a wrong unit, such as microseconds instead of milliseconds.",
        (1, 36_500),
        ChangeableBy::Superuser,
        0,
    );
    text(
        &ENCRYPTION_KEYS,
        c"queen.encryption_keys",
        c"Keys for payloads of encrypted queues, separated by commas. A key is an id, a colon and 64 hex digits.",
        c"The first key encrypts new payloads. The other keys only decrypt older payloads. No query shows the keys.",
        c"",
        ChangeableBy::SuperuserHidden,
    );
    text(
        &ENCRYPTION_KEY_FILE,
        c"queen.encryption_key_file",
        c"File with the keys of encrypted queues, in the format of queen.encryption_keys.",
        c"Ignored if queen.encryption_keys is set. A key file keeps the keys out of postgresql.conf and logs.",
        c"",
        ChangeableBy::SuperuserHidden,
    );
    text(
        &DEFAULT_SUBSCRIPTION_MODE,
        c"queen.default_subscription_mode",
        c"Where a new consumer group starts if its first pop in SQL names no subscription mode: \"new\" or \"all\".",
        c"\"new\" skips the messages that are already in the queue. \"all\" begins with the oldest message.",
        c"all",
        ChangeableBy::AnyUser,
    );
    text(
        &DEFAULT_PARALLEL,
        c"queen.default_parallel",
        c"Default of the queue option \"parallel\" for queues that are created in SQL: none, default or all.",
        c"If \"parallel\" is \"default\", any number of consumers can share messages pushed without a partition.",
        c"default",
        ChangeableBy::AnyUser,
    );
    number(
        &ZSTD_LEVEL,
        c"queen.zstd_level",
        c"Zstandard compression level of stored messages.",
        c"With a higher compression level, messages need less space and more CPU time.",
        (1, 19),
        ChangeableBy::AnyUser,
        0,
    );
    number(
        &MIN_COMPRESS_BYTES,
        c"queen.min_compress_bytes",
        c"Pushes with fewer bytes than this value are stored uncompressed.",
        c"Compressing a few hundred bytes costs more CPU time than the saved space is worth.",
        (0, 1_000_000_000),
        ChangeableBy::AnyUser,
        pg_sys::GUC_UNIT_BYTE,
    );
    number(
        &MAX_PAYLOAD_BYTES,
        c"queen.max_payload_bytes",
        c"Largest payload that a push accepts.",
        c"Protects against accidentally large messages. PostgreSQL itself stores at most 1 GB.",
        (1, 900_000_000),
        ChangeableBy::Superuser,
        pg_sys::GUC_UNIT_BYTE,
    );
    number(
        &PROCESSED_MESSAGE_DAYS,
        c"queen.processed_message_days",
        c"How long queen.process_once remembers a processed message, in days.",
        c"If a message is delivered again after more than this many days, it may be processed a second time. A longer retention of its queue counts unless this is set.",
        (1, MAX_PROCESSED_MESSAGE_DAYS),
        ChangeableBy::Superuser,
        0,
    );
    number(
        &SUMMARY_MIN_PARTITIONS,
        c"queen.summary_min_partitions",
        c"From this number of partitions on, housekeeping summarizes the idle ones of a queue.",
        c"Set it for the database, so that housekeeping sees it.",
        (1, 10_000),
        ChangeableBy::Superuser,
        0,
    );
    number(
        &LOW_DISK_PERCENT,
        c"queen.low_disk_percent",
        c"Share of free disk space below which queen reports the problem disk_low, in percent. 0 means never.",
        c"The problem is critical below a third of it. A disk of more than 500 GB counts as 500 GB.",
        (0, 100),
        ChangeableBy::Superuser,
        0,
    );
    number(
        &TRACE_DAYS,
        c"queen.trace_days",
        c"How long traces and the notes of jobs are kept, in days. 0 means for ever.",
        c"Set it for the database, so that housekeeping sees it.",
        (0, 36_500),
        ChangeableBy::Superuser,
        0,
    );
    number(
        &AUDIT_LOG_DAYS,
        c"queen.audit_log_days",
        c"How long the audit log keeps routine entries, such as those of cancelled messages, in days. 0 means for ever.",
        c"Approvals, replays and discards always stay. Set it for the database, so that housekeeping sees it.",
        (0, 36_500),
        ChangeableBy::Superuser,
        0,
    );
    switch(
        &EARLY_LOCK_RELEASE,
        c"queen.early_lock_release",
        c"Lets the next push to a partition continue while the previous push waits for the disk.",
        c"Applies where pushes do not overlap, if a transaction writes only to queen. Nobody gets a result before the flush.",
        ChangeableBy::AnyUser,
    );
    switch(
        &DECRYPT_IMPORTED_PAYLOADS,
        c"queen.decrypt_imported_payloads",
        c"Decrypts payloads that were already encrypted when they were pushed.",
        c"For messages imported from Queen MQ. If on, any login that may push and pop can decrypt a stolen dump.",
        ChangeableBy::Superuser,
    );
    reserve_prefix();
}

/// Returns the session's tenant. Returns `PermissionDenied` if the session set `queen.tenant` without permission before
/// the library was loaded. When PostgreSQL loads the library, it resets each setting that the session had no right to
/// set. A session must not get the default tenant through a reset of the setting `queen.tenant`, because a superuser
/// may have bound its login to another tenant.
pub fn tenant() -> Result<TenantId> {
    if TENANT_WAS_SET.load(Relaxed) {
        if was_refused("queen.tenant") {
            return Err(error(ErrorKind::PermissionDenied, "queen.tenant was set by a session that may not set it")
                .with_hint("Connect without the setting."));
        }
        TENANT_WAS_SET.store(false, Relaxed);
    }
    let Some(text) = TENANT.get() else { return Ok(DEFAULT_TENANT) };
    uuid::Uuid::parse_str(text)
        .map(TenantId::from)
        .map_err(|_| error(ErrorKind::InvalidId, "queen.tenant is not a UUID"))
}

/// Returns the user name for the audit log: the setting `queen.actor`, or the login name if the setting is empty.
/// Returns `PermissionDenied` if the session set `queen.actor` without permission before the library was loaded.
pub fn actor() -> Result<String> {
    if ACTOR_WAS_SET.load(Relaxed) {
        if was_refused("queen.actor") {
            return Err(error(ErrorKind::PermissionDenied, "queen.actor was set by a session that may not set it")
                .with_hint("Connect without the setting."));
        }
        ACTOR_WAS_SET.store(false, Relaxed);
    }
    limits::check_note("queen.actor", ACTOR.get().unwrap_or_default())?;
    Ok(ACTOR.get().map_or_else(crate::pg::calls::privilege::session_user, str::to_owned))
}

/// Like [`actor`], but returns `None` instead of the login.
pub fn chosen_actor() -> Result<Option<String>> {
    ACTOR.get().map(|_| actor()).transpose()
}

/// Returns whether queen may start background workers.
pub fn background_worker() -> bool {
    BACKGROUND_WORKER.get()
}

/// Returns whether retention and housekeeping run automatically in this database.
pub fn automatic_maintenance() -> bool {
    AUTOMATIC_MAINTENANCE.get()
}

/// Returns whether queen adds scheduled messages to their queues when they become due.
pub fn fire_timers() -> bool {
    FIRE_TIMERS.get()
}

pub fn mask_secrets() -> bool {
    MASK_SECRETS.get()
}

pub fn lock_each_schedule() -> bool {
    LOCK_EACH_SCHEDULE.get()
}

/// Returns how far ahead messages can be scheduled, in days.
pub fn timer_horizon_days() -> i32 {
    TIMER_HORIZON_DAYS.get()
}

/// Returns whether somebody has set `queen.timer_horizon_days`, if only to its default.
pub fn is_timer_horizon_chosen() -> bool {
    thread_local! {
        /// The start of the transaction that has asked last, and the answer. Asking costs more than a timer.
        static KNOWN: Cell<(Timestamp, bool)> = const { Cell::new((Timestamp::START, false)) };
    }
    if TIMER_HORIZON_DAYS.get() != DEFAULT_HORIZON_DAYS {
        return true;
    }
    let began = crate::pg::process::clock::transaction_start();
    if KNOWN.get().0 != began {
        KNOWN.set((began, !has_built_in_value("queen.timer_horizon_days")));
    }
    KNOWN.get().1
}

/// Returns for how many days `queen.process_once` remembers that a consumer has processed a message.
pub fn processed_message_days() -> i32 {
    PROCESSED_MESSAGE_DAYS.get().max(1)
}

pub fn is_processed_message_days_chosen() -> bool {
    !has_built_in_value("queen.processed_message_days")
}

pub fn summary_min_partitions() -> usize {
    SUMMARY_MIN_PARTITIONS.get() as usize
}

pub fn low_disk_percent() -> u32 {
    LOW_DISK_PERCENT.get().unsigned_abs()
}

pub fn trace_days() -> i32 {
    TRACE_DAYS.get()
}

pub fn audit_log_days() -> i32 {
    AUDIT_LOG_DAYS.get()
}

/// Returns whether PostgreSQL has reset the setting `name` because the session had no right to set it.
fn was_refused(name: &str) -> bool {
    has_built_in_value(name)
}

/// Returns whether nobody has set the setting `name`.
fn has_built_in_value(name: &str) -> bool {
    let source = crate::pg::calls::spi::read_as_owner(|client| {
        client
            .select("SELECT source FROM pg_catalog.pg_settings WHERE name = $1", Some(1), &[name.into()])?
            .first()
            .get_one::<String>()
    });
    !matches!(source, Ok(Some(source)) if source != "default")
}

pub fn encode_options() -> EncodeOptions {
    EncodeOptions { level: ZSTD_LEVEL.get(), min_compressed_bytes: MIN_COMPRESS_BYTES.get().max(0) as usize }
}

pub fn max_payload_bytes() -> usize {
    MAX_PAYLOAD_BYTES.get().max(1) as usize
}

/// Returns whether pushes may release their locks before their commit record is on disk.
pub fn early_lock_release() -> bool {
    EARLY_LOCK_RELEASE.get()
}

/// Returns whether reading a message also decrypts a payload that its producer pushed as ciphertext.
pub fn decrypt_imported_payloads() -> bool {
    DECRYPT_IMPORTED_PAYLOADS.get()
}

/// Returns the value of `queen.default_parallel`.
///
/// # Errors
/// Returns `InvalidArgument` if the value is unknown.
pub fn default_parallel() -> Result<Parallel> {
    let word = DEFAULT_PARALLEL.get().unwrap_or("default");
    Parallel::parse(word).ok_or_else(|| {
        let word = queen_core::names::cut(word, 64);
        error(
            ErrorKind::InvalidArgument,
            format!("queen.default_parallel must be none, default or all, got \"{word}\""),
        )
    })
}

/// Returns where a new consumer group starts by default: `"new"` to skip existing messages, or `"all"` to get them.
pub fn default_subscription_mode() -> &'static str {
    DEFAULT_SUBSCRIPTION_MODE.get().unwrap_or("all")
}

/// Returns the encryption keys from `queen.encryption_keys` or `queen.encryption_key_file`, or an empty key ring if
/// neither setting has a value. Returns `InvalidKey` if the keys are malformed, or the file is unreadable or empty.
pub fn key_ring() -> Result<Rc<KeyRing>> {
    thread_local! {
        static KEY_FILE: CachedFile<Rc<KeyRing>> = CachedFile::default();
    }
    if let Some(keys) = ENCRYPTION_KEYS.get() {
        return parse_keys(keys);
    }
    let Some(file) = ENCRYPTION_KEY_FILE.get() else { return parse_keys("") };
    KEY_FILE.with(|cached| cached.get(file, || read_keys(file)))
}

fn read_keys(file: &str) -> Result<Rc<KeyRing>> {
    let invalid = |problem: String| error(ErrorKind::InvalidKey, format!("queen.encryption_key_file {problem}"));
    let bytes = std::fs::read(file).map_err(|e| invalid(format!("cannot be read: {}", e.kind())))?;
    let ring = parse_keys(&input::text::decode(&bytes).map_err(|e| invalid(format!("is {e}")))?)?;
    // Editors empty a file before they write it.
    if ring.is_empty() { Err(invalid("has no key".to_owned())) } else { Ok(ring) }
}

/// Returns `None` if the keys come from no file.
pub fn key_file_changed_at() -> Option<std::time::SystemTime> {
    let file = ENCRYPTION_KEY_FILE.get().filter(|_| ENCRYPTION_KEYS.get().is_none())?;
    std::fs::metadata(file).and_then(|metadata| metadata.modified()).ok()
}

/// Parses the text only if it has changed, because preparing the ciphers costs a quarter of a push.
fn parse_keys(text: &str) -> Result<Rc<KeyRing>> {
    thread_local! {
        static LAST: Cell<Option<(u128, Rc<KeyRing>)>> = const { Cell::new(None) };
    }
    let hash = xxhash_rust::xxh3::xxh3_128(text.as_bytes());
    let ring = match LAST.take() {
        Some((last, ring)) if last == hash => ring,
        _ => Rc::new(KeyRing::parse(text)?),
    };
    LAST.set(Some((hash, ring.clone())));
    Ok(ring)
}
