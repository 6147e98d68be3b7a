//! Requests in, bodies of replies out: the tree's operations in the terms of the protocol.

use super::read::Tree;
use super::writer::TreeWriter;
use crate::acl::Acl;
use crate::error::{Error, ErrorCode};
use crate::wire::jute::Writer;
use crate::wire::request::Request;
use crate::wire::{op, reply};

/// The largest reply to a request that reads many znodes. A small `multiRead` could otherwise ask
/// for the same megabyte 50 000 times.
pub(crate) const REPLY_BYTES_MAX: usize = 64 << 20;

/// A multi cannot be spread over several calls, and all other writes wait for it.
const MULTI_EFFORT_MAX: usize = 8 << 20;

impl Tree<'_> {
    /// Appends the body of the reply to a read. Sets no watch.
    pub(crate) fn answer_read(
        &self,
        request: &Request<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let start = out.len();
        let expect_room = |out: &Vec<u8>| match out.len() - start > REPLY_BYTES_MAX {
            true => Err(ErrorCode::Marshalling.at("")),
            false => Ok(()),
        };
        match *request {
            Request::Exists { path, .. } if path.contains('\0') => {
                return Err(ErrorCode::BadArguments.at(path));
            }
            Request::Exists { path, .. } => _ = out.stat(&self.stat(&self.open(path, Acl::READ)?)?),
            Request::GetData { path, .. } => {
                let node = self.open(path, Acl::READ)?;
                out.buffer(node.data()).stat(&self.stat(&node)?);
            }
            Request::GetChildren { path, with_stat, .. } => {
                let node = self.open(path, Acl::READ)?;
                let stat = self.stat(&node)?;
                out.int(stat.num_children);
                self.each_child(&node, |name| _ = out.text(name))?;
                if with_stat {
                    out.stat(&stat);
                }
            }
            Request::GetAcl { path } => {
                let (acl, stat) = self.acl(path)?;
                out.acl(&acl).stat(&stat);
            }
            Request::GetEphemerals { prefix } => {
                let prefix = if matches!(prefix.trim(), "" | "/") { "" } else { prefix };
                let paths = self.ephemerals(self.caller.session, prefix)?;
                out.list(&paths, |out, path| out.text(path));
            }
            Request::CountDescendants { path } => _ = out.int(self.count_descendants(path)? as i32),
            Request::GetSubtree { path } => self.walk(path, |znode| {
                reply::znode(out, &znode);
                expect_room(out)
            })?,
            Request::MultiRead(ref parts) => {
                for part in parts {
                    let before = out.len();
                    if let Err(error) = self.answer_read(part, reply::part(out, part.op())) {
                        out.truncate(before);
                        reply::failed_part(out, error.into_code()?.number());
                    }
                    expect_room(out)?;
                }
                reply::end_of_parts(out);
            }
            Request::Sync { path } => _ = out.text(path),
            Request::Ping => {}
            _ => return Err(ErrorCode::Unimplemented.at("")),
        }
        Ok(())
    }
}

impl Request<'_> {
    /// Whether the request takes a zxid.
    pub(crate) fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Create(_)
                | Self::Delete { .. }
                | Self::SetData { .. }
                | Self::SetAcl { .. }
                | Self::Check { .. }
                | Self::Multi(_)
                | Self::Close
        )
    }
}

impl TreeWriter<'_> {
    /// Does a write or a read, and appends the body of its reply.
    pub(crate) fn answer(&mut self, request: &Request<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        if !matches!(request, Request::Create(_)) {
            self.end_run()?;
        }
        match *request {
            Request::Create(ref create) => {
                let mode = create.mode().ok_or_else(|| ErrorCode::BadArguments.at(create.path))?;
                let (path, stat) =
                    self.create_in_run(create.path, create.data, &create.acl, mode)?;
                out.text(&path);
                if create.op != op::CREATE {
                    out.stat(&stat);
                }
            }
            Request::Delete { path, version } => self.delete(path, version)?,
            Request::SetData { path, data, version } => {
                out.stat(&self.set(path, data, version)?);
            }
            Request::SetAcl { path, ref acl, version } => {
                out.stat(&self.set_acl(path, acl, version)?);
            }
            Request::Check { path, version } => self.check_version(path, version)?,
            Request::Multi(ref parts) => self.answer_multi(parts, out)?,
            _ => self.answer_read(request, out)?,
        }
        Ok(())
    }

    /// The reply to a failed multi has no error in its header: each part has a code.
    fn answer_multi(&mut self, parts: &[Request<'_>], out: &mut Vec<u8>) -> Result<(), Error> {
        let (start, effort_max) = (out.len(), self.effort + MULTI_EFFORT_MAX);
        let result = self.atomically(|writer| {
            parts.iter().enumerate().try_for_each(|(place, part)| {
                if writer.effort > effort_max {
                    return Err((place, ErrorCode::QuotaExceeded.at("")));
                }
                let op = match part.op() {
                    op::CREATE_CONTAINER | op::CREATE_TTL => op::CREATE2,
                    op => op,
                };
                writer.answer(part, reply::part(out, op)).map_err(|error| (place, error))
            })
        });
        if let Err((culprit, error)) = result {
            out.truncate(start);
            (0..culprit).for_each(|_| reply::failed_part(out, 0));
            reply::failed_part(out, error.into_code()?.number());
            for _ in culprit + 1..parts.len() {
                reply::failed_part(out, ErrorCode::RolledBack.number());
            }
        }
        reply::end_of_parts(out);
        Ok(())
    }
}
