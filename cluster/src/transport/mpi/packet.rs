//! The head of each MPI message, by which processes manage their streams.
//!
//! The bytes of frames follow the head, split anywhere, as on a socket.

use quorate_schema::bytes::{Malformed, Reader, Writer};

/// How long a head is, bytes.
pub(super) const HEAD_BYTES: usize = 17;

/// The type of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A request for a stream: `to` is a port, `value` the caller's stream.
    Call = 0,
    /// The call `to` was accepted; `value` is the stream at this end.
    Answer = 1,
    /// Bytes for the stream `to` follow.
    Data = 2,
    /// The other end has read `value` more bytes of the stream `to`.
    Read = 3,
    /// Nothing more will be sent to the stream `to`.
    Finished = 4,
    /// The other end of the stream `to` will neither send nor read any more.
    Closed = 5,
}

impl Kind {
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let all = [Self::Call, Self::Answer, Self::Data, Self::Read, Self::Finished, Self::Closed];
        let tag = reader.u8()?;
        let found = all.into_iter().find(|kind| *kind as u8 == tag);
        found.ok_or_else(|| reader.malformed("an unknown kind of message"))
    }
}

/// The head of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) kind: Kind,
    pub(super) to: u64,
    pub(super) value: u64,
}

impl Head {
    /// The head's bytes, with room for the payload.
    pub(super) fn encode(self, payload_bytes: usize) -> Vec<u8> {
        let mut writer = Writer::with_capacity(HEAD_BYTES + payload_bytes);
        writer.u8(self.kind as u8);
        writer.u64(self.to);
        writer.u64(self.value);
        writer.finish()
    }

    /// Whether these bytes end a stream.
    pub(super) fn is_end(bytes: &[u8]) -> bool {
        Self::decode(bytes).is_ok_and(|head| matches!(head.kind, Kind::Finished | Kind::Closed))
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        Ok(Self { kind: Kind::decode(&mut reader)?, to: reader.u64()?, value: reader.u64()? })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn heads_round_trip_and_other_bytes_are_refused() {
        for kind in [Kind::Call, Kind::Answer, Kind::Data, Kind::Read, Kind::Finished, Kind::Closed]
        {
            let head = Head { kind, to: 7, value: u64::MAX };
            let bytes = head.encode(0);
            assert_eq!(Head::is_end(&bytes), kind == Kind::Finished || kind == Kind::Closed);
            assert_eq!((bytes.len(), Head::decode(&bytes).unwrap()), (HEAD_BYTES, head));
            assert!(Head::decode(&bytes[1..]).is_err());
        }
        assert!(Head::decode(&[6; HEAD_BYTES]).is_err());
        assert!(Head::decode(&[]).is_err());
    }
}
