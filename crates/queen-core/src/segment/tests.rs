//! Tests of the storage format.

use super::*;
use crate::error::ErrorKind;
use crate::types::{MessageId, TraceId};
use proptest::collection::vec;
use proptest::prelude::*;

fn any_frame() -> impl Strategy<Value = OwnedFrame> {
    let text = || proptest::option::of("[a-zé0-9:-]{1,40}");
    (
        any::<u128>(),
        text(),
        prop_oneof![4 => vec(any::<u8>(), 1..300), 1 => vec(97u8..100, 1..9000)],
        proptest::option::of(vec(any::<u8>(), 0..200)),
        any::<Option<u128>>(),
        text(),
        any::<(bool, bool)>(),
    )
        .prop_map(|(id, transaction_id, payload, headers, trace_id, producer, (encrypted, by_broker))| {
            OwnedFrame {
                id: MessageId::new(id),
                transaction_id,
                payload,
                headers,
                trace_id: trace_id.map(TraceId::new),
                producer,
                encrypted,
                by_broker,
            }
        })
}

fn input(frame: &OwnedFrame) -> NewFrame<'_> {
    let frame = frame.as_frame();
    NewFrame {
        id: frame.id,
        transaction_id: frame.transaction_id,
        payload: frame.payload,
        headers: frame.headers,
        trace_id: frame.trace_id,
        producer: frame.producer,
        encrypted: frame.encrypted,
        by_broker: frame.by_broker,
    }
}

fn encoded(frames: &[OwnedFrame], options: &EncodeOptions) -> Vec<u8> {
    let inputs: Vec<_> = frames.iter().map(input).collect();
    encode(&inputs, options).unwrap()
}

/// Returns `n` messages that compress about as well as real ones.
fn messages(n: usize, first_id: u128) -> Vec<OwnedFrame> {
    (0..n)
        .map(|i| OwnedFrame {
            id: MessageId::new(first_id + i as u128),
            transaction_id: None,
            payload: format!("{{\"n\":{i},\"text\":\"{}\"}}", "abc ".repeat(50)).into_bytes(),
            headers: None,
            trace_id: None,
            producer: None,
            encrypted: false,
            by_broker: false,
        })
        .collect()
}

/// Updates the checksum of changed bytes, so that tests reach the checks after it.
fn update_checksum(bytes: &mut [u8]) {
    let sum = checksum(&bytes[..40], &bytes[56..]);
    bytes[40..56].copy_from_slice(&sum.to_le_bytes());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn decoding_restores_all_frames(
        frames in vec(any_frame(), 1..40),
        consecutive in any::<bool>(),
        level in 1..4i32,
    ) {
        let mut frames = frames;
        if consecutive {
            for i in 1..frames.len() {
                frames[i].id = MessageId::new(frames[0].id.raw().wrapping_add(i as u128));
            }
        }
        let bytes = encoded(&frames, &EncodeOptions { level, ..EncodeOptions::default() });
        let segment = Segment::parse(&bytes).unwrap();
        segment.verify().unwrap();
        let opened = segment.decompress().unwrap();
        prop_assert_eq!(segment.len(), frames.len());
        prop_assert_eq!(opened.len(), frames.len());
        prop_assert_eq!(segment.first_id(), frames[0].id);
        for (i, frame) in frames.iter().enumerate() {
            prop_assert_eq!(&opened.frame(i).unwrap(), &frame.as_frame());
            prop_assert_eq!(&segment.read_frame(i).unwrap(), frame);
            prop_assert_eq!(segment.id(i), Some(frame.id));
            let text = frame.as_frame().transaction_id_text().into_owned();
            prop_assert!(segment.find_candidates(&text).any(|found| found == i));
        }
        prop_assert!(opened.frame(frames.len()).is_err());
        prop_assert!(segment.read_frame(frames.len()).is_err());
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..400), valid_header in any::<bool>()) {
        let mut bytes = bytes;
        if valid_header && bytes.len() >= 56 {
            bytes[..8].copy_from_slice(&MAGIC);
            bytes[8..10].copy_from_slice(&1u16.to_le_bytes());
            bytes[10] %= 3;
            bytes[11] %= 5;
            for at in [12, 16, 20] {
                bytes[at + 1..at + 4].fill(0);
            }
            update_checksum(&mut bytes);
        }
        if let Ok(segment) = Segment::parse(&bytes) {
            let _ = segment.verify();
            let _ = segment.read_frame(0);
        }
        let _ = frame::read(MessageId::new(0), &bytes);
    }

    #[test]
    fn changed_byte_with_a_valid_checksum_never_panics(
        at in 8usize..2000, value in any::<u8>(), n in 1usize..60,
    ) {
        let mut bytes = encoded(&messages(n, 7), &EncodeOptions::default());
        let at = at % bytes.len();
        bytes[at] = value;
        update_checksum(&mut bytes);
        if let Ok(segment) = Segment::parse(&bytes) {
            let _ = segment.verify();
            for i in 0..segment.len() {
                let _ = segment.read_frame(i);
            }
        }
    }

    #[test]
    fn truncated_or_longer_segments_are_refused(n in 1usize..20, cut in 1usize..500) {
        let bytes = encoded(&messages(n, 7), &EncodeOptions::default());
        let kept = bytes.len().saturating_sub(cut);
        prop_assert!(Segment::parse(&bytes[..kept]).is_err());
        let mut longer = bytes.clone();
        longer.push(0);
        prop_assert!(Segment::parse(&longer).is_err());
        update_checksum(&mut longer);
        let is_length_error = matches!(Segment::parse(&longer), Err(SegmentError::Length { .. }));
        prop_assert!(is_length_error);
    }
}

