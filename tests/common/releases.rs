//! The released versions, and their frozen files in `tests/releases/`.

use std::path::{Path, PathBuf};

/// Returns the released versions that are older than this build, oldest first.
pub fn older() -> Vec<&'static str> {
    let scripts = include_str!("../../sql/released.sha256").lines().filter_map(|line| line.split_once("/queen--"));
    let versions = scripts.map(|(_, file)| file.trim_end_matches(".sql"));
    let versions: Vec<&str> = versions.filter(|&version| version != env!("CARGO_PKG_VERSION")).collect();
    assert!(versions.len() >= 2, "{versions:?}");
    versions
}

/// Returns the release whose programs, libraries and requests are frozen. Of the others, only the stored data is.
pub fn last() -> &'static str {
    older().pop().expect("a release")
}

pub fn frozen(release: &str, file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(release).join(file)
}

/// Returns the SQL that creates a login, and grants it each function and view of one of queen's roles by itself.
pub fn grant_singly(role: &str, login: &str) -> String {
    format!(
        "CREATE ROLE {login} LOGIN; GRANT USAGE ON SCHEMA queen TO {login};
         DO $$ DECLARE what text; BEGIN
           FOR what IN SELECT 'EXECUTE ON ROUTINE ' || oid::regprocedure FROM pg_proc
                        WHERE pronamespace = 'queen'::regnamespace AND has_function_privilege('{role}', oid, 'EXECUTE')
                       UNION ALL
                       SELECT 'SELECT ON ' || oid::regclass FROM pg_class
                        WHERE relnamespace = 'queen'::regnamespace AND has_table_privilege('{role}', oid, 'SELECT')
           LOOP EXECUTE 'GRANT ' || what || ' TO {login}'; END LOOP;
         END $$"
    )
}
