//! `/api/v1/resources/queues/{queue}/grants`: the services that may use a queue.

use super::context::{Context, HandlerResult};
use crate::database::{Statement, sql};
use axum::extract::Path;

const GRANTS: Statement = sql!(
    "SELECT json_build_object('grants', coalesce(json_agg(g), '[]'))::text \
       FROM (SELECT role, privilege, queue, consumer_group AS \"consumerGroup\", granted_by AS \"grantedBy\", \
                    iso_ms(granted_at) AS \"grantedAt\" \
               FROM queen.grants WHERE queue = $1 OR (right(queue, 1) = '*' AND starts_with($1, left(queue, -1))) \
              ORDER BY 1, 2, 3, 4) g"
);

pub async fn list(context: Context, Path(queue): Path<String>) -> HandlerResult {
    context.query(GRANTS, &[&queue]).await
}
