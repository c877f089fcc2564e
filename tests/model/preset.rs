//! The seed chooses how a history creates its queues, and so their preset.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Entrance {
    /// Queues get the recommended preset.
    Sql,
    /// They get that of Queen MQ.
    Http,
    /// The same, until the database calls `use_defaults`. It does so, and withdraws that, several times.
    HttpWithCalls,
}

use Entrance::{Http, HttpWithCalls, Sql};

/// A seed has the entrance at its remainder. The length is a prime by which nothing else is chosen, so each meets each theme.
const BY_REMAINDER: [Entrance; 13] =
    [Sql, Sql, HttpWithCalls, Sql, Http, Sql, HttpWithCalls, Sql, Http, Sql, Http, Sql, Http];

pub fn of_seed(seed: u64) -> Entrance {
    BY_REMAINDER[(seed % BY_REMAINDER.len() as u64) as usize]
}

/// Asserts that these seeds have each entrance, and at least half of them SQL.
pub fn assert_mixed(seeds: &[u64]) {
    let count = |entrance| seeds.iter().filter(|&&seed| of_seed(seed) == entrance).count();
    assert!(2 * count(Sql) >= seeds.len(), "only {} of {seeds:?} create their queues in SQL", count(Sql));
    for entrance in BY_REMAINDER {
        assert!(count(entrance) > 0, "none of {seeds:?} has the entrance {entrance:?}");
    }
}
