//! Which preset a queue gets, what follows from it, and the one job of `queen.use_defaults`.

use crate::support::{Db, PRESETS, Preset, messages, push_and_file_dead_letter};
use queen_core::input::subscription_mode::UNCHOSEN;
use queen_tests::shared_cluster;
use serde_json::{Value, json};

const USE: &str = "SELECT queen.use_defaults()";
const WITHDRAW: &str = "SELECT queen.use_defaults(NULL)";

/// The options in which the presets differ, whichever function creates or resets the queue.
const OPTIONS: &str = "retryLimit retryJitter maxDeliveries deadlines retentionEnabled \
                       completedRetentionSeconds replayTo overlappingPushes";
const RECOMMENDED: &str = "12|0.2|20|true|true|604800|group|all";
const QUEEN_MQ: &str = "3|0|0|false|false|0|all|parallel";

const ITEMS: &str = r#"[{"queue": "NAME", "payload": 1}]"#;
const TIMERS: &str =
    r#"[{"op": "schedule", "queue": "NAME", "timerKey": "k", "delayMs": 0, "txn": "t", "payload": "MQ=="}]"#;

/// Returns the preset of a queue, on which its options, its stored row and `queen.defaults` must agree.
async fn preset_of(db: &Db, queue: &str) -> Preset {
    let marks = format!(
        "SELECT options::jsonb #>> '{{jobSetup,preset}}', queen.defaults(name) IS NULL FROM queen.queue WHERE name = '{queue}'"
    );
    match (db.options(queue, OPTIONS).await.as_str(), db.rows(&marks).await.as_str()) {
        (RECOMMENDED, "recommended|f") => Preset::Recommended,
        (QUEEN_MQ, "queenMq|t") => Preset::QueenMq,
        mixed => panic!("the queue {queue} has {mixed:?}"),
    }
}

/// Runs a call that creates the queue `shop.LABEL`, at once or with a timer, and returns that name.
async fn create_with(db: &Db, label: &str, call: &str) -> String {
    let queue = format!("shop.{label}");
    db.run(&format!("SELECT queen.{}", call.replace("NAME", &queue))).await;
    db.run("SELECT pg_sleep(61)").await;
    db.run("CALL queen.run_timers()").await;
    queue
}

/// Returns whether a queue that HTTP creates now would get the recommended preset.
async fn has_made_the_call(db: &Db) -> bool {
    db.rows("SELECT queen.defaults('not yet created') IS NOT NULL").await == "t"
}

