//! Runs the SQL of the install guide's last section. `tests/install/guide.sh` runs the whole guide.

use queen_tests::Cluster;

fn block_with(part: &str) -> &'static str {
    let mut blocks = include_str!("../../docs/guides/install.md").split("```").skip(1).step_by(2);
    blocks.find(|block| block.contains(part)).expect("a block of the guide").split_once('\n').unwrap().1
}

#[test]
fn the_uninstall_leaves_only_the_logins_and_queen_can_be_installed_again() {
    let cluster = Cluster::start_plain();
    let databases = [cluster.empty_database(), cluster.empty_database()];
    let install = || {
        for database in &databases {
            cluster.psql(database, block_with("CREATE EXTENSION IF NOT EXISTS queen"));
            cluster.psql(database, "SELECT queen.push('q', '1')");
        }
    };
    install();
    cluster.psql(&databases[0], block_with("CREATE ROLE ops_shop"));

    cluster.psql(&databases[0], block_with("DROP EXTENSION"));
    let too_early = cluster.try_psql(&databases[0], block_with("DROP ROLE"));
    assert!(String::from_utf8_lossy(&too_early.stderr).contains(&databases[1]), "{too_early:?}");
    cluster.psql(&databases[1], block_with("DROP EXTENSION"));
    cluster.psql(&databases[0], block_with("DROP ROLE"));

    let roles = "SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles WHERE rolname ~ '^(queen|ops)_'";
    assert_eq!(cluster.psql(&databases[0], roles).trim(), "ops_monitor ops_shop");
    install();
}