#[test]
fn any_flipped_bit_is_detected() {
    for frames in [messages(1, 7), messages(40, 7)] {
        let mut bytes = encoded(&frames, &EncodeOptions::default());
        for at in 0..bytes.len() {
            for bit in 0..8 {
                bytes[at] ^= 1 << bit;
                assert!(Segment::parse(&bytes).is_err(), "byte {at} bit {bit}");
                bytes[at] ^= 1 << bit;
            }
        }
        assert!(Segment::parse(&bytes).is_ok());
    }
}

#[test]
fn header_has_the_documented_layout() {
    let bytes = encoded(&messages(3, 0x0102), &EncodeOptions::default());
    assert_eq!(&bytes[..8], b"QUEENSEG");
    assert_eq!(bytes[8..12], [1, 0, 1, 1]);
    assert_eq!(bytes[12..20], [3, 0, 0, 0, 1, 0, 0, 0]);
    assert_eq!(bytes[24..28], [2, 1, 0, 0]);
    let first_end = u32::from_le_bytes(bytes[56..60].try_into().unwrap());
    assert_eq!(first_end as usize, 1 + messages(1, 0)[0].payload.len());
}

#[test]
fn reading_one_frame_needs_only_its_block() {
    let mut frames = messages(2000, 7);
    frames[1000].payload = vec![b'x'; 3 * TARGET_BLOCK_BYTES];
    let bytes = encoded(&frames, &EncodeOptions::default());
    let segment = Segment::parse(&bytes).unwrap();
    let blocks = u32::from_le_bytes(bytes[16..20].try_into().unwrap()) as usize;
    assert!(blocks > segment.raw_len() / TARGET_BLOCK_BYTES - 3 && blocks < 15, "{blocks}");
    for i in [0, 1, 313, 999, 1000, 1001, 1999] {
        assert_eq!(segment.read_frame(i).unwrap(), frames[i]);
    }
    // Damage the last block. Messages in the other blocks must still be readable.
    let mut broken = bytes.clone();
    let end = broken.len();
    broken[end - 30..].fill(0xff);
    update_checksum(&mut broken);
    let segment = Segment::parse(&broken).unwrap();
    assert_eq!(segment.read_frame(1000).unwrap(), frames[1000]);
    let error = segment.read_frame(1999).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CorruptSegment);
    assert!(error.to_string().contains(&format!("block {}", blocks - 1)), "{error}");
}

#[test]
fn small_and_incompressible_segments_are_not_compressed() {
    let small = encoded(&messages(1, 7), &EncodeOptions::default());
    assert_eq!(small[10], CODEC_STORED);
    let mut noise = messages(1, 7);
    let mut state = 1u64;
    noise[0].payload = (0..4000)
        .map(|_| {
            state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (state >> 56) as u8
        })
        .collect();
    let bytes = encoded(&noise, &EncodeOptions::default());
    assert_eq!(bytes[10], CODEC_STORED);
    assert_eq!(Segment::parse(&bytes).unwrap().read_frame(0).unwrap(), noise[0]);
    let large = encoded(&messages(10, 7), &EncodeOptions::default());
    assert_eq!(large[10], CODEC_ZSTD);
    assert!(large.len() < 600);
}

