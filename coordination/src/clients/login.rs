//! The identities that one connection has proved.

use std::net::IpAddr;

use super::sasl;
use crate::acl::Id;
use crate::error::ErrorCode;
use crate::options::ServerOptions;

/// The identities of a connection travel to the leader with its writes, so they are limited.
const IDS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 4096;

pub(super) struct Login {
    pub(super) ids: Vec<Id>,
    nonce: u128,
    sasl: Sasl,
}

enum Sasl {
    NotBegun,
    Challenged,
    /// A nonce is good for one response.
    Over,
}

impl Login {
    pub(super) fn new(address: IpAddr, nonce: u128, options: &ServerOptions) -> Self {
        let mut ids = vec![Id::new("ip", &address.to_canonical().to_string())];
        ids.extend(options.skips_acl.then_some(Id::SUPER));
        Self { ids, nonce, sasl: Sasl::NotBegun }
    }

    /// Whether the client has proved as much as the server demands.
    pub(super) fn is_sufficient(&self, options: &ServerOptions) -> bool {
        let required = &options.required_schemes;
        required.is_empty() || required.iter().any(|scheme| self.has(scheme))
    }

    fn has(&self, scheme: &str) -> bool {
        self.ids.iter().any(|id| id.scheme == scheme)
    }

    pub(super) fn add(&mut self, id: Id, options: &ServerOptions) -> Result<(), ErrorCode> {
        if self.ids.contains(&id) {
            return Ok(());
        }
        if self.ids.len() >= IDS_MAX || id.name.len() > NAME_BYTES_MAX {
            return Err(ErrorCode::AuthFailed);
        }
        if options.super_users.contains(&id) && !self.has("super") {
            self.ids.push(Id::SUPER);
        }
        self.ids.push(id);
        Ok(())
    }

    /// Any digest credentials are accepted: a wrong password proves an identity that no ACL names.
    pub(super) fn authenticate(
        &mut self,
        scheme: &str,
        credentials: &[u8],
        options: &ServerOptions,
    ) -> Result<(), ErrorCode> {
        match scheme {
            "digest" => self.add(Id::digest(credentials), options),
            // These come from the connection itself, never from the client's words.
            "ip" | "x509" if self.has(scheme) => Ok(()),
            _ => Err(ErrorCode::AuthFailed),
        }
    }

    /// The server's next token.
    pub(super) fn sasl(
        &mut self,
        token: &[u8],
        options: &ServerOptions,
    ) -> Result<String, ErrorCode> {
        let is_required = options.required_schemes.iter().any(|scheme| scheme == "sasl");
        let failed = match (is_required, options.allows_failed_sasl) {
            (true, _) => Err(ErrorCode::AuthRequired),
            (false, false) => Err(ErrorCode::AuthFailed),
            (false, true) => Ok(String::new()),
        };
        match std::mem::replace(&mut self.sasl, Sasl::Over) {
            Sasl::NotBegun => {
                self.sasl = Sasl::Challenged;
                Ok(sasl::challenge(self.nonce))
            }
            Sasl::Challenged => {
                let nonce = format!("{:032x}", self.nonce);
                let Some((user, proof)) = sasl::verify(token, &nonce, &options.sasl_users) else {
                    return failed;
                };
                self.add(Id::new("sasl", &user), options).map(|()| proof)
            }
            Sasl::Over => failed,
        }
    }
}
