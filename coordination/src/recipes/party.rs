//! Parties: the set of the sessions that have joined a path.

use super::claim::{Claim, Name};
use super::guard::Guard;
use super::lock::describe;
use super::place::Place;
use crate::{Error, Session};

const MEMBER: &str = "__party__";

/// A group whose members each store an identifier in an ephemeral znode.
///
/// # When the session expires
///
/// The member leaves the party, and its guard is lost. Join again on a new session.
#[derive(Clone, Debug)]
pub struct Party {
    place: Place,
}

/// A [`Party`] with the identifiers in the znodes' names, so that one read lists all members.
///
/// # When the session expires
///
/// The member leaves the party, and its guard is lost. Join again on a new session.
#[derive(Clone, Debug)]
pub struct ShallowParty {
    place: Place,
}

settings!(Party: identifier, acl);
settings!(ShallowParty: identifier, acl);

impl Party {
    /// The party at `path`. The first member creates the path.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::new(session, path) }
    }

    /// Adds a member, which leaves when the guard is dropped.
    pub fn join(&self) -> Result<Guard, Error> {
        join(&self.place, MEMBER)
    }

    /// The identifiers of the members, sorted.
    pub fn members(&self) -> Result<Vec<String>, Error> {
        let members = describe(&self.place, &self.names()?)?;
        Ok(sorted(members.into_iter().map(|member| member.identifier)))
    }

    /// The number of members.
    pub fn len(&self) -> Result<usize, Error> {
        Ok(self.names()?.len())
    }

    /// Whether the party has no member.
    pub fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len()? == 0)
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        Ok(names(&self.place)?.into_iter().filter(|name| name.contains(MEMBER)).collect())
    }
}

impl ShallowParty {
    /// The party at `path`. The first member creates the path.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::new(session, path) }
    }

    /// Adds a member, which leaves when the guard is dropped. Its identifier must be valid in the
    /// name of a znode.
    pub fn join(&self) -> Result<Guard, Error> {
        if self.place.identifier.contains('/') {
            return Err(self.place.unusable("an identifier with a slash needs a Party"));
        }
        join(&self.place, &format!("-{}", self.place.identifier))
    }

    /// The identifiers of the members, sorted.
    pub fn members(&self) -> Result<Vec<String>, Error> {
        let identifier = |name: &String| name.split_once('-').map_or(&**name, |it| it.1).to_owned();
        Ok(sorted(names(&self.place)?.iter().map(identifier)))
    }

    /// The number of members.
    pub fn len(&self) -> Result<usize, Error> {
        Ok(names(&self.place)?.len())
    }

    /// Whether the party has no member.
    pub fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.len()? == 0)
    }
}

fn join(place: &Place, end: &str) -> Result<Guard, Error> {
    let deadline = place.soon();
    Guard::new(Claim::create(place, Name::Unique(end), deadline)?, place, deadline)
}

fn names(place: &Place) -> Result<Vec<String>, Error> {
    let deadline = place.soon();
    place.sync(deadline)?;
    place.children(deadline)
}

fn sorted(identifiers: impl Iterator<Item = String>) -> Vec<String> {
    let mut identifiers: Vec<_> = identifiers.collect();
    identifiers.sort();
    identifiers
}
