//! A filled database, and a call of each public function that finds something to do in it.
//!
//! The test of idle keys measures these calls, and the layer interrupts cancels them. [`CASES`] describes its own format.

use crate::headers::Header;
use crate::{Client, session};

pub const CASES: &str = "tests/performance/idle_keys/cases.txt";
const SCRIPT: &str = "tests/performance/idle_keys/shop.sql";

/// Selects the functions and procedures that somebody other than their owner may call.
pub const PUBLIC_FUNCTIONS: &str = "
    SELECT proname::text FROM pg_proc
     WHERE pronamespace = 'queen'::regnamespace AND EXISTS (SELECT FROM aclexplode(proacl) WHERE grantee <> proowner)";

#[derive(Default, PartialEq)]
pub enum Growth {
    #[default]
    Flat,
    /// Grows up to 1,000 partitions, and no further.
    Bounded,
    Linear,
}

#[derive(Default)]
pub struct Case {
    pub name: String,
    /// Transactions that commit first.
    pub before: Vec<String>,
    pub sql: String,
    pub growth: Growth,
    commits: bool,
}

impl Case {
    pub fn new(name: &str, sql: &str) -> Self {
        Self { name: name.to_owned(), sql: sql.to_owned(), ..Self::default() }
    }

    /// Returns the function, view or query that it is about.
    pub fn subject(&self) -> &str {
        self.name.split_once(',').map_or(&self.name, |(subject, _)| subject)
    }

    /// Tells whether it commits, or could leave a dead row for each key.
    pub fn needs_own_database(&self) -> bool {
        self.commits || !self.before.is_empty() || self.sql.starts_with("CALL") || self.growth == Growth::Linear
    }
}

/// Names such as `<lease>`, with their values in a filled database.
pub struct Placeholders(Vec<(String, String)>);

impl Placeholders {
    pub fn replace_in(&self, sql: &str) -> String {
        self.0.iter().fold(sql.to_owned(), |sql, (name, value)| sql.replace(name, value))
    }
}

/// Fills a database, whose clock must stand, and gives its queue `orders` so many idle keys.
pub async fn fill(client: &Client, keys: i64) -> Placeholders {
    for transaction in read(SCRIPT).replace("<keys>", &keys.to_string()).split("\n\n") {
        client.batch_execute(transaction).await.unwrap_or_else(|e| panic!("{transaction}\n{}", session::describe(&e)));
    }
    let rows = client.query("SELECT '<' || name || '>', value FROM placeholder", &[]).await;
    Placeholders(rows.expect("placeholders").iter().map(|row| (row.get(0), row.get(1))).collect())
}

/// Returns the call that the layer security makes, if that names the queue `orders` or nothing at all.
pub fn call_of_header(header: &Header) -> Option<String> {
    let sql = header.field("Test").or(header.field("Example"))?;
    let finds_nothing = [":id", "'nobody'", "'nowhere'"].iter().any(|unknown| sql.contains(unknown));
    let is_suitable = !finds_nothing && (sql.contains("orders") || !sql.contains('\''));
    is_suitable.then(|| sql.replace(":partition_id", "'<partition>'").replace(":flow_id", "'<flow>'"))
}

/// Reads a file with the format of [`CASES`].
pub fn read_cases(file: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in read(file).lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (title, value) = line.split_once(':').unwrap_or_else(|| panic!("{file}: no colon in {line}"));
        let value = value.trim();
        if !line.starts_with(' ') {
            cases.push(Case::new(title, value));
            continue;
        }
        let case = cases.last_mut().expect("a case above the indented line");
        assert!(!value.is_empty(), "{file}: a field of `{}` is empty", case.name);
        match title.trim() {
            "before" => case.before.push(value.to_owned()),
            "commits" => case.commits = true,
            "bounded" => case.growth = Growth::Bounded,
            "grows" => case.growth = Growth::Linear,
            other => panic!("{file}: `{other}` is none of before, commits, bounded and grows"),
        }
    }
    cases
}

/// Reads a file by its path in the workspace.
fn read(file: &str) -> String {
    std::fs::read_to_string(format!("{}/../{file}", env!("CARGO_MANIFEST_DIR"))).expect(file)
}
