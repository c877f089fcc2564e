//! `rate` counts messages by the time at which they were stored.

use crate::support::Db;

/// Stores `n` messages in a partition, each in a segment of its own, a minute apart. The last one is stored at 12:00.
async fn push_every_minute(db: &Db, partition: &str, n: i32) {
    db.run(&format!(
        "DO $$ BEGIN FOR i IN 1..{n} LOOP
             PERFORM queen.push('q', to_jsonb(i), '{partition}'); PERFORM queen.flush();
         END LOOP; END $$;
         UPDATE queen.segment s SET created_at = '2020-01-02 12:00+00'::timestamptz - ({n} - 1 - s.base) * interval '1 minute'
           FROM queen.partition p WHERE p.pid = s.pid AND p.name = '{partition}'"
    ))
    .await;
}

#[queen_tests::on_both_engines]
async fn rate_counts_the_messages_of_all_partitions_in_each_bucket() {
    let db = Db::new().await;
    db.run("SET timezone = 'UTC'").await;
    // More segments in a bucket than the function reads one by one.
    push_every_minute(&db, "long", 600).await;
    push_every_minute(&db, "short", 61).await;
    let rate = async |arguments: &str| {
        db.rows(&format!("SELECT to_char(time, 'DD HH24:MI'), messages FROM queen.rate('q', {arguments})")).await
    };
    assert_eq!(
        rate("'2020-01-02 10:30+00', '1 hour', '2020-01-02 14:00+00'").await,
        "02 10:00|60\n02 11:00|120\n02 12:00|2\n02 13:00|0"
    );
    assert_eq!(
        rate("'2020-01-01', '12 hours', '2020-01-03'").await,
        "01 00:00|0\n01 12:00|0\n02 00:00|659\n02 12:00|2"
    );
    assert_eq!(rate("'2020-01-01', '1 month', '2020-02-02'").await, "01 00:00|661\n01 00:00|0");
    assert_eq!(db.rows("SELECT count(*) > 59, sum(messages) FROM queen.rate('q')").await, "t|0");
}

#[queen_tests::on_both_engines]
async fn rate_refuses_unknown_queues_and_too_many_buckets() {
    let db = Db::new().await;
    db.push("q", "a").await;
    for (arguments, state) in [
        ("'nowhere'", "QN013"),
        ("'q', '-infinity'", "22023"),
        ("'q', until => 'infinity'", "22023"),
        ("'q', bucket => '0.9 seconds'", "22023"),
        ("'q', bucket => '-1 day'", "22023"),
        ("'q', now() - interval '1 year', '1 second'", "22023"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT * FROM queen.rate({arguments})")).await, state, "{arguments}");
    }
}
