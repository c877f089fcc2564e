/// Books one payment. Returns whether there was a message.
async fn book_one(client: &mut tokio_postgres::Client) -> Result<bool, tokio_postgres::Error> {
    let mut transaction = client.transaction().await?;
    let pop = "SELECT * FROM queen.pop('payments', 'bookkeeping', subscription_mode => 'all')";
    let Some(message) = transaction.query_opt(pop, &[]).await? else { return Ok(false) };
    let (lease_id, transaction_id): (uuid::Uuid, String) = (message.get("lease_id"), message.get("transaction_id"));

    let savepoint = transaction.savepoint("work").await?;
    match book(&savepoint, &message).await {
        Ok(()) => savepoint.commit().await?,
        Err(error) => {
            savepoint.rollback().await?;
            let error = error.as_db_error().map_or_else(|| error.to_string(), |e| e.message().to_owned());
            let nack = "SELECT queen.nack($1, $2, $3)";
            transaction.execute(nack, &[&lease_id, &transaction_id, &error]).await?;
        }
    }
    transaction.commit().await?;
    Ok(true)
}

async fn book(
    transaction: &tokio_postgres::Transaction<'_>,
    message: &tokio_postgres::Row,
) -> Result<(), tokio_postgres::Error> {
    let lease_id: uuid::Uuid = message.get("lease_id");
    let (partition_id, offset): (uuid::Uuid, i64) = (message.get("partition_id"), message.get("offset"));
    let payload: Option<serde_json::Value> = message.get("payload");
    let once = "SELECT queen.process_once('bookkeeping', (queen.original_message($1, $2) ->> 'messageId')::uuid)";
    if transaction.query_one(once, &[&partition_id, &offset]).await?.get(0) {
        let change = "UPDATE account SET balance = balance + ($1::jsonb ->> 'amount')::numeric
                       WHERE owner = $1::jsonb ->> 'owner'";
        transaction.execute(change, &[&payload]).await?;
    }
    transaction.execute("SELECT queen.ack_lease($1)", &[&lease_id]).await?;
    Ok(())
}
