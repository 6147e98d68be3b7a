//! Each request of an owner and its worker for memory is refused in turn. That holds for the whole
//! process, so this test has a program of its own.
#![cfg(all(target_os = "linux", feature = "planted-bugs", not(any(miri, loom))))]
#![allow(clippy::unwrap_used)]

use std::io;
use std::sync::Arc;

use quorate_store::{HeldSnapshot, Mirror, Region, Version, Writer, refuse_memory};

const RECORD_BYTES: usize = 400 << 10;

/// Ends the shortage if the step fails, and then expects it to work.
fn at_last<T>(mut step: impl FnMut() -> io::Result<T>) -> T {
    step().unwrap_or_else(|error| {
        assert_eq!(error.kind(), io::ErrorKind::OutOfMemory, "{error}");
        refuse_memory(0..0);
        step().unwrap()
    })
}

fn expect(has_worked: bool) -> io::Result<()> {
    if has_worked { Ok(()) } else { Err(io::ErrorKind::OutOfMemory.into()) }
}

/// Version `n` has `n` records, and has rewritten the first.
fn verify(version: &Version<u64>) {
    assert_eq!(version.reader(0).records(0), version.meta);
    for id in 1..=version.meta {
        let byte = if id == 1 { version.meta } else { id } as u8;
        assert!(version.reader(0).record(0, id).unwrap().image == vec![byte; RECORD_BYTES]);
    }
}

/// An owner whose data and roots outgrow their mappings, and that leaves its memory once.
fn own(mirror: &Arc<Mirror<u64>>, versions: u64, held: &mut Vec<HeldSnapshot<u64>>) {
    let region = || at_last(|| Region::shared(&[vec![]], 64 << 20, 7));
    let mut writer = Writer::new([region(), region()], 0);
    at_last(|| writer.share(|number| [*number; 6], &[0], 7));
    at_last(|| mirror.follow(writer.admit(1, mirror.files()?)?.0));
    for number in 1..=versions {
        let region = writer.region_mut(0);
        for id in [1, number] {
            at_last(|| expect(region.ensure(&[(0, 1)], RECORD_BYTES as u64)));
            region.begin();
            region.put_record(0, id, 1, &vec![number as u8; RECORD_BYTES]);
            region.commit();
        }
        writer.set_note(|| vec![number as u8; if number == 2 { 1 << 20 } else { 1 }]);
        writer.publish(number);
        let version = at_last(|| {
            writer.workers();
            let version = mirror.session().hold();
            assert_eq!(version.is_ended(), version.unmapped().is_some());
            expect(version.unmapped().is_none()).map(|()| version)
        });
        assert_eq!(version.meta, number);
        held.push(version);
        if number == 3 {
            writer.shake_off_workers(0, || u64::MAX);
        }
        mirror.tidy();
        verify(&writer.versions().session().pin());
    }
}

fn follow_two_owners() {
    let decode = |words: &[u64; 6], note: &[u8]| {
        assert_eq!(note.last(), Some(&(words[0] as u8)));
        words[0]
    };
    let (mirror, mut held) = (Arc::new(at_last(|| Mirror::new(decode))), Vec::new());
    own(&mirror, 4, &mut held);
    own(&mirror, 1, &mut held);
    held.iter().for_each(|version| verify(version));
}

#[test]
fn no_refusal_ends_a_process_or_changes_data() {
    follow_two_owners();
    let requests = refuse_memory(0..0);
    assert!(requests > 100, "{requests} requests");
    for first in 0..requests {
        // Many a single refusal is made up for by a smaller request.
        for end in [first + 1, u64::MAX] {
            refuse_memory(first..end);
            follow_two_owners();
        }
    }
}