#[test]
fn transaction_id_equal_to_the_message_id_is_not_stored() {
    let mut frames = messages(3, 0x0190_0000_0000_7000_8000_0000_0000_000a);
    let without = encoded(&frames, &EncodeOptions::default());
    frames[1].transaction_id = Some(crate::id::format(frames[1].id));
    assert_eq!(encoded(&frames, &EncodeOptions::default()), without);
    let segment = Segment::parse(&without).unwrap();
    let text = crate::id::format(frames[1].id);
    assert_eq!(segment.find_candidates(&text).collect::<Vec<_>>(), [1]);
    assert_eq!(segment.read_frame(1).unwrap().as_frame().transaction_id_text(), text);
    assert_eq!(segment.hash(1), Some(0));
    assert_eq!(segment.hash(3), None);
    assert_eq!(segment.find_candidates(&text.to_uppercase()).count(), 0);
}

#[test]
fn transaction_id_can_be_the_text_of_another_message_id() {
    let mut frames = messages(2, 0x0190_0000_0000_7000_8000_0000_0000_0000);
    let text = crate::id::format(frames[1].id);
    frames[0].transaction_id = Some(text.clone());
    let bytes = encoded(&frames, &EncodeOptions::default());
    let segment = Segment::parse(&bytes).unwrap();
    assert_eq!(segment.find_candidates(&text).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn errors_name_the_damaged_part() {
    let bytes = encoded(&messages(10, 7), &EncodeOptions::default());
    let broken = |change: fn(&mut Vec<u8>)| {
        let mut bytes = bytes.clone();
        change(&mut bytes);
        update_checksum(&mut bytes);
        Segment::parse(&bytes).and_then(|s| s.verify()).unwrap_err()
    };
    assert_eq!(broken(|b| b[0] = b'q'), SegmentError::Magic);
    assert_eq!(broken(|b| b[8] = 2), SegmentError::Version(2));
    assert_eq!(broken(|b| b[10] = 9), SegmentError::Codec(9));
    assert_eq!(broken(|b| b[11] |= 0x80), SegmentError::Flags(0x81));
    assert!(broken(|b| b[56] = 0).to_string().contains("frame table"));
    assert!(broken(|b| b[12..16].fill(0xff)).to_string().contains("header"));
    assert!(broken(|b| b[12..16].fill(0)).to_string().contains("header"));
    assert!(broken(|b| b[23] = 0x7f).to_string().contains("raw length"));
    assert_eq!(broken(|b| b[8] = 2).kind(), ErrorKind::UnsupportedSegment);
    assert!(matches!(Segment::parse(&bytes[..20]), Err(SegmentError::Length { .. })));
    assert_eq!(Segment::parse(b"").unwrap_err().kind(), ErrorKind::CorruptSegment);
}

#[test]
fn impossible_sizes_are_refused_before_memory_is_allocated() {
    // Change the tables so that a few bytes should decompress to a frame of 1 GiB.
    let mut bytes = encoded(&messages(4, 7), &EncodeOptions::default());
    let gigabyte = (1u32 << 30).to_le_bytes();
    bytes[20..24].copy_from_slice(&gigabyte);
    bytes[56 + 12..56 + 16].copy_from_slice(&gigabyte);
    bytes[56 + 16..56 + 20].copy_from_slice(&gigabyte);
    update_checksum(&mut bytes);
    let error = Segment::parse(&bytes).unwrap_err();
    assert!(error.to_string().contains("so few bytes"), "{error}");
}

#[test]
fn empty_segments_and_empty_payloads_are_refused() {
    let options = EncodeOptions::default();
    assert_eq!(encode(&[], &options), Err(SegmentError::NoFrames));
    let empty = NewFrame { id: MessageId::new(1), ..NewFrame::default() };
    assert_eq!(encode(&[empty], &options), Err(SegmentError::EmptyPayload { frame: 0 }));
}

#[test]
fn transaction_hash_is_never_zero() {
    assert_ne!(transaction_hash(""), 0);
    assert_eq!(transaction_hash("a"), transaction_hash("a"));
    assert_ne!(transaction_hash("a"), transaction_hash("b"));
}

#[test]
fn the_retired_field_of_a_frame_is_skipped() {
    let raw = [&[0b1_1000][..], &[9; 8], &[2], b"{}", b"7"].concat();
    let frame = frame::read(MessageId::new(1), &raw).unwrap();
    assert_eq!((frame.headers, frame.payload), (Some(&b"{}"[..]), &b"7"[..]));
}
