//! An untyped view of DER, for picking a few fields out of key stores.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode, Encode, Length, Reader, SliceReader};

use super::Fault;

pub(super) const SEQUENCE: u8 = 0x30;

#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// The tag, the length and the content.
    pub(super) whole: &'a [u8],
}

impl<'a> Value<'a> {
    pub(super) fn parse(whole: &'a [u8]) -> Result<Self, Fault> {
        let content = AnyRef::from_der(whole)?.value();
        Ok(Self { tag: whole[0], content, whole })
    }

    /// The one value within an explicit tag or an octet string.
    pub(super) fn inner(self) -> Result<Self, Fault> {
        Self::parse(self.content)
    }

    /// The members of a sequence or a set.
    pub(super) fn parts(self) -> Result<Vec<Self>, Fault> {
        let (mut reader, mut parts) = (SliceReader::new(self.content)?, Vec::new());
        while !reader.is_finished() {
            parts.push(Self::parse(reader.tlv_bytes()?)?);
        }
        Ok(parts)
    }

    /// The first `N` members, and the optional ones after them.
    pub(super) fn split<const N: usize>(self) -> Result<([Self; N], Vec<Self>), Fault> {
        let mut parts = self.parts()?;
        Ok((*parts.first_chunk().ok_or(Fault::Damaged)?, parts.split_off(N)))
    }

    pub(super) fn first<const N: usize>(self) -> Result<[Self; N], Fault> {
        Ok(self.split()?.0)
    }

    /// An object identifier in its dotted form.
    pub(super) fn oid(self) -> Result<String, Fault> {
        Ok(<ObjectIdentifier>::from_der(self.whole)?.to_string())
    }

    pub(super) fn number(self) -> Result<u32, Fault> {
        Ok(u32::from_der(self.whole)?)
    }
}

pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Result<Vec<u8>, Fault> {
    let content = parts.concat();
    Ok([vec![tag], Length::try_from(content.len())?.to_der()?, content].concat())
}

impl From<der::Error> for Fault {
    fn from(_: der::Error) -> Self {
        Self::Damaged
    }
}
