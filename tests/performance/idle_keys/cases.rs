//! Joins the catalog and the sidecar's queries with `cases.txt`, which describes its own format.

use super::sidecar_queries;
use queen_tests::shop::{self, CASES, Case, PUBLIC_FUNCTIONS};
use queen_tests::{headers, shared_cluster};

const VIEWS: &str = "
    SELECT relname::text FROM pg_class
     WHERE relnamespace = 'queen'::regnamespace AND relkind = 'v'
       AND EXISTS (SELECT FROM aclexplode(relacl) WHERE grantee <> relowner)";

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
    let (functions, views) = (names(PUBLIC_FUNCTIONS).await, names(VIEWS).await);
    let queries = sidecar_queries::all(&views);
    let headers = headers::all();

    let mut all = Collection { cases: shop::read_cases(CASES), corrections: Vec::new() };
    for function in &functions {
        let call = headers.iter().find(|header| header.function == *function).and_then(shop::call_of_header);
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

fn with_arguments(query: &str, arguments: &str) -> String {
    if arguments.is_empty() {
        return query.to_owned();
    }
    format!("DEALLOCATE ALL; PREPARE query AS {query}\n; EXECUTE query({arguments})")
}
