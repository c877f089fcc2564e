//! The seed chooses the defaults of a history's database, whatever those of other tests are.

use queen_tests::Cluster;
use queen_tests::defaults::{ORIGINAL, RECOMMENDED};

/// The argument of `use_defaults`. `None` stands for the original defaults, so older ones compare as less.
pub type Version = Option<&'static str>;

const NEWEST: Version = Some(RECOMMENDED);

/// A seed has the version at its remainder. The length is a prime by which nothing else is chosen, so each version meets each theme.
const BY_REMAINDER: [Version; 13] =
    [NEWEST, NEWEST, Some("0.6"), NEWEST, Some("0.4"), NEWEST, Some("0.5"), NEWEST, None, NEWEST, None, NEWEST, None];

pub fn of_seed(seed: u64) -> Version {
    BY_REMAINDER[(seed % BY_REMAINDER.len() as u64) as usize]
}

pub fn name(version: Version) -> &'static str {
    version.unwrap_or(ORIGINAL)
}

pub fn create_database(cluster: &Cluster, version: Version) -> String {
    cluster.database_with_defaults(name(version))
}

/// Asserts that these seeds have each version, and at least half of them the newest.
pub fn assert_mixed(seeds: &[u64]) {
    let count = |version| seeds.iter().filter(|&&seed| of_seed(seed) == version).count();
    assert!(2 * count(NEWEST) >= seeds.len(), "only {} of {seeds:?} have the newest defaults", count(NEWEST));
    for version in BY_REMAINDER {
        assert!(count(version) > 0, "none of {seeds:?} has the defaults {}", name(version));
    }
}
