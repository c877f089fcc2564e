//! The signals at which a worker stops.

const LOG_TARGET: &str = "queen_jobs::signal";

/// Waits for Ctrl+C or for SIGTERM, with which Docker, Kubernetes and systemd stop a program. Pass it to
/// [`Worker::run_until`](crate::Worker::run_until).
///
/// As with [`tokio::signal::ctrl_c`], these signals no longer end the process once the future was polled.
pub async fn stop_signal() {
    let result = tokio::select! {
        biased;
        result = tokio::signal::ctrl_c() => result,
        result = terminate() => result,
    };
    if let Err(error) = result {
        tracing::error!(target: LOG_TARGET, "cannot listen for signals: {error}");
    }
}

#[cfg(unix)]
async fn terminate() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    signal(SignalKind::terminate())?.recv().await;
    Ok(())
}

#[cfg(not(unix))]
async fn terminate() -> std::io::Result<()> {
    std::future::pending().await
}
