//! The role `queen_service`, and the grants by queue and consumer group.

mod advice;
mod calls;
mod lifetime;
mod manage;
mod rules;

use crate::rows;
use queen_tests::{Client, shared_cluster};
use tokio_postgres::error::DbError;

/// A new database with one service, which has no grant yet. In statements, `<role>` stands for its name.
struct Scene {
    database: String,
    role: String,
    admin: Client,
    service: Client,
}

impl Scene {
    async fn new() -> Scene {
        let cluster = shared_cluster();
        let database = cluster.fresh_database().await;
        let (role, admin) = (format!("service_{database}"), cluster.client(&database).await);
        rows(&admin, &format!("CREATE ROLE {role} LOGIN IN ROLE queen_service")).await;
        Scene { service: cluster.client_as(&database, &role).await, database, role, admin }
    }

    async fn admin(&self, sql: &str) -> String {
        rows(&self.admin, &sql.replace("<role>", &self.role)).await
    }

    async fn allowed(&self, sql: &str) -> String {
        rows(&self.service, &sql.replace("<role>", &self.role)).await
    }

    async fn refused(&self, sql: &str) -> DbError {
        refusal(&self.service, &sql.replace("<role>", &self.role)).await
    }
}

async fn refusal(client: &Client, sql: &str) -> DbError {
    let error = client.simple_query(sql).await.expect_err(sql);
    let error = error.as_db_error().expect("an error of PostgreSQL");
    assert_eq!(error.code().code(), "42501", "{sql}: {error}");
    error.clone()
}
