//! The sidecar measures its own load for Prometheus and for dashboards.

use crate::sidecar;
use std::time::{Duration, Instant};

#[tokio::test]
async fn a_stalled_sidecar_reports_the_lag_of_its_event_loop() {
    let http = sidecar().await;
    let gauge = async || {
        let text = http.get("/metrics/prometheus").await.text;
        let value = text.lines().find_map(|line| line.strip_prefix("queen_event_loop_lag_avg_milliseconds "));
        value.expect("the gauge").parse::<f64>().unwrap()
    };
    let began = Instant::now();
    // A stall of 750 ms delays a timer by at least 500 ms, unless it falls between two timers.
    loop {
        http.signal(libc::SIGSTOP);
        tokio::time::sleep(Duration::from_millis(750)).await;
        http.signal(libc::SIGCONT);
        let metrics = http.get("/api/v1/analytics/worker-metrics").await.expect(200);
        if metrics["workers"][0]["maxEventLoopLagMs"].as_f64().unwrap() >= 400.0 && gauge().await >= 10.0 {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "{}", metrics["workers"]);
    }
    for (path, series, keys) in [
        ("/api/v1/status", "throughput", ["minFreeSlots", "queenRssMb", "dbPoolActive"]),
        ("/api/v1/analytics/worker-metrics", "timeSeries", ["backoffSize", "avgFreeSlots", "maxJobQueueSize"]),
    ] {
        let body = http.get(path).await.expect(200);
        let points = body[series].as_array().unwrap();
        assert!(points.iter().all(|point| keys.iter().all(|key| point[key].is_number())), "{path}");
        assert!(points.iter().any(|point| point["maxEventLoopLagMs"].as_f64().unwrap() >= 400.0), "{path}");
        assert!(points.iter().any(|point| point["avgEventLoopLagMs"].as_f64().unwrap() > 0.0), "{path}");
        assert!(body["workers"][0]["avgEventLoopLagMs"].as_f64().unwrap() > 0.0, "{path}");
    }
}
