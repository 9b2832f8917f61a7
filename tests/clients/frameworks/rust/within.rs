use std::error::Error;
use std::time::Duration;

async fn within<DB: sqlx::Database, T>(
    limit: Duration,
    pool: &sqlx::Pool<DB>,
    work: impl AsyncFnOnce(&mut DB::Connection) -> Result<T, Box<dyn Error>>,
) -> Result<T, Box<dyn Error>> {
    let mut connection = pool.acquire().await?;
    let result = tokio::time::timeout(limit, work(&mut connection)).await;
    if result.is_err() {
        connection.close_on_drop();
    }
    result?
}
