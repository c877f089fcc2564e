//! The update brings the role `queen_service`, whose name a cluster may have used already.

use crate::{UPDATE, database_of, older, stderr};
use queen_tests::Cluster;

const PUSH: &str = "SELECT queen.push('q', '1')";

#[test]
fn the_update_creates_the_role_of_services_and_takes_nothing_from_a_namesake() {
    let cluster = Cluster::start_plain();
    // Later releases have the role already.
    let last = "0.4.0";
    for release in older().into_iter().filter(|release| queen_tests::is_long() || *release == last) {
        let database = database_of(&cluster, release);
        cluster.psql(&database, UPDATE);
        cluster.psql(&database, "CREATE ROLE app IN ROLE queen_service; SELECT queen.grant('push', 'q', 'app')");
        cluster.psql(&database, &format!("SET ROLE app; {PUSH}"));
        assert!(
            stderr(&cluster.try_psql(&database, "SET ROLE app; SELECT queen.pop('q')")).contains("may not consume")
        );
        cluster.psql(&database, "DROP SCHEMA queen CASCADE; DROP ROLE app, queen_service");
    }

    let database = database_of(&cluster, last);
    cluster.psql(
        &database,
        "CREATE ROLE queen_service LOGIN IN ROLE queen_producer; GRANT EXECUTE ON FUNCTION queen.pop TO queen_service",
    );
    assert!(stderr(&cluster.try_psql(&database, UPDATE)).contains("WARNING:  queen uses the existing role"));
    cluster.psql(&database, &format!("SET ROLE queen_service; {PUSH}; SELECT queen.pop('q')"));
}

#[test]
fn services_that_could_discard_still_can_and_no_others() {
    let cluster = Cluster::start_plain();
    let [granted, plain] = [(); 2].map(|()| database_of(&cluster, "0.5.0"));
    cluster.psql(
        &granted,
        "CREATE ROLE app IN ROLE queen_service; GRANT EXECUTE ON FUNCTION queen.dlq_discard TO queen_service",
    );
    let discard = r#"SET ROLE app; SELECT queen.dlq_discard(NULL, 'test', 'n', '{"queue": "q"}')"#;
    for (database, may_discard) in [(granted, true), (plain, false)] {
        assert_eq!(stderr(&cluster.try_psql(&database, UPDATE)).contains("app can discard"), may_discard);
        assert_eq!(cluster.try_psql(&database, discard).status.success(), may_discard);
    }
}
