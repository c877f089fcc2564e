//! Joins the catalog and the sidecar's queries with `cases.txt`, which describes its own format.

use super::{read, sidecar_queries};
use queen_tests::headers::{self, Header};
use queen_tests::shared_cluster;

pub const FILE: &str = "tests/performance/idle_keys/cases.txt";

const FUNCTIONS: &str = "
    SELECT proname::text FROM pg_proc
     WHERE pronamespace = 'queen'::regnamespace AND EXISTS (SELECT FROM aclexplode(proacl) WHERE grantee <> proowner)";
const VIEWS: &str = "
    SELECT relname::text FROM pg_class
     WHERE relnamespace = 'queen'::regnamespace AND relkind = 'v'
       AND EXISTS (SELECT FROM aclexplode(relacl) WHERE grantee <> relowner)";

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
    /// Committed, and not measured.
    pub before: Vec<String>,
    pub sql: String,
    pub growth: Growth,
    commits: bool,
}

impl Case {
    fn new(name: &str, sql: &str) -> Self {
        Self { name: name.to_owned(), sql: sql.to_owned(), ..Self::default() }
    }

    /// Returns the function, view or query that it measures.
    fn subject(&self) -> &str {
        self.name.split_once(',').map_or(&self.name, |(subject, _)| subject)
    }

    /// Tells whether it commits, or could leave a dead row for each key.
    pub fn needs_own_database(&self) -> bool {
        self.commits || !self.before.is_empty() || self.sql.starts_with("CALL") || self.growth == Growth::Linear
    }
}

pub struct Collection {
    pub cases: Vec<Case>,
    /// What the file lacks, or has in excess.
    pub corrections: Vec<String>,
}

impl Collection {
    /// Gives a subject its default case, unless the file replaces it. Without a default, the file must have a case.
    fn cover(&mut self, subject: &str, default: Option<&str>, wanted: &str) {
        match default {
            Some(sql) if self.cases.iter().all(|case| case.name != subject) => self.cases.push(Case::new(subject, sql)),
            None if self.cases.iter().all(|case| case.subject() != subject) => {
                self.corrections.push(format!("add the line `{subject}: {wanted}`"));
            }
            _ => {}
        }
    }
}

pub async fn collect() -> Collection {
    let client = shared_cluster().client(&shared_cluster().fresh_database().await).await;
    let names = async |sql: &str| -> Vec<String> {
        client.query(sql, &[]).await.expect("the catalog").iter().map(|row| row.get(0)).collect()
    };
    let (functions, views) = (names(FUNCTIONS).await, names(VIEWS).await);
    let queries = sidecar_queries::all(&views);
    let headers = headers::all();

    let mut all = Collection { cases: parse(&read(FILE)), corrections: Vec::new() };
    for function in &functions {
        let call = headers.iter().find(|header| header.function == *function).and_then(call_on_large_queue);
        all.cover(function, call.as_deref(), "A CALL THAT WORKS ON THE QUEUE orders");
    }
    for view in &views {
        all.cover(view, Some(&format!("SELECT * FROM queen.{view}")), "A QUERY");
    }
    for (name, query) in &queries {
        all.cover(name, (!query.contains("$1")).then_some(""), "ITS ARGUMENTS");
    }
    all.cases.retain_mut(|case| {
        let subject = case.subject().to_owned();
        if let Some(query) = queries.get(&subject) {
            case.sql = with_arguments(query, &case.sql);
        } else if !views.contains(&subject) && headers.iter().all(|header| header.function != subject) {
            all.corrections.push(format!("remove `{}`, which names no function, view or query", case.name));
            return false;
        }
        true
    });
    all
}

/// Returns the call that the layer security makes, if that names the large queue or nothing at all.
fn call_on_large_queue(header: &Header) -> Option<String> {
    let sql = header.field("Test").or(header.field("Example"))?;
    let finds_nothing = [":id", "'nobody'", "'nowhere'"].iter().any(|unknown| sql.contains(unknown));
    let is_suitable = !finds_nothing && (sql.contains("orders") || !sql.contains('\''));
    is_suitable.then(|| sql.replace(":partition_id", "'<partition>'").replace(":flow_id", "'<flow>'"))
}

fn with_arguments(query: &str, arguments: &str) -> String {
    if arguments.is_empty() {
        return query.to_owned();
    }
    format!("DEALLOCATE ALL; PREPARE query AS {query}\n; EXECUTE query({arguments})")
}

fn parse(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (title, value) = line.split_once(':').unwrap_or_else(|| panic!("{FILE}: no colon in {line}"));
        let value = value.trim();
        if !line.starts_with(' ') {
            cases.push(Case::new(title, value));
            continue;
        }
        let case = cases.last_mut().expect("a case above the indented line");
        assert!(!value.is_empty(), "{FILE}: a field of `{}` is empty", case.name);
        match title.trim() {
            "before" => case.before.push(value.to_owned()),
            "commits" => case.commits = true,
            "bounded" => case.growth = Growth::Bounded,
            "grows" => case.growth = Growth::Linear,
            other => panic!("{FILE}: `{other}` is none of before, commits, bounded and grows"),
        }
    }
    cases
}
