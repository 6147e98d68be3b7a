//! Damaged and missing files: each gives the right tree or a refusal.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::files::{DataDir, SESSION, State, creates, imported, log, packings, record, seal};
use crate::acl::Acl;
use crate::migration::MigrationError::{Damaged, Digest, Gap, NoSnapshot, TooLarge, Znode};
use crate::wire::jute::Writer;
use crate::wire::op;

fn sample() -> State {
    State { sessions: vec![(5, 4000)], ..State::with(&[("/a", 0), ("/a/e", 5), ("/c", i64::MIN)]) }
}

#[test]
fn a_log_may_be_torn_at_any_byte_of_its_last_record() {
    let (kept, whole) = (creates(&[1]).len(), creates(&[1, 2]));
    for end in kept..whole.len() {
        for padding in [&[][..], &[0; 5000]] {
            let (_, report) = imported(&[("log.1", &[&whole[..end], padding].concat())]).unwrap();
            assert_eq!(report.last_zxid, 1);
            assert_eq!(report.notes.is_empty(), whole[kept..end].iter().all(|byte| *byte == 0));
        }
    }
}

#[test]
fn gaps_are_refused() {
    let mut state = sample();
    let with_log = |state: &State, zxids: &[i64]| {
        imported(&[("snapshot.2", &state.snapshot()), ("log.3", &creates(zxids))])
    };
    assert!(matches!(with_log(&state, &[4]), Err(Gap { after: 2, found: 4, offset: 16, .. })));
    assert!(matches!(with_log(&state, &[3, 5]), Err(Gap { after: 3, found: 5, .. })));
    assert!(matches!(with_log(&state, &[3, 0x1_0000_0002]), Err(Gap { after: 3, .. })));
    state.znodes[1].stat.mzxid = 4;
    for zxids in [&[3][..], &[3, 0x1_0000_0001]] {
        assert!(matches!(with_log(&state, zxids), Err(Gap { after: 3, found: 4, .. })));
    }
    assert!(matches!(imported(&[("log.3", &creates(&[3]))]), Err(NoSnapshot { .. })));
}

#[test]
fn an_older_snapshot_serves_only_if_the_logs_reach_the_damaged_one() {
    let good = sample().snapshot();
    let with = |name, zxids: &[i64]| {
        imported(&[("snapshot.1", &good), (name, &good[..90]), ("log.2", &creates(zxids))])
    };
    let (state, report) = with("snapshot.3", &[2, 3, 4]).unwrap();
    assert!(state.find("/n2").is_some() && report.notes[0].contains("snapshot.3"));
    for name in ["snapshot.3", "snapshot.100000000"] {
        assert!(matches!(with(name, &[2]), Err(Damaged { file, .. }) if file.ends_with(name)));
    }
}

#[test]
fn a_wrong_digest_is_refused_unless_ignored() {
    let log = log(&[record(SESSION, 1, op::ERROR, Vec::new().int(-101).int(2).long(77))]);
    let mut data = DataDir::with(&[("log.1", &log)]);
    assert!(matches!(data.import(), Err(Digest { offset: 16, .. })));
    data.options.ignores_digest = true;
    assert!(data.import().unwrap().1.notes[0].contains("differs"));
}

#[test]
fn a_ttl_out_of_range_is_not_taken_for_a_session() {
    let mut body = Vec::new();
    body.text("/a").text("").acl(Acl::OPEN).int(1).long(1 << 40);
    let log = log(&[record(SESSION, 1, op::CREATE_TTL, &body)]);
    assert!(matches!(imported(&[("log.1", &log)]), Err(Damaged { offset: 16, .. })));
}

