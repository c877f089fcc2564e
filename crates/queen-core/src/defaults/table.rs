//! What each version of the defaults changes in the one before it. A released version never changes.
//!
//! To add a default, append a setting to the newest version. It replaces an earlier one with the same scope and name. If the
//! broker must act on it, give it a [`Rule`]. The libraries of earlier releases read the settings of workers too, so those keep
//! their types.

use Scope::{Behaviour, Copies, Database, Queue, Worker};

/// A behaviour that depends on the defaults with which a queue was created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Deserialize)]
pub enum Rule {
    /// Settled messages also stay for groups that have not come to their partition or queue yet.
    RetentionWaitsForAllGroups,
    /// A queue has a limit of deliveries from the start. Unless somebody chooses it, it stays a little above the attempts.
    DeliveriesFollowRetries,
    /// A queue that a push or pop creates has the same options as one that `configure` creates.
    PushCreatesLikeConfigure,
    /// The deadline of a dead letter does not apply to its copy.
    CopiesHaveNoDeadline,
    /// A replay reaches other groups only if somebody has asked for that.
    ReplaysReachOneGroup,
    /// A queue for copies of dead letters gets no namespace and no task.
    CopiesHaveNoNamespace,
    /// A new group gets all stored messages, unless somebody has chosen otherwise.
    GroupsStartAtOldest,
    /// A pop fails if it cannot decrypt a payload.
    PopNeedsKey,
    /// A value from `configure` wins over every value of a worker, and decides no other option.
    ChosenOptionsWin,
    /// A worker neither starts nor shortens the retention of a queue that has any other group.
    WorkersKeepSharedHistory,
    /// `groupIdleSeconds` also ends the wait for a group that has not come to a partition or queue.
    UnusedHoldsLapse,
    /// The problem `disk_low` is a warning, or critical. The defaults of the database decide this.
    LowDiskIsFault,
    /// The marks of `process_once` last as long as their group's queues keep messages. The defaults of the database decide this.
    MarksFollowRetention,
    /// The problem `behind` is only a warning for a few late keys, and its text names them. The defaults of the database decide this.
    FewLateKeysOnlyWarn,
    /// The `error` of a job that has not failed is the reason of its wait. The defaults of the database decide this.
    WaitReasonIsError,
    /// A pop passes only so many replays for other groups. The defaults of the database decide this.
    ForeignReplaysEndPop,
    /// A group that an ordered subscriber creates has `blockOnDeadLetter`. The defaults of the database decide this.
    SubscribersBlockKeys,
    /// So has a group that existed before its first subscriber. The defaults of the database decide this.
    PreparedGroupsBlockKeys,
    /// A push with a `timer_key` writes its timer at the commit. The defaults of the database decide this.
    KeyedTimersWaitForCommit,
    /// A subscriber's batch stays whole however often it is deferred.
    DeferredBatchesStayWhole,
    /// Under `maxDeliveries`, the batch of a parallel partition is repeated whole after its first expired lease.
    ExpiredBatchesStayWhole,
    /// Messages that a seek has skipped do not make a dead letter overtaken.
    SkippedMessagesDoNotOvertake,
    /// See [`crate::delivery::ack::Counting`]. The defaults of the database decide this.
    OrderedPartitionsCountPerMessage,
}

/// The rules that 0.5.0 has applied to every database, although they harm older programs. The defaults of the database decide
/// them. They have no setting, because `use_defaults('0.5')` must print what it has printed in that release.
pub(super) const IMPLIED_BY_V0_5: [Rule; 3] =
    [Rule::DeferredBatchesStayWhole, Rule::ExpiredBatchesStayWhole, Rule::SkippedMessagesDoNotOvertake];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// An option of new queues.
    Queue,
    /// An option of new queues whose name ends with `.dead`.
    Copies,
    /// A rule of new queues for which there is no option.
    Behaviour,
    /// A rule of the whole database, which holds at once.
    Database,
    /// A setting of the libraries. Times are seconds.
    Worker,
}

pub(super) struct Setting {
    pub scope: Scope,
    pub name: &'static str,
    /// JSON, except for a behaviour.
    pub value: &'static str,
    /// What holds without this version.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes it into the manual"))]
    pub before: &'static str,
    pub effect: &'static str,
    pub rule: Option<Rule>,
}

const fn setting(
    scope: Scope,
    name: &'static str,
    value: &'static str,
    before: &'static str,
    effect: &'static str,
) -> Setting {
    Setting { scope, name, value, before, effect, rule: None }
}

