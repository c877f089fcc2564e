//! Occasional work of applications and operators. None of it is maintenance.

use crate::session::Session;
use crate::{Result, Week};
use std::time::Duration;

/// Creates the queues.
pub async fn configure(week: &Week) -> Result<()> {
    let mut session = Session::open(week).await?;
    for (queue, options) in [
        ("orders", r#"{"retentionSeconds": 60, "groupIdleSeconds": 90}"#),
        ("mails", r#"{"retentionSeconds": 20, "retryLimit": 1, "groupIdleSeconds": 60}"#),
        ("events", r#"{"completedRetentionSeconds": 30, "dedupWindowSeconds": 60}"#),
    ] {
        session.run("configure", "SELECT queen.configure($1, $2::text::jsonb)", &[&queue, &options]).await?;
    }
    Ok(())
}

pub async fn all(week: &Week) -> Result<()> {
    tokio::try_join!(decide_about_dead_letters(week), import(week))?;
    Ok(())
}

/// Replays the dead letters, and discards the new ones half a minute later. Deletes those that were replayed or
/// discarded at least a minute ago.
async fn decide_about_dead_letters(week: &Week) -> Result<()> {
    let mut session = Session::open(week).await?;
    let replay = "SELECT queen.dlq_run((queen.dlq_plan('the mail server was down', 'it is up again', if_overtaken => 'replay', \
                         filter => '{\"queue\": \"mails\"}', rate => 50, canary => 1, auto_widen => true) ->> 'planId')::uuid) \
                   WHERE queen.dlq_count('mails') > 0";
    let discard = "SELECT queen.dlq_discard(cause => 'obsolete', note => 'the customer has left', \
                                            filter => '{\"queue\": \"mails\"}')";
    let delete = "SELECT queen.dlq_delete_row(d.id) FROM unnest(ARRAY['replayed', 'discarded']) s(status) \
                   CROSS JOIN LATERAL queen.dlq_list_v2(status => s.status, \"to\" => now() - interval '1 minute', \
                                                        max_rows => 10000) d";
    week.every(Duration::from_secs(30), async |n| {
        session.run("decide", if n % 2 == 0 { replay } else { discard }, &[]).await?;
        session.run("delete dead letters", delete, &[]).await?;
        Ok(())
    })
    .await;
    Ok(())
}

/// Creates a queue each minute, uses it, and drops it.
async fn import(week: &Week) -> Result<()> {
    let mut session = Session::open(week).await?;
    week.every(Duration::from_secs(60), async |n| {
        let queue = format!("import-{n}");
        let push = "SELECT queen.push($1, to_jsonb(i), partition => (i % 10)::text) FROM generate_series(1, 100) i";
        let pop = "SELECT count(*) FROM queen.pop($1, 'importer', batch => 100, max_partitions => 0, auto_ack => true, \
                   subscription_mode => 'all')";
        session.run("import", push, &[&queue]).await?;
        let popped: i64 = session.run("import", pop, &[&queue]).await?[0].get(0);
        session.run("drop queue", "SELECT queen.drop_queue($1)", &[&queue]).await?;
        if popped != 100 {
            return Err(format!("{popped} messages of an import were delivered, not 100").into());
        }
        Ok(())
    })
    .await;
    Ok(())
}
