//! Prints the declarations of the queue options as JSON, for `cargo xtask schema`. An option that the recommended preset
//! sets also has that value, as `recommended`.

use queen_core::defaults::{self, Preset};
use queen_core::options::{Interface, QueueOptions, describe};
use serde_json::json;
use std::io::Write;

/// Namespace and task come from a queue's name. The page of the options names this example.
const QUEUE: &str = "shop.orders";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let of_queen_mq = json!(QueueOptions::default());
    let recommended = json!(Preset::Recommended.options(QUEUE, &QueueOptions::default_of(Interface::Sql)));
    let listed = defaults::to_json();
    let mut options = describe();
    for option in options.as_array_mut().into_iter().flatten() {
        let name = option["name"].as_str().unwrap_or_default().to_owned();
        if recommended[&name] != of_queen_mq[&name] || listed["queue"].get(&name).is_some() {
            option["recommended"] = recommended[&name].clone();
        }
    }
    Ok(writeln!(std::io::stdout(), "{options}")?)
}
