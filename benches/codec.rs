//! Measures `queen-core` without a database: encoding and decoding segments, parsing requests and generating ids.
//!
//! `cargo bench -p queen-benches --bench codec`. Messages are varied JSON of about 256 bytes. The targets are 100 µs
//! for encoding 100 of them, and 35 µs for decoding them.

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use queen_core::id::IdGenerator;
use queen_core::payload::check_json;
use queen_core::request::parse_push_items;
use queen_core::segment::{EncodeOptions, NewFrame, Segment, encode};
use queen_core::types::MessageId;
use std::hint::black_box;

const SIZES: [usize; 4] = [1, 10, 100, 1000];
const FIRST_ID: u128 = 0x0190_0000_0000_7000_8000_0000_0000_0000;

/// A pseudorandom generator with a fixed seed, so that all runs use the same messages.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn pick<'a>(&mut self, words: &[&'a str]) -> &'a str {
        words[self.next() as usize % words.len()]
    }
}

/// Returns `n` JSON objects. They have the same keys and, as in real traffic, mostly different values.
fn payloads(n: usize) -> Vec<String> {
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    (0..n)
        .map(|i| {
            format!(
                concat!(
                    r#"{{"orderId":"ord-{:016x}","customer":{{"id":{},"tier":"{}","country":"{}"}},"#,
                    r#""lines":[{{"sku":"{:010X}","qty":{},"price":{}.{:02}}}],"currency":"{}","#,
                    r#""status":"{}","createdAt":"2026-03-{:02}T{:02}:{:02}:{:02}.{:03}Z","seq":{}}}"#
                ),
                random.next(),
                random.next() % 1_000_000,
                random.pick(&["gold", "silver", "basic", "trial"]),
                random.pick(&["IT", "DE", "FR", "US", "JP", "BR"]),
                random.next() & 0xff_ffff_ffff,
                random.next() % 9 + 1,
                random.next() % 500,
                random.next() % 100,
                random.pick(&["EUR", "USD", "JPY"]),
                random.pick(&["created", "paid", "shipped", "cancelled"]),
                random.next() % 28 + 1,
                random.next() % 24,
                random.next() % 60,
                random.next() % 60,
                random.next() % 1000,
                i
            )
        })
        .collect()
}

fn frames(payloads: &[String]) -> Vec<NewFrame<'_>> {
    payloads
        .iter()
        .enumerate()
        .map(|(i, payload)| NewFrame {
            id: MessageId::new(FIRST_ID + i as u128),
            payload: payload.as_bytes(),
            ..NewFrame::default()
        })
        .collect()
}

fn segments(c: &mut Criterion) {
    for level in [1, 3] {
        let options = EncodeOptions { level, ..EncodeOptions::default() };
        let mut group = c.benchmark_group(format!("encode/level{level}"));
        for n in SIZES {
            let payloads = payloads(n);
            let frames = frames(&payloads);
            group.throughput(Throughput::Elements(n as u64));
            group.bench_function(BenchmarkId::from_parameter(n), |b| {
                b.iter(|| encode(black_box(&frames), &options).expect("valid frames"));
            });
            let raw: usize = payloads.iter().map(String::len).sum();
            let stored = encode(&frames, &options).expect("valid frames").len();
            eprintln!("level {level}: {n} messages, {raw} bytes raw, {stored} stored");
        }
    }

    let mut group = c.benchmark_group("decode");
    for n in SIZES {
        let payloads = payloads(n);
        let bytes = encode(&frames(&payloads), &EncodeOptions::default()).expect("valid frames");
        group.throughput(Throughput::Elements(n as u64));
        group.bench_function(BenchmarkId::from_parameter(n), |b| {
            b.iter(|| {
                let decompressed = Segment::parse(black_box(&bytes)).and_then(|s| s.decompress());
                let decompressed = decompressed.expect("a valid segment");
                decompressed.iter().map(|f| f.map_or(0, |f| f.payload.len())).sum::<usize>()
            });
        });
    }
    group.finish();

    let mut group = c.benchmark_group("decode_one_frame");
    for n in SIZES {
        let payloads = payloads(n);
        let bytes = encode(&frames(&payloads), &EncodeOptions::default()).expect("valid frames");
        group.bench_function(BenchmarkId::from_parameter(n), |b| {
            b.iter(|| Segment::parse(black_box(&bytes)).and_then(|s| s.read_frame(n / 2)));
        });
    }
    group.finish();
}

fn requests(c: &mut Criterion) {
    let mut group = c.benchmark_group("parse_push_items");
    for n in SIZES {
        let items: Vec<_> = payloads(n)
            .into_iter()
            .enumerate()
            .map(|(i, payload)| {
                format!(r#"{{"queue":"orders","partition":"eu-1","payload":{payload},"transactionId":"t-{i}"}}"#)
            })
            .collect();
        let json = format!("[{}]", items.join(","));
        group.throughput(Throughput::Elements(n as u64));
        group.bench_function(BenchmarkId::from_parameter(n), |b| {
            b.iter(|| parse_push_items(black_box(&json)).expect("valid items").len());
        });
    }
    group.finish();

    let payload = payloads(1).remove(0);
    c.bench_function("check_json/256", |b| b.iter(|| check_json(black_box(&payload), 1 << 20)));
    let mut generator = IdGenerator::new();
    let mut now = 1_760_000_000_000_000;
    c.bench_function("ids/reserve", |b| {
        b.iter(|| {
            now += 10;
            generator.reserve(black_box(now), 100)
        });
    });
}

criterion_group!(benches, segments, requests);
criterion_main!(benches);
