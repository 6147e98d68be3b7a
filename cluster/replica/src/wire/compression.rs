//! Compressed payloads: an LZ4 block, preceded by the uncompressed length.
//!
//! ```text
//! length of the plain payload u32 | LZ4 block
//! ```
//!
//! A payload that does not shrink is sent uncompressed. The receiver accepts the claimed length
//! only if it is within the payload limit and within the most that LZ4 can expand the block to.
//! Only then does it allocate, and the block must fill the buffer exactly. So a compressed frame
//! never costs the receiver more than a plain frame may, and the transport charges an iteration
//! with the uncompressed length.

use super::frame::FrameError;

/// The size of the length prefix, bytes.
const PREFIX_BYTES: usize = 4;

/// The most bytes that one byte of an LZ4 block can stand for.
const EXPANSION_MAX: usize = 255;

/// A compressed payload behind `head_bytes` zeros; `None` if it would not be shorter.
pub(super) fn compress(plain: &[u8], head_bytes: usize) -> Option<Vec<u8>> {
    let length = u32::try_from(plain.len()).ok()?;
    let start = head_bytes + PREFIX_BYTES;
    let mut bytes = vec![0; start + lz4_flex::block::get_maximum_output_size(plain.len())];
    bytes[head_bytes..start].copy_from_slice(&length.to_le_bytes());
    let block_bytes = lz4_flex::block::compress_into(plain, &mut bytes[start..]).ok()?;
    if PREFIX_BYTES + block_bytes >= plain.len() {
        return None;
    }
    bytes.truncate(start + block_bytes);
    bytes.shrink_to_fit(); // the frame may stay queued for a while
    Some(bytes)
}

/// The length that a compressed payload claims to expand to.
pub(super) fn claimed_bytes(payload: &[u8]) -> usize {
    payload.first_chunk().map_or(0, |prefix| u32::from_le_bytes(*prefix) as usize)
}

/// Puts the plain payload into `plain`.
pub(super) fn expand(payload: &[u8], limit: usize, plain: &mut Vec<u8>) -> Result<(), FrameError> {
    let (prefix, block) = payload.split_first_chunk().ok_or(FrameError::Compression)?;
    let length = u32::from_le_bytes(*prefix) as usize;
    if length > limit {
        return Err(FrameError::TooLong { length, limit });
    }
    if length <= payload.len() || length > EXPANSION_MAX * block.len() {
        return Err(FrameError::Compression);
    }
    plain.clear();
    plain.resize(length, 0);
    match lz4_flex::block::decompress_into(block, plain) {
        Ok(filled) if filled == length => Ok(()),
        _ => Err(FrameError::Compression),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    fn expanded(payload: &[u8]) -> (Result<(), FrameError>, usize) {
        let mut plain = Vec::new();
        let result = expand(payload, LIMIT, &mut plain);
        assert!(result.is_err() || plain.len() > payload.len());
        (result, plain.capacity())
    }

    #[test]
    fn a_length_is_accepted_only_if_the_block_can_expand_to_it() {
        let plain = vec![7; LIMIT];
        let good = compress(&plain, 0).unwrap();
        assert!(good.len() < LIMIT / 200 && expanded(&good).0.is_ok());
        let claims = |length: usize| {
            let mut bytes = good.clone();
            bytes[..PREFIX_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
            expanded(&bytes)
        };
        // Refused before any allocation.
        let (length, limit) = (LIMIT + 1, LIMIT);
        assert_eq!(claims(length), (Err(FrameError::TooLong { length, limit }), 0));
        for length in [0, 1, good.len()] {
            assert_eq!(claims(length), (Err(FrameError::Compression), 0));
        }
        let bomb = [&(LIMIT as u32).to_le_bytes()[..], &good[4..LIMIT / EXPANSION_MAX]].concat();
        assert_eq!(expanded(&bomb), (Err(FrameError::Compression), 0));
        // The block has to fill it exactly.
        for length in [LIMIT - 1, LIMIT / 2] {
            assert_eq!(claims(length).0, Err(FrameError::Compression));
        }
        let short = compress(&plain[1..], 0).unwrap();
        let longer = [&(LIMIT as u32).to_le_bytes()[..], &short[4..]].concat();
        assert_eq!(expanded(&longer).0, Err(FrameError::Compression));
        for cut in 0..good.len().min(100) {
            assert!(expanded(&good[..cut]).0.is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn a_payload_that_would_not_shrink_stays_uncompressed() {
        let mut random = quorate_kit::Random::congruential(1, 1);
        let noise: Vec<u8> = (0..10_000).map(|_| (random.bits() >> 23) as u8).collect();
        assert_eq!(compress(&noise, 0), None);
        assert_eq!(compress(&[], 0), None);
        assert_eq!(compress(b"short", 0), None);
    }
}
