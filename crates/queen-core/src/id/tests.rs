//! Tests of message ids.

use super::*;
use crate::types::{GroupNo, MessageId, PartitionNo};
use proptest::prelude::*;

proptest! {
    #[test]
    fn ids_increase_strictly_and_contain_their_time(
        calls in proptest::collection::vec((0u64..3_000_000, 1u64..5000), 1..50),
    ) {
        let base = 1_760_000_000_000_000;
        let mut generator = IdGenerator::new();
        let (mut last, mut newest) = (0, 0);
        for (step, n) in calls {
            let micros = base + step;
            let first = generator.reserve(micros, n);
            prop_assert!(first > MessageId::new(last));
            newest = newest.max(micros);
            prop_assert_eq!(unix_micros(first), Some(newest));
            last = first.raw() + u128::from(n - 1);
            prop_assert_eq!(unix_micros(MessageId::new(last)), Some(newest));
        }
    }

    #[test]
    fn canonical_text_parses_to_the_same_id(id in any::<u128>()) {
        let text = format(MessageId::new(id));
        let mut written = [0; 36];
        write(MessageId::new(id), &mut written);
        prop_assert_eq!(text.as_bytes(), &written);
        prop_assert_eq!(parse_canonical(&text), Some(MessageId::new(id)));
        let upper = text.to_uppercase();
        prop_assert_eq!(parse_canonical(&upper).is_some(), upper == text);
    }

    #[test]
    fn parsing_never_panics(text in ".{0,40}", id in any::<u128>()) {
        let _ = (parse_canonical(&text), unix_micros(MessageId::new(id)));
    }
}

#[test]
fn each_microsecond_of_a_millisecond_is_restored_exactly() {
    for micros in 0..1000 {
        assert_eq!(unix_micros(MessageId::new(id_at(1_000 + micros, 0))), Some(1_000 + micros));
    }
}

#[test]
fn ids_are_version_7_with_the_rfc_variant() {
    let id = Uuid::from_u128(IdGenerator::new().reserve(1_760_000_000_123_456, 1).raw());
    assert_eq!(id.get_version_num(), 7);
    assert_eq!(id.get_variant(), Variant::RFC4122);
    let (seconds, nanos) = id.get_timestamp().unwrap().to_unix();
    assert_eq!((seconds, nanos / 1_000_000), (1_760_000_000, 123));
}

#[test]
fn ids_continue_the_run_if_the_clock_stands_still_or_goes_back() {
    let mut generator = IdGenerator::new();
    let first = generator.reserve(5_000_000, 10);
    assert_eq!(generator.reserve(5_000_000, 1).raw(), first.raw() + 10);
    assert_eq!(generator.reserve(4_000_000, 1).raw(), first.raw() + 11);
    assert!(generator.reserve(5_000_001, 1).raw() > first.raw() + 12);
}

#[test]
fn counter_never_overflows_within_a_run() {
    let mut generator = IdGenerator::new();
    let mut last = 0;
    for _ in 0..8 {
        let first = generator.reserve(5_000_000, u64::MAX);
        assert!(first > MessageId::new(last));
        last = first.raw() + u128::from(MAX_RUN - 1);
        assert_eq!(first.raw() >> COUNTER_BITS, last >> COUNTER_BITS);
    }
}

#[test]
fn extreme_times_are_clamped() {
    let mut generator = IdGenerator::new();
    let first = generator.reserve(u64::MAX, 1);
    assert!(generator.reserve(0, 1) > first);
    assert_eq!(IdGenerator::new().reserve(0, 1).raw() >> 80, 0);
}

#[test]
fn only_the_exact_canonical_form_is_read() {
    for text in [
        "",
        "0190000000007000800000000000000f",
        "{01900000-0000-7000-8000-00000000000f}",
        "01900000-0000-7000-8000-00000000000F",
        "01900000-0000-7000-8000-00000000000g",
        "01900000-0000-7000-80000-0000000000f",
        "urn:uuid:01900000-0000-7000-8000-000",
    ] {
        assert_eq!(parse_canonical(text), None, "{text}");
    }
    assert!(parse_canonical("01900000-0000-7000-8000-00000000000f").is_some());
    assert_eq!(unix_micros(MessageId::new(0)), None);
}

#[test]
fn lease_id_names_its_cursor() {
    let at = 1_760_000_000_123_456;
    for (group, partition) in [(0, 0), (1, 2), ((1 << 26) - 1, (1 << 36) - 1)] {
        let id = lease_id(at, GroupNo::new(group), PartitionNo::new(partition));
        assert_eq!(cursor_of_lease(id), (GroupNo::new(group), PartitionNo::new(partition)));
        assert_eq!(unix_micros(id), Some(at));
    }
}

#[test]
fn lease_id_of_a_cursor_with_large_keys_names_another_cursor() {
    for (group, partition) in [(1 << 26, 5), (5, 1 << 36), (i64::MAX, i64::MAX)] {
        let id = lease_id(1_760_000_000_123_456, GroupNo::new(group), PartitionNo::new(partition));
        assert_ne!(cursor_of_lease(id), (GroupNo::new(group), PartitionNo::new(partition)));
        assert_eq!(unix_micros(id), Some(1_760_000_000_123_456));
    }
}

#[test]
fn partition_ids_end_with_the_number_of_their_shard_except_on_shard_0() {
    for key in [1, (1 << 28) - 1] {
        assert_eq!(Uuid::from_u128(partition_id(PartitionNo::new(key)).raw()).get_version_num(), 4);
    }
    for (key, shard) in [(1 << 28, 1), ((3 << 28) + 7, 3), ((1 << 36) - 1, 255)] {
        let id = Uuid::from_u128(partition_id(PartitionNo::new(key)).raw());
        assert_eq!((id.get_version_num(), id.get_variant(), id.as_bytes()[15]), (8, Variant::RFC4122, shard));
    }
}

#[test]
fn ids_keep_their_tag_and_increase_if_the_tag_changes_within_a_microsecond() {
    let (mut generator, mut last) = (IdGenerator::new(), 0);
    for tag in [PartitionTag::Hash(u16::MAX), PartitionTag::Default, PartitionTag::Hash(0), PartitionTag::Hash(0)] {
        for n in [1, MAX_RUN, MAX_RUN] {
            let first = generator.reserve_tagged(5_000_000, n, tag);
            assert!(first > MessageId::new(last));
            last = first.raw() + u128::from(n - 1);
            assert_eq!([first, MessageId::new(last)].map(PartitionTag::of), [Some(tag); 2]);
        }
        let id = scheduled(5_000_999, tag);
        assert_eq!((PartitionTag::of(id), unix_micros(id).map(|micros| micros / 1000)), (Some(tag), Some(5000)));
    }
    assert_eq!(PartitionTag::of(MessageId::new(id_at(5_000_000, TAGGED - 1))), None);
}

#[test]
fn a_lease_id_has_its_kind_in_each_microsecond() {
    let ids = (GroupNo::new(5), PartitionNo::new(7));
    for at in 1_760_000_000_123_000..1_760_000_000_124_001 {
        let unmarked = lease_id(at, ids.0, ids.1);
        assert_eq!(LeaseKind::of(unmarked), LeaseKind::Plain);
        for kind in [LeaseKind::Plain, LeaseKind::Jobs, LeaseKind::Events] {
            let id = kind.mark(unmarked);
            assert_eq!((LeaseKind::of(id), unix_micros(id), cursor_of_lease(id)), (kind, Some(at), ids));
        }
    }
}
