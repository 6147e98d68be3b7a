//! The stand-in for MPI in a build without it. Its types have no values, so none of this code ends
//! up in the program.

#[cfg(test)]
mod packet; // its tests need no MPI

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use mio::Token;

use super::Ready;
use super::waker::Waker;
use crate::error::MpiError;

pub(crate) fn job() -> Result<(u32, u32), MpiError> {
    Err(MpiError::NotBuilt)
}

#[derive(Debug)]
pub(super) struct Listener(Infallible);

#[derive(Debug)]
pub(super) struct Stream(Infallible);

#[derive(Debug)]
pub(super) struct Poller(Infallible);

impl Listener {
    pub(super) fn bind(_rank: u32, _port: u16) -> io::Result<Self> {
        Err(MpiError::NotBuilt.into())
    }

    pub(super) fn dial(&self, _to: (u32, u16), _tag: i32) -> io::Result<Stream> {
        match self.0 {}
    }

    pub(super) fn accept(&self) -> io::Result<Stream> {
        match self.0 {}
    }

    pub(super) fn register(&self, _token: Token) -> io::Result<()> {
        match self.0 {}
    }

    pub(super) fn poller(&self, _waker: &Arc<Waker>) -> io::Result<Poller> {
        match self.0 {}
    }
}

impl Stream {
    pub(super) fn connected(&self) -> io::Result<bool> {
        match self.0 {}
    }

    pub(super) fn read(&self, _bytes: &mut [u8]) -> io::Result<usize> {
        match self.0 {}
    }

    pub(super) fn write(&self, _slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0 {}
    }

    pub(super) fn finish(&self) -> io::Result<()> {
        match self.0 {}
    }

    pub(super) fn register(&self, _token: Token) -> io::Result<()> {
        match self.0 {}
    }

    pub(super) fn deregister(&self) -> io::Result<()> {
        match self.0 {}
    }
}

impl Poller {
    pub(super) fn wait(
        &self,
        _timeout: Option<Duration>,
        _poll: impl FnMut(Duration) -> io::Result<bool>,
    ) -> io::Result<()> {
        match self.0 {}
    }

    pub(super) fn take_ready(&mut self) -> Vec<Ready> {
        match self.0 {}
    }
}
