//! The fuzz targets. Each function panics if its input violates a property.
//!
//! The test `crates/queen-core/tests/fuzz_smoke.rs` also calls them, so that CI needs no fuzzer.

use queen_core::delivery::delivery_counts::DeliveryCounts;
use queen_core::input::{self, duration, number, text, time};
use queen_core::options::{Mode, QueueOptions};
use queen_core::secrets::envelope::{KeyRing, is_envelope};
use queen_core::segment::{EncodeOptions, NewFrame, Segment, encode, frame};
use queen_core::types::{MessageId, Offset};
use queen_core::{id, jsonb, names, payload, request};

/// Reads any bytes as a segment. Reading all frames and reading a single one must give the same result.
///
/// The second attempt has a valid magic, version and checksum, so that it reaches the checks after them.
pub fn segment(data: &[u8]) {
    read_segment(data);
    let mut valid = data.to_vec();
    if let Some(header) = valid.get_mut(..10) {
        header.copy_from_slice(b"QUEENSEG\x01\x00");
    }
    if valid.len() >= 56 {
        let mut covered = valid[..40].to_vec();
        covered.extend_from_slice(&valid[56..]);
        let sum = xxhash_rust::xxh3::xxh3_128(&covered);
        valid[40..56].copy_from_slice(&sum.to_le_bytes());
    }
    read_segment(&valid);
}

fn read_segment(data: &[u8]) {
    let Ok(segment) = Segment::parse(data) else {
        return;
    };
    let _ = segment.verify();
    let decompressed = segment.decompress();
    for i in 0..segment.len().min(64) {
        let one = segment.read_frame(i);
        if let Ok(decompressed) = &decompressed {
            assert_eq!(decompressed.frame(i).map(|f| f.to_owned_frame()), one);
        }
        if let Ok(frame) = one {
            let text = frame.as_frame().transaction_id_text().into_owned();
            let _ = segment.find_candidates(&text).count();
        }
    }
}

/// Reads any bytes as a frame. Encoding and reading it again must restore it.
pub fn frame(data: &[u8]) {
    let Ok(read) = frame::read(MessageId::new(7), data) else {
        return;
    };
    let input = NewFrame {
        id: read.id,
        transaction_id: read.transaction_id,
        payload: read.payload,
        headers: read.headers,
        trace_id: read.trace_id,
        producer: read.producer,
        encrypted: read.encrypted,
        by_broker: read.by_broker,
    };
    let bytes = encode(&[input], &EncodeOptions::default()).expect("a valid frame can be encoded");
    let segment = Segment::parse(&bytes).expect("an encoded segment is valid");
    segment.verify().expect("an encoded segment is valid");
    let again = segment.read_frame(0).expect("an encoded segment is valid");
    assert_eq!(again.as_frame().transaction_id_text(), read.transaction_id_text());
    assert_eq!(again.payload, read.payload);
    assert_eq!(again.headers.as_deref(), read.headers);
    assert_eq!(again.trace_id, read.trace_id);
    assert_eq!(again.producer.as_deref(), read.producer);
    assert_eq!((again.encrypted, again.by_broker), (read.encrypted, read.by_broker));
}

/// Encrypts any bytes, and reads any text as an envelope and as a key setting.
pub fn envelope(data: &[u8]) {
    let setting = format!("a:{}", "5c".repeat(32));
    let ring = KeyRing::parse(&setting).expect("a valid setting");
    let envelope = ring.encrypt(data).expect("there is a key");
    assert!(is_envelope(&envelope));
    assert_eq!(ring.decrypt(&envelope).as_deref(), Some(data));
    let text = String::from_utf8_lossy(data);
    assert!(!is_envelope(&text) || is_json(&text));
    let _ = ring.decrypt(&text);
    if let Err(error) = KeyRing::parse(&text) {
        assert!(error.to_string().len() < 200);
    }
}

fn is_json(text: &str) -> bool {
    payload::check_json(text, usize::MAX).is_ok()
}

/// Reads any text as a name, transaction id, error text, message id, payload, list of items, queue options and delivery
/// counts.
pub fn names(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    for check in [names::check_queue, names::check_partition, names::check_group] {
        if let Err(error) = check(&text) {
            assert!(error.to_string().len() < 1000 && !has_control(&error.to_string()));
        }
    }
    if let Err(error) = names::check_transaction_id(&text) {
        assert!(!has_control(&error.to_string()));
    }
    assert!(names::clean_error_text(&text).len() <= names::MAX_ERROR_TEXT_BYTES);
    assert!(!has_control(&names::cut(&text, 64)));
    let (namespace, task) = names::namespace_task(&text);
    assert!(namespace.len() + task.len() <= text.len());
    if let Some(id) = id::parse_canonical(&text) {
        assert_eq!(id::format(id), text);
    }
    let _ = payload::check_json(&text, 1 << 20);
    let _ = request::parse_acks(&text);
    if let Ok(items) = request::parse_push_items(&text) {
        for item in items {
            payload::check_json(item.payload, usize::MAX).expect("payloads of valid items are valid JSON");
        }
    }
    if let Ok(options) = QueueOptions::configured_default().merge(&text, Mode::Merge) {
        let again = QueueOptions::configured_default().merge(&options.to_json(), Mode::Merge);
        assert_eq!(again, Ok(options));
    }
    let mut deliveries = DeliveryCounts::from_bytes(data);
    deliveries.record(Offset::new(3), Offset::new(9));
    assert_eq!(DeliveryCounts::from_bytes(&deliveries.to_bytes()), deliveries);
}

fn has_control(text: &str) -> bool {
    text.chars().any(char::is_control)
}

/// Reads any bytes as what a person typed. What is passed on to PostgreSQL must mean the same when it is read again.
pub fn typed(data: &[u8]) {
    let Ok(typed) = text::decode(data) else { return };
    if let Ok(found) = time::read(&typed) {
        found.unix_micros();
        assert_eq!(time::read(&found.to_string()), Ok(found));
    }
    _ = duration::interval(&typed);
    if let Ok(found) = number::integer(&typed) {
        assert_eq!(number::decimal(&typed), Ok(found as f64));
    }
    for found in input::id::read_list(&typed).unwrap_or_default() {
        assert_eq!(input::id::read(&found.to_string()), Ok(found));
    }
    _ = (number::integer_of_json(&typed), input::flag::read(&typed), input::id::read_json_list(&typed));
}

/// Reads any bytes as a stored jsonb, and as JSON text. Only valid JSON gets a stored form, and the text of that form
/// must restore it.
pub fn jsonb(data: &[u8]) {
    _ = jsonb::to_text(data);
    let Ok(text) = std::str::from_utf8(data) else { return };
    let Some(stored) = jsonb::from_text(text) else { return };
    assert!(payload::check_json(text, usize::MAX).is_ok(), "{text}");
    // The stored form can exceed the limit of size.
    if text.len() < 100_000 {
        let written = String::from_utf8(jsonb::to_text(&stored).expect("a text")).expect("UTF-8");
        assert_eq!(jsonb::from_text(&written), Some(stored), "{text}");
    }
}
