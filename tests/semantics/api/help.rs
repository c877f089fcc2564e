//! `help` lists and describes functions and views.

use crate::support::Db;

#[tokio::test]
async fn help_lists_every_public_function_and_view_once() {
    let db = Db::new().await;
    let listed = db.rows("SELECT split_part(ltrim(line), ' ', 1) COLLATE \"C\" FROM queen.help('') line WHERE line LIKE '    %' ORDER BY 1").await;
    let public = db
        .rows(
            "SELECT DISTINCT name COLLATE \"C\" FROM (
                 SELECT proname::text AS name, proacl AS acl, obj_description(oid, 'pg_proc') AS comment FROM pg_proc
                  WHERE pronamespace = 'queen'::regnamespace
                 UNION ALL
                 SELECT relname::text, relacl, obj_description(oid, 'pg_class') FROM pg_class
                  WHERE relnamespace = 'queen'::regnamespace AND relkind = 'v') o
              WHERE comment NOT LIKE 'Part of %' AND name NOT LIKE '%\\_json'
                AND acl::text ~ 'queen_(producer|consumer|viewer|operator|admin)=' ORDER BY 1",
        )
        .await;
    assert_eq!(listed, public);
}

#[tokio::test]
async fn help_begins_with_the_functions_that_most_programs_need() {
    let db = Db::new().await;
    let names = "SELECT coalesce(substring(line FROM '^ +([a-z_]+)'), line) FROM queen.help() line LIMIT 14";
    assert_eq!(
        db.rows(names).await.replace('\n', ", "),
        "Start with these, push, push_items, pop, wait, ack_lease, nack, renew_lease, configure, schedule, cancel, dlq, \
         problems, Push messages"
    );
}

#[tokio::test]
async fn help_describes_a_function_with_arguments_example_and_roles() {
    let db = Db::new().await;
    for name in ["push", "queen.push", "PUSH(queue, payload)"] {
        let text = db.rows(&format!("SELECT queen.help('{name}')")).await;
        assert!(
            text.starts_with("queen.push(\n    queue text\n    payload jsonb\n    partition text = 'Default'\n"),
            "{text}"
        );
        assert!(
            text.contains("\n) returns push_result\n") && text.contains("\nExample: SELECT * FROM queen.push("),
            "{text}"
        );
        assert!(text.ends_with("\nRoles: queen_producer, queen_service"), "{text}");
    }
    assert!(db.rows("SELECT queen.help('wait')").await.starts_with("CALL queen.wait(\n"));
    assert!(db.rows("SELECT queen.help('queues')").await.contains("\n    pending "));
}

#[tokio::test]
async fn help_finds_functions_by_a_word_of_their_comment() {
    let db = Db::new().await;
    let text = db.rows("SELECT queen.help('lease')").await;
    assert!(text.contains("\n    ack_lease ") && !text.contains("\n    push "), "{text}");
    assert!(db.rows("SELECT queen.help('no such word')").await.contains("has the word"), "an unknown word");
}

#[tokio::test]
async fn only_the_bare_help_leaves_out_the_functions_for_tools() {
    let db = Db::new().await;
    let (bare, all) = (db.rows("SELECT queen.help()").await, db.rows("SELECT queen.help('')").await);
    let (for_users, _) = all.split_once("For library authors\n").expect("the first chapter for tools");
    let current: Vec<&str> = for_users.lines().collect();
    assert_eq!(bare.lines().take_while(|line| !line.is_empty()).collect::<Vec<_>>(), current);
    for name in ["pop_jobs", "find_names"] {
        let line = format!("\n    {name} ");
        assert!(!bare.contains(&line), "{name}");
        assert!(db.rows(&format!("SELECT queen.help('{}')", &name[1..])).await.contains(&line), "{name}");
    }
}
