//! An encrypted backup shows nothing without its key, and no change to it goes unnoticed.

use crc32c::{crc32c, crc32c_append};
use quorate_durable::BackupInfo;
use quorate_log::Key;

use super::*;

const START: usize = 28;

fn key() -> Key {
    Key::from_bytes([7; 32])
}

fn sealed(db: &Database) -> Vec<u8> {
    let mut bytes = Vec::new();
    BackupInfo::sealing(&mut bytes, Some(&key()), |to| backup(db, None, to)).unwrap();
    bytes
}

fn open(bytes: &[u8]) -> Result<Database, RestoreError> {
    load(Backup::read_with_key(bytes, &key())?)
}

fn frames(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut rest = &bytes[START..];
    let next = || {
        let length = u32::from_le_bytes(rest.get(4..8)?.try_into().unwrap());
        Some(rest.split_off(..16 + length as usize)?.to_vec())
    };
    std::iter::from_fn(next).collect()
}

/// The backup with changed frames, and checksums that fit them.
fn changed(bytes: &[u8], change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Vec<u8> {
    let (mut frames, mut chain) = (frames(bytes), crc32c(&bytes[..START]));
    change(&mut frames);
    for frame in &mut frames {
        let of_body = crc32c(&frame[16..]);
        frame[8..12].copy_from_slice(&of_body.to_le_bytes());
        chain = crc32c_append(chain, &frame[..12]);
        frame[12..16].copy_from_slice(&chain.to_le_bytes());
    }
    [&bytes[..START], &frames.concat()].concat()
}

#[test]
fn changed_frames_are_refused_despite_good_checksums() {
    let db = in_memory();
    (0..20).for_each(|number| insert_sized(&db, number, 10_000).unwrap());
    let (bytes, foreign) = (sealed(&db), frames(&sealed(&db)));
    assert!(foreign.len() > 3);
    assert_eq!(open(&changed(&bytes, |_| ())).unwrap().state_hash(), db.state_hash());
    for at in 1..foreign.len() {
        for bad in [
            changed(&bytes, |all| all[at][40] ^= 1),
            changed(&bytes, |all| all[at][0] = 4),
            changed(&bytes, |all| all.swap(at, if at == 1 { 2 } else { 1 })),
            changed(&bytes, |all| all.insert(at, all[at - 1].clone())),
            changed(&bytes, |all| all[at].clone_from(&foreign[at])),
        ] {
            let error = open(&bad).unwrap_err();
            assert!(
                matches!(error, RestoreError::Damaged { why, .. } if why.contains("encrypted"))
            );
        }
        let cut = changed(&bytes, |all| all.truncate(at));
        assert!(
            matches!(open(&cut), Err(RestoreError::Cut { offset }) if offset == cut.len() as u64)
        );
    }
}

#[test]
fn a_wrong_key_is_told_from_a_missing_one_and_from_damage() {
    let mut bytes = sealed(&in_memory());
    assert!(!bytes.windows(7).any(|it| it == b"declare"));
    assert!(matches!(Backup::read(&bytes[..]), Err(RestoreError::KeyNeeded)));
    let other = Key::from_bytes([8; 32]);
    assert!(matches!(Backup::read_with_key(&bytes[..], &other), Err(RestoreError::WrongKey)));
    bytes[START + 20] ^= 1;
    assert!(matches!(open(&bytes), Err(RestoreError::Damaged { .. })));
}

#[test]
fn the_stored_backup_is_read() {
    assert_eq!(numbers(&open(include_bytes!("sealed.backup")).unwrap()), [0, 1, 2]);
}