#[test]
fn impossible_znodes_are_refused_by_name() {
    for bad in ["/missing/parent", "/e/child", "/..", "relative"] {
        let refused = imported(&[("snapshot.0", &State::with(&[("/e", 5), (bad, 0)]).snapshot())]);
        assert!(matches!(refused, Err(Znode { path, .. }) if path == bad));
    }
    let mut znodes = sample().znodes;
    znodes[1].acl = Acl::READ_ONLY.to_vec();
    let refused = imported(&[("snapshot.0", &sample().fuzzy_snapshot(&znodes))]);
    assert!(matches!(refused, Err(Znode { path, .. }) if path == "/a"));
}

#[test]
fn compressed_files_cannot_claim_or_fill_the_memory() {
    let claim = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0\0\x05\xff\xff\xff\xff\x0f";
    let refused = imported(&[("snapshot.0.snappy", claim)]);
    assert!(matches!(refused, Err(Damaged { reason, .. }) if reason.contains("claims")));
    let mut state = sample();
    state.znodes[1].data = Some(vec![0; 100_000]);
    let mut data = DataDir::with(&[("snapshot.0.gz", &packings(&state.snapshot())[1].1)]);
    data.options.memory_bytes = 70_000;
    assert!(matches!(data.import(), Err(TooLarge { .. })));
}

/// Places, and numbers to write there. Many of the numbers are extreme lengths.
fn blows() -> impl Strategy<Value = Vec<(Index, i32)>> {
    let numbers =
        prop_oneof![any::<i32>(), -2..24, Just(i32::MAX), Just(i32::MIN), Just(256 << 20)];
    vec((any::<Index>(), numbers), 1..3)
}

fn strike(bytes: &mut Vec<u8>, blows: &[(Index, i32)]) {
    for (place, number) in blows {
        let at = place.index(bytes.len() - 3);
        bytes.patch(at, &number.to_be_bytes());
    }
}

proptest! {
    #[test]
    fn a_damaged_snapshot_gives_no_other_tree(
        packing in 0..3_usize, blows in blows(), cut in any::<Option<Index>>(),
    ) {
        let plain = sample().snapshot();
        let mut bytes = packings(&plain)[packing].1.clone();
        strike(&mut bytes, &blows);
        bytes.truncate(cut.map_or(usize::MAX, |cut| cut.index(bytes.len())));
        match imported(&[("snapshot.0", &bytes)]) {
            Ok(read) => prop_assert_eq!(read, imported(&[("snapshot.0", &plain)]).unwrap()),
            Err(error) => prop_assert!(matches!(error, Damaged { .. }), "{error}"),
        }
    }

    /// `imported` also checks the invariants of each tree that is accepted.
    #[test]
    fn nonsense_with_right_checksums_gives_a_sound_tree_or_a_refusal(
        blows in blows(), kind in -11..23, is_in_log: bool,
    ) {
        let (mut snapshot, mut body) = (sample().snapshot(), Vec::new());
        snapshot.truncate(snapshot.len() - 13);
        body.text("/a").text("data").acl(Acl::OPEN).int(3).long(9);
        strike(if is_in_log { &mut body } else { &mut snapshot }, &blows);
        seal(&mut snapshot);
        let log = log(&[record(5, 1, if is_in_log { kind } else { op::ERROR }, &body)]);
        if let Err(error) = imported(&[("snapshot.0", &snapshot), ("log.1", &log)]) {
            prop_assert!(error.to_string().starts_with("nothing was"), "{error}");
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_flipped_bit_of_a_log_passes_for_a_torn_end() {
        let (second, whole) = (creates(&[1]).len(), creates(&[1, 2]));
        for bit in 16 * 8..whole.len() * 8 {
            let mut bytes = [&whole[..], &[0; 1000]].concat();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let result = imported(&[("log.1", &bytes)]);
            let Err(Damaged { file, offset, .. }) = result else { panic!("bit {bit}: {result:?}") };
            assert!(file.ends_with("log.1"));
            assert_eq!(offset as usize, if bit / 8 < second { 16 } else { second });
        }
        let mut hole = whole;
        hole[16..second].fill(0);
        assert!(matches!(imported(&[("log.1", &hole)]), Err(Damaged { offset: 16, .. })));
    }
}
