//! Notices that an open file was emptied or overwritten in place, as `cp` of an older copy does.
//! Its name and inode stay the same then, so a few of the written bytes are read back.

use std::fs;
use std::os::unix::fs::FileExt as _;

const SAMPLE_BYTES: usize = 32;

#[derive(Clone, Copy, Debug)]
struct Sample {
    offset: u64,
    bytes: [u8; SAMPLE_BYTES],
}

#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The file's length at the last check. The log never shortens a file.
    length: u64,
    /// Of the last writes, the newest first.
    recent: [Option<Sample>; 8],
    /// The newest at the last check. A write after the damage must not hide it.
    checked: Option<Sample>,
}

impl Samples {
    pub(crate) fn of(file: &fs::File) -> Samples {
        Samples { length: file.metadata().map_or(0, |it| it.len()), ..Samples::default() }
    }

    pub(crate) fn note_write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        for sample in self.recent.iter_mut().chain([&mut self.checked]) {
            sample.take_if(|it| it.offset < end && offset < it.offset + SAMPLE_BYTES as u64);
        }
        if let Some(&bytes) = bytes.first_chunk() {
            self.recent.rotate_right(1);
            self.recent[0] = Some(Sample { offset, bytes });
        }
    }

    /// True if somebody else has changed the file. A failing disk proves nothing.
    pub(crate) fn show_change(&mut self, file: &fs::File) -> bool {
        let length = file.metadata().map_or(self.length, |it| it.len());
        let differs = |sample: &Sample| {
            let mut found = [0; SAMPLE_BYTES];
            sample.offset >= length
                || file.read_exact_at(&mut found, sample.offset).is_ok() && found != sample.bytes
        };
        let changed = self.recent.into_iter().chain([self.checked]).flatten().find(differs);
        self.checked = changed.or(self.recent[0]);
        self.length = self.length.max(length);
        changed.is_some() || length < self.length
    }
}
