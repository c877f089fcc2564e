//! Writes the spans and the error reports of the worker in Rust into files.

use opentelemetry::trace::Status;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use sentry_core::{ClientOptions, Envelope, Hub, Transport};
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Debug)]
pub struct Lines(pub PathBuf);

impl Lines {
    fn add(&self, line: &Value) {
        let mut file = std::fs::File::options().create(true).append(true).open(&self.0).unwrap();
        file.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    pub fn take_reports(self) {
        let options = ClientOptions::new().dsn("http://key@127.0.0.1:9/1").transport(Arc::new(self));
        Hub::main().bind_client(Some(Arc::new(options.into())));
        queen_jobs::sentry::report_dead_letters();
    }
}

impl SpanExporter for Lines {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        for span in spans {
            let links = Value::from_iter(span.links.iter().map(|link| link.span_context.trace_id().to_string()));
            let attributes =
                Value::from_iter(span.attributes.iter().map(|one| (one.key.as_str(), one.value.to_string())));
            self.add(&json!({
                "name": span.name, "trace": span.span_context.trace_id().to_string(), "links": links, "attributes": attributes,
                "is_error": matches!(span.status, Status::Error { .. }), "rest": format!("{:?} {:?}", span.status, span.events),
            }));
        }
        Ok(())
    }
}

impl Transport for Lines {
    fn send_envelope(&self, envelope: Envelope) {
        self.add(&json!(envelope.event()));
    }
}