#[tokio::test]
async fn sql_creates_queues_with_the_recommended_preset() {
    for choice in [WITHDRAW, USE] {
        let db = Db::new().await;
        db.run(choice).await;
        for (label, call) in [
            ("push", "push('NAME', '1')"),
            ("push_many", "push_many('NAME', '{1}')"),
            ("push_batch", &format!("push_batch('{ITEMS}')")),
            ("push_items", &format!("push_items('{ITEMS}')")),
            ("transaction", &format!(r#"transaction('[{{"type": "push", "items": {ITEMS}}}]')"#)),
            ("transaction_timer", &format!(r#"transaction('{{"timers": {TIMERS}}}')"#)),
            ("timer", "push('NAME', '1', delay => '1 s')"),
            ("schedule", "schedule('NAME', 's', '* * * * *', '1', runs => 1)"),
            ("last_job", "seal_flow(queen.open_flow('NAME', '1'))"),
            ("member", "push_to_flow(queen.open_flow('last', '1'), 'NAME', '1')"),
            ("pop", "pop('NAME', 'g')"),
            ("pop_each", "pop_each('NAME', 'g')"),
            ("configure", "configure('NAME')"),
            ("configure_group", "configure_group('NAME', 'g')"),
            ("declare_jobs", "declare_jobs('NAME')"),
            ("declare_events", r#"declare_events('NAME', 'g', '{"handlers": [{"types": ["*"]}]}')"#),
            ("keep_rate", "keep_rate('w', true, 'NAME', 5, 1)"),
        ] {
            let queue = create_with(&db, label, call).await;
            assert_eq!(preset_of(&db, &queue).await, Preset::Recommended, "{choice}: {call}");
            let others = db.options(&queue, "namespace task leaseTime retryBackoff parallel").await;
            assert_eq!(others, format!("shop|{label}|300|exponential|default"), "{choice}: {call}");
        }
    }
}

#[tokio::test]
async fn queen_mqs_routes_create_queues_with_its_preset_unless_the_database_has_made_the_call() {
    for (choice, preset) in [(WITHDRAW, Preset::QueenMq), (USE, Preset::Recommended)] {
        let db = Db::new().await;
        db.run(choice).await;
        for (label, call) in [
            ("push", format!("push_batch_json('{ITEMS}')")),
            ("transaction", format!(r#"transaction_json('[{{"type": "push", "items": {ITEMS}}}]')"#)),
            ("transaction_timer", format!(r#"transaction_json('{{"timers": {TIMERS}}}')"#)),
            ("timer", format!("timers_json('{TIMERS}')")),
            ("pop", "pop_json('NAME', 'g')".to_owned()),
            ("configure", "configure_json('NAME', '{}')".to_owned()),
        ] {
            let queue = create_with(&db, label, &call).await;
            assert_eq!(preset_of(&db, &queue).await, preset, "{choice}: {call}");
            let expected = match (preset, label) {
                (Preset::QueenMq, "configure") => "||300|none|none".to_owned(),
                (Preset::QueenMq, _) => format!("shop|{label}|60|none|none"),
                (Preset::Recommended, _) => format!("shop|{label}|300|exponential|none"),
            };
            assert_eq!(
                db.options(&queue, "namespace task leaseTime retryBackoff parallel").await,
                expected,
                "{choice}: {call}"
            );
        }
    }
}

#[tokio::test]
async fn a_replay_creates_a_queue_with_queen_mqs_preset_only_from_such_a_queue_and_without_the_call() {
    for (source, choice, preset) in [
        (Preset::Recommended, WITHDRAW, Preset::Recommended),
        (Preset::QueenMq, WITHDRAW, Preset::QueenMq),
        (Preset::QueenMq, USE, Preset::Recommended),
    ] {
        let db = Db::new().await;
        db.create("q", source).await;
        db.run(choice).await;
        let id = push_and_file_dead_letter(&db, "g").await;
        db.run(&format!("SELECT queen.dlq_move_v1('{id}', 'there')")).await;
        assert_eq!(preset_of(&db, "there").await, preset, "{source:?}, {choice}");
    }
}

#[tokio::test]
async fn a_queue_for_copies_has_queen_mqs_preset_only_like_its_source_and_never_a_namespace() {
    for source in [Preset::Recommended, Preset::QueenMq] {
        for choice in [WITHDRAW, USE] {
            let preset = if choice == USE { Preset::Recommended } else { source };
            let retention = if preset == Preset::Recommended { "2592000" } else { "0" };
            let db = Db::new().await;
            db.create("q", source).await;
            db.configure("q", r#"{"deadLetterTo": ".dead"}"#).await;
            db.run(choice).await;
            push_and_file_dead_letter(&db, "g").await;
            assert_eq!(preset_of(&db, "q.dead").await, preset, "{source:?}, {choice}");
            let others = db.options("q.dead", "namespace task retentionSeconds").await;
            assert_eq!(others, format!("||{retention}"), "{source:?}, {choice}");
        }
    }
}

#[tokio::test]
async fn a_queue_keeps_its_preset_through_the_call_its_withdrawal_and_each_reset() {
    let db = Db::new().await;
    db.run("SELECT queen.configure('sql'), queen.configure_json('before', '{}')").await;
    db.run(&format!("{USE}; SELECT queen.configure_json('after', '{{}}')")).await;
    let nulls = Value::from_iter(OPTIONS.split(' ').chain(["retryBackoff"]).map(|name| (name, Value::Null)));
    for choice in [USE, WITHDRAW] {
        db.run(choice).await;
        for (queue, preset) in
            [("sql", Preset::Recommended), ("before", Preset::QueenMq), ("after", Preset::Recommended)]
        {
            for function in ["configure", "configure_json"] {
                for reset in ["'{}', 'replace'", &format!("'{nulls}'")] {
                    let changes = r#"{"retryLimit": 1, "retryBackoff": "fixed", "completedRetentionSeconds": 9}"#;
                    db.configure(queue, changes).await;
                    db.run(&format!("SELECT queen.{function}('{queue}', {reset})")).await;
                    assert_eq!(preset_of(&db, queue).await, preset, "{choice}; {function}('{queue}', {reset})");
                    // SQL never takes the pauses away.
                    let backoff =
                        if (preset, function) == (Preset::QueenMq, "configure_json") { "none" } else { "exponential" };
                    assert_eq!(
                        db.options(queue, "retryBackoff").await,
                        backoff,
                        "{choice}; {function}('{queue}', {reset})"
                    );
                }
            }
        }
    }
}

#[tokio::test]
async fn a_group_starts_at_the_end_only_if_queen_mqs_routes_create_it_in_a_queue_with_its_preset() {
    for preset in PRESETS {
        for choice in [WITHDRAW, USE] {
            let db = Db::new().await;
            db.create("q", preset).await;
            db.configure("q", r#"{"namespace": "n"}"#).await;
            db.run(choice).await;
            db.push("q", "a").await;
            for pop in [
                "pop('q', 'plain')",
                "pop('q', 'by name', partition => 'Default')",
                "pop_each('q', 'each')",
                "pop_matching('n', NULL, 'matching')",
                "pop_jobs('q', 'jobs')",
            ] {
                let popped = db.rows(&format!("SELECT transaction_id FROM queen.{pop}")).await;
                assert_eq!(popped, "a", "{preset:?}, {choice}: {pop}");
            }
            let by_default = usize::from(preset == Preset::Recommended);
            // The sidecar passes UNCHOSEN if neither its client nor its own settings have a mode.
            for (pop, mode, count) in [
                ("pop_json('q', 'http'", UNCHOSEN, by_default),
                ("pop_json('q', 'http by name', partition => 'Default'", UNCHOSEN, by_default),
                ("pop_matching_json('n', NULL, 'http matching'", UNCHOSEN, by_default),
                ("pop_json('q', 'http all'", "all", 1),
                ("pop_json('q', 'http new'", "new", 0),
                ("pop_json('q'", UNCHOSEN, 1),
            ] {
                let pop = format!("{pop}, subscription_mode => '{mode}')");
                let popped = messages(&db.rows(&format!("SELECT queen.{pop}")).await);
                assert_eq!(popped.len(), count, "{preset:?}, {choice}: {pop}");
            }
        }
    }
}

#[tokio::test]
async fn the_setting_for_the_start_of_groups_concerns_only_sql() {
    let db = Db::new().await;
    assert_eq!(db.rows("SHOW queen.default_subscription_mode").await, "all");
    for (preset, mode, in_sql, over_http) in [(Preset::Recommended, "new", "", 1), (Preset::QueenMq, "all", "a", 0)] {
        db.create(mode, preset).await;
        db.push(mode, "a").await;
        db.run(&format!("SET queen.default_subscription_mode = '{mode}'")).await;
        assert_eq!(db.pop(&format!("'{mode}', 'sql'")).await.ids, in_sql);
        let pop = format!("SELECT queen.pop_json('{mode}', 'http', subscription_mode => '{UNCHOSEN}')");
        assert_eq!(messages(&db.rows(&pop).await).len(), over_http);
    }
}

#[tokio::test]
async fn failures_count_for_each_batch_only_with_queen_mqs_preset_no_backoff_and_no_call() {
    for preset in PRESETS {
        for backoff in ["none", "fixed"] {
            for choice in [WITHDRAW, USE] {
                let db = Db::new().await;
                db.create("q", preset).await;
                db.configure("q", &json!({"retryLimit": 1, "retryBackoff": backoff}).to_string()).await;
                db.run(choice).await;
                db.push_to("q", "k", "a b").await;
                db.ack(&db.pop("'q', batch => 1").await, "a", "failed").await;
                db.run("SELECT pg_sleep(10)").await;
                // A message with one retry left comes alone if it has its own count.
                let mut batch = db.pop("'q', batch => 2").await;
                if db.ack(&batch, "a", "completed").await == "ok released" {
                    batch = db.pop("'q', batch => 2").await;
                }
                let shares_count = (preset, backoff, choice) == (Preset::QueenMq, "none", WITHDRAW);
                let expected = if shares_count { "ok released dlq" } else { "ok released" };
                assert_eq!(db.ack(&batch, "b", "failed").await, expected, "{preset:?}, {backoff}, {choice}");
            }
        }
    }
}

#[tokio::test]
async fn each_version_makes_the_same_choice_in_one_line_and_null_withdraws_it() {
    let db = Db::new().await;
    assert!(!has_made_the_call(&db).await);
    let line = db.rows(USE).await;
    assert_eq!(line.lines().count(), 1, "{line}");
    for version in ["0.4", "0.4.0", "0.5", "0.6", "v0.6", "0.7", "0.7.0"] {
        assert_eq!(db.rows(WITHDRAW).await.lines().count(), 1);
        assert!(!has_made_the_call(&db).await);
        assert_eq!(db.rows(&format!("SELECT queen.use_defaults('{version}')")).await, line);
        assert!(has_made_the_call(&db).await, "{version}");
    }
    for unknown in ["", "on", "0.0.1", "0.3", "0.8", "0.9"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.use_defaults('{unknown}')")).await, "22023", "{unknown}");
    }
    assert!(has_made_the_call(&db).await);
}

#[tokio::test]
async fn each_change_of_the_choice_is_audited_once_the_database_has_a_queue() {
    let db = Db::new().await;
    let audited = "SELECT count(*) FROM queen.dlq_events() WHERE action = 'defaults_chosen'";
    for (call, count) in [
        (USE, "0"),
        ("SELECT queen.configure('q')", "0"),
        ("SELECT queen.use_defaults('0.5')", "0"),
        (WITHDRAW, "1"),
        (WITHDRAW, "1"),
        (USE, "2"),
    ] {
        db.run(call).await;
        assert_eq!(db.rows(audited).await, count, "{call}");
    }
}

#[tokio::test]
async fn other_sessions_follow_at_the_commit_and_a_rollback_undoes_the_choice() {
    let db = Db::new().await;
    let other = db.session().await;
    other.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    db.run(&format!("BEGIN; {USE}")).await;
    assert_eq!([has_made_the_call(&db).await, has_made_the_call(&other).await], [true, false]);
    db.run("ROLLBACK").await;
    assert!(!has_made_the_call(&db).await);
    db.run(&format!("BEGIN; {USE}; SAVEPOINT s; {WITHDRAW}; ROLLBACK TO s; COMMIT")).await;
    assert!(has_made_the_call(&other).await);
    db.run(WITHDRAW).await;
    assert!(!has_made_the_call(&other).await);
}

#[tokio::test]
async fn an_admin_who_is_bound_to_a_tenant_may_not_choose_for_all() {
    let db = Db::new().await;
    for login in ["presets_admin", "presets_tenant"] {
        shared_cluster().create_login(login, &["queen_admin"]);
    }
    db.run("ALTER ROLE presets_tenant SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    let bound = db.session_as("presets_tenant").await;
    assert_eq!(bound.sqlstate(USE).await, "42501");
    db.session_as("presets_admin").await.run(USE).await;
    assert!(has_made_the_call(&bound).await);
}

#[tokio::test]
async fn a_dump_keeps_the_choice_and_the_presets() {
    let (cluster, source) = (shared_cluster(), Db::new().await);
    source.create_as_queen_mq("before").await;
    source.run(USE).await;
    source.create_as_queen_mq("after").await;
    let dump = cluster.pg_dump(&source.name, &["--data-only"]);
    for options in [&["--data-only"][..], &["--data-only", "--disable-triggers"]] {
        let restored = Db::new().await;
        assert!(!has_made_the_call(&restored).await);
        cluster.pg_restore(&dump, &restored.name, options);
        assert!(has_made_the_call(&restored).await, "a session that was open before: {options:?}");
        let presets = [preset_of(&restored, "before").await, preset_of(&restored, "after").await];
        assert_eq!(presets, [Preset::QueenMq, Preset::Recommended]);
    }
}

#[tokio::test]
async fn the_recommended_defaults_are_the_same_in_every_database() {
    let expected = json!({
        "version": "0.7",
        "queue": {
            "completedRetentionSeconds": 604_800, "retryLimit": 12, "retryBackoff": "exponential", "retryJitter": 0.2,
            "maxDeliveries": 20, "leaseTime": 300, "deadlines": true, "replayTo": "group", "overlappingPushes": "all",
        },
        "worker": {"attempts": 13, "maxPause": 3600, "timeout": 3600, "grace": 25, "unknownJobsWait": 900},
    });
    let db = Db::new().await;
    db.run("SELECT queen.configure('sql'), queen.configure_json('http', '{}')").await;
    for choice in ["", USE, "SELECT queen.use_defaults('0.4')", WITHDRAW] {
        db.run(choice).await;
        for argument in ["", "NULL", "'sql'"] {
            let answer = db.rows(&format!("SELECT queen.defaults({argument})")).await;
            assert_eq!(serde_json::from_str::<Value>(&answer).unwrap(), expected, "{choice}; defaults({argument})");
        }
        assert_eq!(db.rows("SELECT queen.defaults('http')").await, "~", "{choice}");
    }
}

#[tokio::test]
async fn the_checkup_names_the_queues_with_queen_mqs_preset_until_the_database_makes_the_call() {
    let db = Db::new().await;
    let finding = "FROM queen.checkup() c WHERE kind = 'queen_mq_defaults'";
    db.configure("invoices", "{}").await;
    assert_eq!(db.rows(&format!("SELECT count(*) {finding}")).await, "0");
    for queue in ["webhooks", "uploads"] {
        db.create_as_queen_mq(queue).await;
    }
    let named = format!("SELECT c::text ~ 'webhooks', c::text ~ 'uploads', c::text ~ 'invoices' {finding}");
    assert_eq!(db.rows(&named).await, "t|t|f");
    db.run(&db.rows(&format!("SELECT statement {finding}")).await).await;
    assert!(has_made_the_call(&db).await);
    assert_eq!(db.rows(&named).await, "");
}

#[tokio::test]
async fn the_first_worker_sets_up_a_new_queue_although_it_has_a_limit_of_deliveries() {
    for (function, parallel) in [("configure", "default"), ("configure_json", "none")] {
        let db = Db::new().await;
        db.run(&format!(r#"SELECT queen.{function}('q', '{{"maxDeliveries": 50}}')"#)).await;
        assert_eq!(db.rows("SELECT queen.declare_jobs('q', 'g') ->> 'mode'").await, "parallel", "{function}");
        assert_eq!(
            db.options("q", "parallel maxDeliveries deadLetterTo").await,
            format!("{parallel}|50|.dead"),
            "{function}"
        );
    }
}
