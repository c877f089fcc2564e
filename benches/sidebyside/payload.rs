//! Payloads of 256 bytes. Their content varies, because a repeated text would flatter a system that compresses.

use fastrand::Rng;
use std::time::{SystemTime, UNIX_EPOCH};

const SIZE: usize = 256;
/// Enough that a batch rarely has the same body twice.
const BODIES: usize = 4096;
const WORDS: &str = "amber basket cargo delta ember fabric garden harbor island jacket kettle ladder marble needle \
    orchard pepper quartz ribbon saddle timber umbrella velvet walnut yellow zephyr anchor bridge candle dragon engine \
    forest granite hollow indigo jungle kernel lantern meadow nickel oyster parcel quiver rocket silver thunder urgent \
    violet window xenon yonder zinc copper planet signal vector wagon";
const TYPES: [&str; 6] =
    ["order.created", "order.paid", "user.signup", "invoice.issued", "payment.failed", "stock.low"];

pub struct Payloads {
    bodies: Vec<String>,
    rng: Rng,
    id: u64,
}

impl Payloads {
    pub fn new(seed: u64) -> Payloads {
        let mut rng = Rng::with_seed(seed);
        let words: Vec<&str> = WORDS.split(' ').collect();
        Payloads { bodies: (0..BODIES).map(|_| body(&mut rng, &words)).collect(), rng, id: seed << 48 }
    }

    /// Returns a payload that records when it was due to be sent.
    pub fn make(&mut self, due: u64) -> String {
        self.id += 1;
        let mut payload = format!(r#"{{"due":{due},"id":"{:016x}",{}"#, self.id, self.bodies[self.rng.usize(..BODIES)]);
        payload.truncate(SIZE - 2);
        payload + "\"}"
    }
}

/// Returns fields of which the last is a text without its end.
fn body(rng: &mut Rng, words: &[&str]) -> String {
    let word = |rng: &mut Rng| words[rng.usize(..words.len())];
    let mut body = format!(
        r#""type":"{}","tenant":"t-{:04}","user":{{"id":{},"name":"{} {}"}},"sku":"{}-{:05}","qty":{},"total":{:.2},"note":""#,
        TYPES[rng.usize(..TYPES.len())],
        rng.u32(..2_000),
        rng.u32(1_000..10_000_000),
        word(rng),
        word(rng),
        word(rng),
        rng.u32(..100_000),
        rng.u32(1..20),
        rng.f64() * 2_000.0,
    );
    while body.len() < SIZE {
        body += &if rng.u8(..5) == 0 { format!("{:x} ", rng.u32(..)) } else { format!("{} ", word(rng)) };
    }
    body
}

/// Returns the time in µs.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

/// Returns the due time of each payload in a JSON text, which may have passed through `jsonb`.
pub fn due_times(json: &str) -> impl Iterator<Item = u64> {
    json.split("\"due\":").skip(1).filter_map(|rest| rest.split([',', '}']).next()?.trim().parse().ok())
}
