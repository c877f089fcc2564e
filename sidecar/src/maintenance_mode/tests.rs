//! Tests the maintenance modes for pushes and pops, without a database.

use super::*;
use crate::config::Config;
use crate::http::tenant::Tenant;
use clap::Parser;
use std::path::Path;
use tempfile::tempdir;

#[derive(Parser)]
struct Settings {
    #[command(flatten)]
    config: Config,
}

fn maintenance(folder: &Path) -> MaintenanceMode {
    let settings = Settings::parse_from(["queen", "--database-url", "postgresql://nobody@127.0.0.1:1/none"]);
    let config = Config { buffer_dir: folder.to_owned(), ..settings.config };
    MaintenanceMode::new(&config, Database::new(&config).unwrap())
}

/// Simulates one run of the sidecar: runs `work` in a new Tokio runtime, then stops all background tasks.
fn live(work: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new().unwrap().block_on(work);
}

fn push() -> BufferedPush {
    BufferedPush { scope: Tenant::default().into(), messages: 3, array: "[1,2,3]".to_owned() }
}

#[test]
fn the_switches_and_the_buffer_survive_a_restart() {
    let folder = tempdir().unwrap();
    live(async {
        let maintenance = maintenance(folder.path());
        assert!(!maintenance.is_buffering());
        maintenance.turn_on(Switch::Pushes).unwrap();
        maintenance.turn_on(Switch::Pops).unwrap();
        assert!(maintenance.is_buffering() && maintenance.store(push()).await);
    });
    live(async {
        let maintenance = maintenance(folder.path());
        assert!(maintenance.pushes_paused() && maintenance.pops_paused());
        assert_eq!(maintenance.status().pending, 3);
        maintenance.turn_off(Switch::Pops).unwrap();
        assert!(!maintenance.pops_paused());
    });
    live(async { assert!(!maintenance(folder.path()).pops_paused()) });
}

#[tokio::test]
async fn pushes_are_buffered_until_all_earlier_ones_are_resent() {
    let folder = tempdir().unwrap();
    let maintenance = maintenance(folder.path());
    maintenance.turn_on(Switch::Pushes).unwrap();
    assert!(maintenance.store(push()).await);
    maintenance.turn_off(Switch::Pushes).unwrap();
    assert!(!maintenance.pushes_paused() && maintenance.is_buffering());
}

#[tokio::test]
async fn pushes_that_arrive_together_are_stored_in_order_even_if_clients_disconnect() {
    let folder = tempdir().unwrap();
    let maintenance = maintenance(folder.path());
    maintenance.turn_on(Switch::Pushes).unwrap();
    let pushes: Vec<_> = (0..50).map(|n| BufferedPush { array: format!("[{n}]"), ..push() }).collect();
    for push in &pushes {
        let mut store = Box::pin(maintenance.store(push.clone()));
        // Simulate a client that disconnects during a push: poll the future once, then drop it.
        _ = store.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
    }
    assert!(maintenance.store(push()).await);
    assert_eq!(maintenance.buffer.oldest().unwrap(), [pushes, vec![push()]].concat());
}

#[tokio::test]
async fn without_a_folder_a_switch_can_be_turned_on_only_later() {
    let parent = tempdir().unwrap();
    let folder = parent.path().join("buffer");
    std::fs::write(&folder, "a file").unwrap();
    let maintenance = maintenance(&folder);
    assert!(maintenance.turn_on(Switch::Pushes).is_err() && maintenance.turn_on(Switch::Pops).is_err());
    assert!(!maintenance.pushes_paused() && !maintenance.pops_paused() && !maintenance.is_buffering());
    assert!(maintenance.turn_off(Switch::Pushes).is_ok());
    assert_eq!(maintenance.status(), BufferStatus::default());
    std::fs::remove_file(&folder).unwrap();
    maintenance.turn_on(Switch::Pushes).unwrap();
    assert!(maintenance.pushes_paused() && maintenance.status().healthy);
}
