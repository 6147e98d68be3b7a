//! Real threads: many readers pin the newest version again and again and look at all of it, while
//! one writer changes, publishes and frees. Each version knows the sum of its records.
//!
//! It is short here; `cargo xtask store stress` lets it run longer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_store::{IndexShape, Mirror, Reader, Reading, Region, Version, Writer};

const RECORDS: u64 = 300;

/// A version's place in the order, and the sum of its records.
#[derive(Clone, Copy, Default)]
struct Meta {
    number: u64,
    sum: u64,
}

type Sessions<'s> = dyn Fn() -> Reading<Meta> + Sync + 's;

fn mix(number: u64) -> u64 {
    let mixed = (number ^ number >> 31).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ mixed >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9)
}

/// Gives short keys and long ones.
fn key_of(id: u64, creation: u64) -> Vec<u8> {
    let mut key = mix(creation ^ id << 40).to_be_bytes().to_vec();
    if creation.is_multiple_of(7) {
        key.resize(200, id as u8);
    }
    key
}

fn image_of(id: u64, creation: u64) -> Vec<u8> {
    vec![mix(id ^ creation) as u8; (mix(creation) % 300) as usize]
}

fn term(id: u64, creation: u64) -> u64 {
    mix(mix(id) ^ creation)
}

/// Reads everything, and compares each record with the image that follows from its creation.
fn verify(reader: Reader<'_>, meta: Meta) {
    let (mut sum, mut records, mut from) = (0u64, 0, 0);
    while let Some((id, stored)) = reader.record_from(0, from) {
        assert!(stored.image == image_of(id, stored.creation), "record {id} of {}", meta.number);
        sum = sum.wrapping_add(term(id, stored.creation));
        let key = key_of(id, stored.creation);
        for position in 0..2 {
            assert!(reader.ids(0, position, &key).any(|found| found == id), "index {position}");
        }
        (records, from) = (records + 1, id + 1);
    }
    assert_eq!((sum, records), (meta.sum, reader.records(0)), "version {}", meta.number);
    let mut entries = reader.entries_of(0, 0);
    let (mut before, mut count) = (Vec::new(), 0);
    let mut is_there = entries.first();
    while is_there {
        assert!(before.as_slice() < entries.key(), "keys ascend");
        before = entries.key().to_vec();
        count += 1;
        is_there = entries.next();
    }
    assert_eq!(count, records);
}

/// Puts a new record in the place of another, or takes that away.
fn change(region: &mut Region, meta: &mut Meta, random: u64) {
    let (id, creation) = (1 + random % RECORDS, meta.number);
    assert!(region.ensure(&[(0, 1)], 2000), "memory for one change");
    region.begin();
    if let Some(old) = region.reader().record(0, id).map(|stored| stored.creation) {
        meta.sum = meta.sum.wrapping_sub(term(id, old));
        let key = key_of(id, old);
        assert!((0..2).all(|position| region.remove_entry(0, position, &key, id)));
    }
    if random >> 32 & 3 == 0 {
        region.remove_record(0, id);
    } else {
        region.put_record(0, id, creation, &image_of(id, creation));
        let key = key_of(id, creation);
        (0..2).for_each(|position| region.add_entry(0, position, &key, id));
        meta.sum = meta.sum.wrapping_add(term(id, creation));
    }
    region.commit();
}

fn read(new: &Sessions<'_>, is_over: &AtomicBool, looks: &AtomicU64, reader: u64) {
    let (mut session, mut newest) = (new(), 0);
    let mut see = |version: &Version<Meta>| {
        assert!(version.meta.number >= newest, "versions go back");
        newest = version.meta.number;
        verify(version.reader(0), version.meta);
        looks.fetch_add(1, Ordering::Relaxed);
    };
    while !is_over.load(Ordering::Relaxed) {
        see(&session.pin());
        // Some hold a version beside the newer ones, and give it to another thread.
        if reader.is_multiple_of(3) {
            let held = new().hold();
            see(&session.pin());
            std::thread::scope(|scope| {
                scope.spawn(move || verify(held.reader(0), held.meta));
            });
        }
    }
}

fn region(is_shared: bool) -> Region {
    let shapes = [true, false].map(|is_ordered| IndexShape { is_ordered, is_single: true });
    let new = if is_shared { Region::shared } else { Region::new };
    let mut region = new(&[shapes.to_vec()], 16 << 20, 3).unwrap();
    region.limit_entries(4);
    region
}

#[test]
fn readers_see_whole_versions() {
    let writer = Writer::new([region(false), region(false)], Meta::default());
    let versions = Arc::clone(writer.versions());
    race(writer, &|| versions.session(), |_, _| ());
}

/// A shared writer, and a worker that has mapped its memory at other addresses.
#[cfg(not(miri))]
fn owner_and_worker() -> (Writer<Meta>, Arc<Mirror<Meta>>) {
    let mut writer = Writer::new([region(true), region(true)], Meta::default());
    writer.share(|meta| [meta.number, meta.sum, 0, 0, 0, 0], &[0], u32::MAX - 3).unwrap();
    let mirror = Mirror::new(|words, note| {
        assert_eq!(note.last(), Some(&((words[0] / 10) as u8)), "the note of version {}", words[0]);
        Meta { number: words[0], sum: words[1] }
    });
    let mirror = Arc::new(mirror.unwrap());
    mirror.follow(writer.admit(1, mirror.files().unwrap()).unwrap().0).unwrap();
    (writer, mirror)
}

