//! Idle keys cost nothing: no function, view or query of the sidecar reads more because a queue has more of them.
//!
//! `shop.sql` fills the queue, and `cases.txt` has the calls and the exceptions.

mod cases;
mod shop;
mod sidecar_queries;

use queen_tests::shop::{CASES, Case, Growth};
use shop::{Reading, Shop};

const FEW_KEYS: i64 = 300;
const MANY_KEYS: i64 = 3000;
/// Takes the place of [`FEW_KEYS`] for calls that stop after 1,000 partitions.
const KEYS_ABOVE_BOUND: i64 = 1200;
/// A call that reads next to nothing may double its buffers through deeper indexes alone.
const SPARE_BUFFERS: i64 = 20;

/// Rows show what buffers hide: the scan of a narrow index, or a scan beside a large constant cost.
fn grows(few: &Reading, many: &Reading) -> bool {
    many.buffers > 2 * few.buffers + SPARE_BUFFERS || many.rows - few.rows > (many.keys - few.keys) / 4
}

fn is_chosen(case: &Case) -> bool {
    let parts = std::env::var("QUEEN_CASES").unwrap_or_default();
    parts.split(',').any(|part| case.name.contains(part))
}

async fn check(case: &Case, small: &Shop, large: &Shop) -> Result<(), String> {
    let few = small.measure(case).await?;
    let many = large.measure(case).await?;
    let figures = format!("buffers {} -> {}, rows {} -> {}", few.buffers, many.buffers, few.rows, many.rows);
    println!("{}: {figures}; answers {:.80}", case.name, many.answer);
    match (&case.growth, grows(&few, &many)) {
        (Growth::Linear, false) => Err(format!("does not grow, so remove its line `grows:` ({figures})")),
        (Growth::Flat | Growth::Bounded, true) => {
            // The rows that it has written and rolled back must not count against the next cases.
            large.vacuum().await;
            Err(format!("grows from {} to {} idle keys ({figures})", few.keys, many.keys))
        }
        _ => Ok(()),
    }
}

#[tokio::test]
async fn only_the_listed_calls_read_more_beside_ten_times_the_idle_keys() {
    let mut cases = cases::collect().await.cases;
    cases.retain(is_chosen);
    assert!(!cases.is_empty(), "QUEEN_CASES matches no case");
    let (few, above_bound, many) =
        tokio::join!(Shop::fill(FEW_KEYS), Shop::fill(KEYS_ABOVE_BOUND), Shop::fill(MANY_KEYS));
    let mut offenders = Vec::new();
    for case in &cases {
        let small = if case.growth == Growth::Bounded { &above_bound } else { &few };
        if let Err(problem) = check(case, small, &many).await {
            offenders.push(format!("{}: {problem}", case.name));
        }
    }
    let (count, total) = (offenders.len(), cases.len());
    assert!(offenders.is_empty(), "{count} of {total} cases fail, see {CASES}:\n{}", offenders.join("\n"));
}

#[tokio::test]
async fn each_function_view_and_query_has_a_case() {
    let corrections = cases::collect().await.corrections;
    assert!(corrections.is_empty(), "in {CASES}:\n{}", corrections.join("\n"));
}
