//! Runs the fuzz targets on pseudo-random input. It depends only on `PROPTEST_RNG_SEED`, as in the property tests.

#![allow(clippy::unwrap_used, clippy::expect_used)]

#[path = "../../../tests/fuzz/bodies.rs"]
mod bodies;

use queen_core::segment::{EncodeOptions, NewFrame, encode};
use queen_core::types::MessageId;

/// An xorshift generator.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, n: usize) -> usize {
        (self.next() % n.max(1) as u64) as usize
    }

    fn bytes(&mut self, up_to: usize) -> Vec<u8> {
        (0..self.below(up_to)).map(|_| self.next() as u8).collect()
    }

    /// Returns valid input with a few changed, added or removed bytes.
    fn mutated(&mut self, seed: &[u8]) -> Vec<u8> {
        let mut bytes = seed.to_vec();
        for _ in 0..self.below(4) {
            let at = self.below(bytes.len());
            match self.below(4) {
                0 if !bytes.is_empty() => bytes[at] = self.next() as u8,
                1 if !bytes.is_empty() => bytes[at] ^= 1 << self.below(8),
                2 => bytes.truncate(at),
                _ => bytes.insert(at, self.next() as u8),
            }
        }
        bytes
    }
}

fn run(body: fn(&[u8]), seeds: &[Vec<u8>]) {
    let chosen: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(0, |text| text.parse().expect("a number"));
    let mut random = Random(0x2545_f491_4f6c_dd1d ^ chosen);
    for _ in 0..2_000 {
        body(&random.bytes(200));
        for seed in seeds {
            body(&random.mutated(seed));
        }
    }
}

#[test]
fn segment() {
    let seeds = [1, 5, 40].map(|n: u128| {
        let ids: Vec<String> = (0..n).map(|i| format!("order-{i}")).collect();
        let frames: Vec<_> = (0..n)
            .zip(&ids)
            .map(|(id, text)| NewFrame {
                id: if n == 5 { MessageId::new(id * 3) } else { MessageId::new(id) },
                transaction_id: (n != 40).then_some(text),
                payload: br#"{"amount":100,"currency":"EUR"}"#,
                ..NewFrame::default()
            })
            .collect();
        encode(&frames, &EncodeOptions::default()).unwrap()
    });
    run(bodies::segment, &seeds);
}

#[test]
fn frame() {
    let mut full = vec![0x7f, 2, b't', b'x'];
    full.extend([7; 16]);
    full.extend([3, b'a', b'b', b'c']);
    full.extend([9; 8]);
    full.extend([2, b'{', b'}', b'1']);
    run(bodies::frame, &[full, vec![0, b'1'], vec![1, 0x81, 0, b'x', b'1']]);
}

#[test]
fn envelope() {
    let iv = "AAAAAAAAAAAAAAAAAAAAAA==";
    let envelope = format!(r#"{{"encrypted":"AAAA","iv":"{iv}","authTag":"{iv}"}}"#);
    let setting = format!("k1:{},k2:{}", "0a".repeat(32), "B1".repeat(32));
    run(bodies::envelope, &[envelope.into_bytes(), setting.into_bytes()]);
}

#[test]
fn names() {
    let seeds = [
        "billing.invoice.eu",
        "0190aaaa-0000-7000-8000-00000000000f",
        r#"[{"queue":"q","payload":{"a":[1,2.50,"\u0000"]},"transactionId":"t","headers":{}}]"#,
        r#"[{"transactionId":"t","status":"failed","error":"why\n"}]"#,
        r#"{"leaseTime":"60","deadLetterQueue":false,"minPopWaitTime":5.0}"#,
    ];
    run(bodies::names, &seeds.map(|seed| seed.as_bytes().to_vec()));
}

#[test]
fn typed() {
    let seeds = [
        "2026-12-25T14:00:00.5+02:00",
        "Fri Dec 25 2026 2:00 pm GMT+0100 (CET)",
        "25.12.26 14:00 Europe/Berlin",
        "1 day 2.5 hours 01:30:00 ago",
        "P1Y2M3DT4H5M6S",
        "-604.000e1",
        "{0190aaaa-0000-7000-8000-00000000000f}",
    ];
    run(bodies::typed, &seeds.map(|seed| seed.as_bytes().to_vec()));
}

#[test]
fn jsonb() {
    let texts = [
        r#"{"id":10000,"a":[true,false,null,{},[]],"total":-0.00012340,"b":{"é":"x"}}"#,
        r#"["\"\\\/\b\f\n\r\t\u0001\u00e9\ud83d\ude00"]"#,
        "-12345.678",
    ];
    let stored = texts.map(|text| queen_core::jsonb::from_text(text).unwrap());
    run(bodies::jsonb, &[texts.map(|text| text.as_bytes().to_vec()), stored].concat());
}