#[test]
#[cfg(not(miri))]
fn workers_see_whole_versions_while_the_owner_replaces_and_leaves_its_memory() {
    let (writer, mirror) = owner_and_worker();
    race(writer, &|| mirror.session(), |writer, meta| {
        if meta.number.is_multiple_of(10) {
            writer.set_note(|| vec![(meta.number / 10) as u8]);
        }
        match mix(meta.number) % 100 {
            0 => (_, meta.sum) = (writer.replace(0, region(true)), 0),
            1 => writer.shake_off_workers(0, || u64::MAX),
            _ => mirror.tidy(),
        }
    });
}

/// Makes the region move to more addresses now and then, and then begins anew.
#[cfg(not(miri))]
fn outgrow(writer: &mut Writer<Meta>, meta: &mut Meta, is_shared: bool) {
    match meta.number % 40 {
        0 => (_, meta.sum) = (writer.replace(0, region(is_shared)), 0),
        step @ (10 | 20 | 30) => {
            let region = writer.region_mut(0);
            region.raise_limit(1 << 30);
            assert!(region.ensure(&[], (512 << 10) << (step / 10)));
        }
        _ => {}
    }
}

#[test]
#[cfg(not(miri))]
fn readers_see_whole_versions_while_their_region_moves() {
    let writer = Writer::new([region(false), region(false)], Meta::default());
    let versions = Arc::clone(writer.versions());
    race(writer, &|| versions.session(), |writer, meta| outgrow(writer, meta, false));
}

#[test]
#[cfg(not(miri))]
fn workers_see_whole_versions_while_regions_move_and_roots_grow() {
    let (writer, mirror) = owner_and_worker();
    race(writer, &|| mirror.session(), |writer, meta| {
        if meta.number.is_multiple_of(10) {
            let is_long = meta.number.is_multiple_of(100) && meta.number <= 400;
            let bytes = if is_long { (512 << 10) << (meta.number / 100) } else { 1 };
            writer.set_note(|| vec![(meta.number / 10) as u8; bytes]);
        }
        outgrow(writer, meta, true);
        if mix(meta.number).is_multiple_of(50) {
            writer.shake_off_workers(0, || u64::MAX);
        }
        mirror.tidy();
    });
}

#[test]
#[cfg(not(miri))]
fn a_workers_old_versions_cost_the_owner_nothing_once_it_has_shaken_them_off() {
    let ((mut writer, mirror), mut meta) = (owner_and_worker(), Meta::default());
    let mut rewrite = |writer: &mut Writer<Meta>| {
        meta.number += 1;
        (0..RECORDS).for_each(|id| change(writer.region_mut(0), &mut meta, (3 << 32) + id));
        writer.publish(meta);
    };
    rewrite(&mut writer);
    let (mut idle, frozen) = (mirror.session(), mirror.session().hold());
    let paused = idle.pin().pause();
    rewrite(&mut writer);
    writer.shake_off_workers(0, || 0); // no room for a copy
    assert!(writer.old_bytes() > 0 && paused.resume().is_none());
    assert_eq!(writer.workers()[0].oldest.unwrap().number, 1);
    writer.shake_off_workers(0, || u64::MAX);
    assert_eq!(writer.old_bytes(), 0);
    (0..3).for_each(|_| rewrite(&mut writer));
    mirror.tidy();
    verify(frozen.reader(0), frozen.meta);
    assert_eq!((frozen.meta.number, idle.pin().meta.number), (1, 5));
    drop((idle, mirror));
    assert_eq!(writer.workers().len(), 1, "it counts while it can read");
    drop(frozen);
    assert!(writer.workers().is_empty());
}

/// `stir` comes before the changes of each version.
fn race(mut writer: Writer<Meta>, new: &Sessions<'_>, stir: impl Fn(&mut Writer<Meta>, &mut Meta)) {
    let size = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let (seconds, reader_count) = (size("STRESS_SECONDS", 1), size("STRESS_READERS", 6));
    let (is_over, looks) = (AtomicBool::new(false), AtomicU64::new(0));
    let mut meta = Meta::default();
    std::thread::scope(|scope| {
        let spawn = |reader| {
            let (is_over, looks) = (&is_over, &looks);
            scope.spawn(move || read(new, is_over, looks, reader))
        };
        let readers: Vec<_> = (0..reader_count).map(spawn).collect();
        let end = Instant::now() + Duration::from_secs(seconds);
        // On a busy machine the time may pass before the readers have had a turn.
        let have_read = || looks.load(Ordering::Relaxed) >= 10 * reader_count;
        let is_due = |meta: &Meta| Instant::now() > end && meta.number > 500 && have_read();
        while !is_due(&meta) && !readers.iter().any(|reader| reader.is_finished()) {
            meta.number += 1;
            stir(&mut writer, &mut meta);
            let changes = 1 + mix(meta.number) % 8;
            (0..changes).for_each(|at| {
                let random = mix(meta.number << 8 | at);
                change(writer.region_mut(0), &mut meta, random);
            });
            writer.publish(meta);
            writer.reclaim();
        }
        is_over.store(true, Ordering::Relaxed);
    });
    verify(writer.region(0).reader(), meta);
    writer.reclaim();
    assert_eq!(writer.memory().retired_bytes, 0, "nobody reads any more");
}
