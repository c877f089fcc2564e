//! The statements with which the manual replays all dead letters of a queue.

use crate::support::{new_database, query_text};
use std::fs;
use std::path::Path;

const FAILURE: &str = r#"{"class": "permanent", "code": "no_handler"}"#;

/// Returns each statement in the file, or below the folder, that calls `dlq_move_all` or passes the rows of `dlq` to `dlq_move_v1`.
fn recipes_in(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|entry| recipes_in(&entry.unwrap().path())).collect();
    }
    // Pictures are no text.
    let text = fs::read_to_string(path).unwrap_or_default();
    let statements = text.split([';', '`']).filter_map(|part| part.rfind("SELECT ").map(|start| &part[start..]));
    let is_recipe =
        |sql: &&str| sql.contains("dlq_move_all(") || (sql.contains("dlq_move_v1(") && sql.contains("queen.dlq("));
    // The examples for one key run with their pages.
    statements.filter(is_recipe).filter(|sql| !sql.contains(r#"{"partition":"#)).map(str::to_owned).collect()
}

#[tokio::test]
async fn each_recipe_replays_all_messages_of_a_key_in_stored_order() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let recipes = ["README.md", "docs", "examples/demo"].map(|path| recipes_in(&root.join(path))).concat();
    assert!(recipes.len() >= 6, "{recipes:?}");
    let session = new_database().await;
    for recipe in recipes {
        let queue = recipe.split_once("('").and_then(|(_, rest)| rest.split('\'').next()).unwrap();
        for price in [2000, 3000, 4000] {
            session.run(&format!("SELECT queen.push('{queue}', '{price}', 'prices')")).await;
        }
        // More than `dlq` lists by default, all with the same time.
        session.run(&format!("SELECT queen.push('{queue}', to_jsonb(n), 'many') FROM generate_series(1, 120) n")).await;
        let fail_one = format!(
            "SELECT n.dlq FROM queen.pop('{queue}', batch => 1) m,
                    queen.nack(m.lease_id, m.transaction_id, '{FAILURE}', 'dlq') n"
        );
        while !session.rows(&fail_one).await.is_empty() {}

        session.run(&recipe).await;
        let many = Vec::from_iter((1..=120).map(|n| n.to_string())).join("\n");
        for (key, expected) in [("prices", "2000\n3000\n4000"), ("many", &many)] {
            let pop = format!(
                "SELECT payload FROM queen.pop('{queue}', batch => 1000, partition => '{key}', auto_ack => true)"
            );
            assert_eq!(query_text(&session, &pop).await, expected, "{recipe}");
        }
    }
}