impl Setting {
    const fn with(self, rule: Rule) -> Self {
        Self { rule: Some(rule), ..self }
    }
}

#[rustfmt::skip]
pub(super) const V0_4: &[Setting] = &[
    setting(Queue, "completedRetentionSeconds", "604800", "0; 604800 from some workers",
        "DELETES a message after 7 days if every group has settled it, so a rebuild or a new group reaches back 7 days"),
    setting(Copies, "retentionSeconds", "2592000", "0", "DELETES the copy of a dead letter after 30 days, read or not; the dead letter stays"),
    setting(Behaviour, "retention waits for", "every known group", "the groups that read the partition",
        "also for one that pops by name, waits, or reads the namespace; a queue without groups keeps everything")
        .with(Rule::RetentionWaitsForAllGroups),
    setting(Queue, "retryLimit", "12", "3", "a failing message is tried for about an hour"),
    setting(Queue, "retryBackoff", r#""exponential""#, "none if HTTP creates the queue", "the pause doubles from one second"),
    setting(Queue, "retryJitter", "0.2", "0", "messages that have failed together do not come back together"),
    setting(Queue, "maxDeliveries", "20", "0; three times a worker's attempts",
        "a message whose leases keep expiring becomes a dead letter, whereas Queen MQ delivers it for ever")
        .with(Rule::DeliveriesFollowRetries),
    setting(Queue, "leaseTime", "300", "60 if a push or pop creates the queue", "a consumer has five minutes")
        .with(Rule::PushCreatesLikeConfigure),
    setting(Queue, "deadlines", "true", "true only from a worker", "a message that is past its deadline becomes a dead letter")
        .with(Rule::CopiesHaveNoDeadline),
    setting(Queue, "replayTo", r#""group""#, "all", "a replay reaches only the group that has failed")
        .with(Rule::ReplaysReachOneGroup),
    setting(Queue, "overlappingPushes", r#""all""#, "parallel", "pushes to an ordered partition commit together; a failed one can leave its offset unused"),
    setting(Behaviour, "namespace and task", "from the name", "only if a push or pop creates the queue", "queues for copies of dead letters get none")
        .with(Rule::CopiesHaveNoNamespace),
    setting(Behaviour, "a new group starts at", "the oldest message", "the end, except in the libraries", "it misses nothing that is stored")
        .with(Rule::GroupsStartAtOldest),
    setting(Behaviour, "a pop that lacks a key", "raises QN010", "delivers the payload encrypted", "the message waits until the key is back")
        .with(Rule::PopNeedsKey),
    setting(Worker, "attempts", "13", "5", "a job without retries of its own is tried for about an hour"),
    setting(Worker, "maxPause", "3600", "300", "the longest pause between these attempts"),
    setting(Worker, "timeout", "3600", "none", "an attempt that hangs fails after an hour"),
    setting(Worker, "grace", "25", "30", "a stopping worker gives its jobs back before Kubernetes kills it"),
    setting(Worker, "unknownJobsWait", "900", "none", "the jobs of newer code outlast a deployment and its rollback"),
    setting(Worker, "linkDelayedJobs", "true", "false", "a job for later begins a new trace"),
];

#[rustfmt::skip]
pub(super) const V0_5: &[Setting] = &[
    setting(Behaviour, "an option from configure", "always wins over a worker's value",
        "a worker's explicit setting replaces it; `maxDeliveries` before the first worker leaves the queue ordered",
        "it does not matter whether you configure a queue before or after its first worker starts")
        .with(Rule::ChosenOptionsWin),
    setting(Behaviour, "a worker shortens retention", "only if the queue has no other group",
        "also beside [some other groups](../reference/jobs.md#a-queue-that-other-groups-read)",
        "a worker that joins a queue cannot delete the history of its readers")
        .with(Rule::WorkersKeepSharedHistory),
    setting(Behaviour, "groupIdleSeconds applies to", "every group that retention waits for",
        "not to one that has only read the namespace, or other partitions by name",
        "DELETES settled messages that only such an unused group has kept, if you set the option")
        .with(Rule::UnusedHoldsLapse),
    setting(Database, "the problem disk_low is", "a warning, or critical", "info",
        "a check that ignores info notices a disk that is filling up")
        .with(Rule::LowDiskIsFault),
    setting(Database, "blockOnDeadLetter of a group that an ordered subscriber creates", "true", "false",
        "a dead letter holds back the later events of its key until you replay, repair or discard it, so watch for blocked keys")
        .with(Rule::SubscribersBlockKeys),
    setting(Worker, "undoneCompletionFails", "true", "false",
        "a handler that calls `complete` but does not commit uses an attempt, so it ends as a dead letter"),
    setting(Worker, "lostLeasesFailProbe", "true", "false",
        "the probe fails if the database is back after an outage, but handlers that have lost their leases still hold all worker slots"),
    setting(Worker, "bigIntegersAsStrings", "true", "false",
        "in TypeScript, an integer that is too large for a number arrives as a string, with all its digits"),
    setting(Worker, "convertAllAnnotations", "true", "false",
        "in Python, the fields of SQLModel tables, generic dataclasses and partly resolved dataclasses get their annotated types"),
    setting(Worker, "gatherEvents", "true", "false",
        "in a stream of events, a subscriber pops every 10 ms, which takes fewer statements and adds up to 10 ms of latency; a lone event does not wait"),
];

#[rustfmt::skip]
pub(super) const V0_6: &[Setting] = &[
    setting(Database, "a few late keys beside flowing ones are", "a warning", "critical from 1000 messages, or after an hour",
        "one customer's trouble does not make the problem `behind` critical")
        .with(Rule::FewLateKeysOnlyWarn),
    setting(Database, "the description of behind for late keys is", "a sentence that names the worst key", "the bare reason, such as `retry_pause`",
        "an alert says who is affected; `details` has the reason and the key with any defaults")
        .with(Rule::FewLateKeysOnlyWarn),
    setting(Database, "the error of a deferred job that has not failed is", "the reason of its wait", "NULL",
        "lists of jobs show why it waits; `waitReason` has that with any defaults")
        .with(Rule::WaitReasonIsError),
    setting(Database, "after a large replay for another group, a pop", "may return early", "passes all those keys in one call",
        "the pop stays quick, but its batch can be short, and `pop_events` can be empty although events wait")
        .with(Rule::ForeignReplaysEndPop),
    setting(Worker, "stuckSlotsWarn", "true", "false",
        "the problem `worker_stuck` is a warning instead of info even while the worker has other slots"),
    setting(Database, "a push with timer_key locks its timer", "only during the commit", "from the call on",
        "transactions that debounce the same jobs do not deadlock; the last commit wins, and lists show the timer only after the commit")
        .with(Rule::KeyedTimersWaitForCommit),
    setting(Worker, "retriesInherit", "true", "false",
        "a job's own retries take the attempts and the longest pause that they omit from these defaults"),
    setting(Worker, "timeoutsHoldKeys", "true", "false",
        "an ordered key waits for a handler that goes on after its timeout, except under `once`"),
    setting(Database, "once remembers a message for", "its queue's retention, and at least 30 days", "30 days",
        "a seek back within the retention repeats no work, also in a queue that keeps messages for ever; an explicit `queen.processed_message_days` wins")
        .with(Rule::MarksFollowRetention),
    setting(Worker, "onceLeavesConnection", "true", "false",
        "the handlers of `once` leave one connection of their pool free, so that they can also read through that pool"),
    setting(Worker, "stallsFailProbe", "true", "false",
        "the probe fails if ended attempts hold a whole pool, or if the login has been refused for a minute and no job runs"),
    setting(Database, "blockOnDeadLetter of a group that exists before its first ordered subscriber", "true", "false",
        "a group that you have prepared, as with `seek`, blocks its keys like a new one, unless you have chosen a value")
        .with(Rule::PreparedGroupsBlockKeys),
    setting(Worker, "rebuildsRefuseGaps", "true", "false",
        "if retention has deleted events of its queue, a new rebuild starts only with the option `start` set to `oldest`"),
    setting(Worker, "forksDropConnections", "true", "false",
        "in Python, a forked process cannot use the connections of `once`, so it keeps no transaction open after its worker is killed"),
    setting(Worker, "secondCommitIsFatal", "true", "false",
        "with SQLAlchemy, a handler of `once` that rolls back, commits other changes and then fails is a dead letter at once, so no retry stores them again"),
    setting(Worker, "logKeys", "true", "false",
        "the log line of a failure names the message's key (its partition), escaped and shortened"),
];

#[rustfmt::skip]
pub(super) const V0_7: &[Setting] = &[
    setting(Database, "an ordered partition counts failures and deliveries", "for each message", "for the whole batch",
        "a message's pauses and retries come from its own failures, and the status `retry` does not count towards `maxDeliveries`")
        .with(Rule::OrderedPartitionsCountPerMessage),
];
