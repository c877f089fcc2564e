//! Stops a process of PostgreSQL while it sleeps. It then cannot act when a timeout ends, so a test decides who comes
//! first, and sees who has been woken, at any speed of the machine.

use crate::session::{BackgroundCall, Session, WAIT_TIMEOUT};
use crate::signal;
use std::time::{Duration, Instant};

/// A process that is stopped until this is dropped.
pub struct Frozen(i32);

impl Frozen {
    /// Waits until a process sleeps in queen's code, and stops it there.
    pub async fn asleep(observer: &Session, pid: i32) -> Self {
        Self::any_asleep(observer, &format!("pid = {pid}")).await
    }

    /// As [`Self::asleep`], for a process whose row in `pg_stat_activity` meets a condition.
    pub async fn any_asleep(observer: &Session, condition: &str) -> Self {
        Self::when(observer, &format!("{condition} AND wait_event_type = 'Extension'")).await
    }

    /// Starts a push that waits for a partition, and stops it while it offers its messages to other sessions.
    pub async fn offering(observer: &Session, producer: &Session, push: &str) -> (BackgroundCall, Self) {
        let pid = producer.pid;
        loop {
            let call = producer.start(push);
            let frozen =
                Self::when(observer, &format!("pid = {pid} AND wait_event_type IN ('Extension', 'Lock')")).await;
            if find(observer, &format!("pid = {pid} AND wait_event_type = 'Extension'")).await.is_some() {
                return (call, frozen);
            }
            // The offer has run out already.
            frozen.cancel(observer, call).await;
        }
    }

    /// Waits until the row of a process in `pg_stat_activity` meets a condition, and stops it there.
    pub async fn when(observer: &Session, condition: &str) -> Self {
        let begun = Instant::now();
        let pause = async || {
            assert!(begun.elapsed() < WAIT_TIMEOUT, "no process could be stopped with {condition}");
            tokio::time::sleep(Duration::from_millis(1)).await;
        };
        loop {
            if let Some(pid) = find(observer, condition).await {
                signal(pid, libc::SIGSTOP);
                let frozen = Self(pid);
                while frozen.status("State").is_some_and(|state| !state.starts_with('T')) {
                    pause().await;
                }
                // It may have woken up before the signal, and then even hold a lock that the observer needs.
                if tokio::time::timeout(Duration::from_secs(1), find(observer, condition)).await == Ok(Some(pid)) {
                    return frozen;
                }
            }
            pause().await;
        }
    }

    /// Returns whether another process has woken this one. PostgreSQL does that with SIGURG, which stays pending.
    pub fn is_woken(&self) -> bool {
        let pending = u64::from_str_radix(&self.status("ShdPnd").expect("a process"), 16).expect("a mask of signals");
        pending & (1 << (libc::SIGURG - 1)) != 0
    }

    /// Lets the process go on, and ends its call.
    pub async fn cancel(self, observer: &Session, call: BackgroundCall) {
        observer.run(&format!("SELECT pg_cancel_backend({})", self.0)).await;
        drop(self);
        _ = call.try_result().await;
    }

    fn status(&self, field: &str) -> Option<String> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0)).ok()?;
        status.lines().find_map(|line| Some(line.strip_prefix(field)?.strip_prefix(':')?.trim().to_owned()))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        signal(self.0, libc::SIGCONT);
    }
}

async fn find(observer: &Session, condition: &str) -> Option<i32> {
    observer.one(&format!("SELECT pid FROM pg_stat_activity WHERE {condition}")).await.parse().ok()
}
