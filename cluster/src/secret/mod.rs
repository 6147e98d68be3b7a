//! The secret that the nodes and operators of a cluster share, and how each side of a connection
//! shows that it has it.
//!
//! ```text
//!   caller                                   called
//!   hello, random bits              ----->
//!                                   <-----   challenge: random bits
//!   proofs(hello, challenge)        ----->
//!                                   <-----   welcome or refusal, and seal(hello, challenge, it)
//! ```
//!
//! Proofs and seals are HMACs of all earlier messages, and differ for the two sides: the bytes of
//! one connection are useless on another, and the secret is never sent. A caller's hello is
//! evaluated only after its proof, and the caller believes an answer only with its seal. After the
//! handshake the connection is the same as without a secret.
//!
//! The exchange takes place if either side demands a secret. A program without a secret, or of a
//! release without secrets, is refused by a side that demands one, and accepted by a side that does
//! not. A node that was given no secret offers [its user's](user) where one is demanded.
//!
//! Each role may have secrets of its own. They count only in the hello of a user, and the answer is
//! sealed with the secret that the user proved. So the holder of a role's secret passes neither for
//! a node among nodes, nor for a node before a user of another role.
//!
//! Pure: bytes in, bytes out. The frames are defined in `wire`.

mod user;

use std::fmt;

use ring::hmac::{self, HMAC_SHA256, Key};

use crate::error::ParamsError;
use crate::rights::UserRole;
use crate::wire::{Offer, PROOFS_MAX, Proof};

pub use user::user_secret;

/// The shortest secret, bytes: an attacker can get a proof from either side, and guess a short
/// secret from it.
pub(crate) const BYTES_MIN: usize = 16;

/// The longest secret, bytes.
pub(crate) const BYTES_MAX: usize = 1_024;

/// The first bytes of a caller's proof, and of the seal on an answer: neither passes for the other.
const CALLS: &[u8] = b"quorate calls";
const ANSWERS: &[u8] = b"quorate answers";

/// What a secret signs to get its [`Proved::mark`].
const MARKS: &[u8] = b"quorate marks";

/// How many secrets a role may have: the present one, and the former while it is changed.
const OF_A_ROLE_MAX: usize = 2;

/// A secret as a program gave it. It is never shown.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(Vec<u8>);

impl Secret {
    /// Files and variables often end with a line break, so space around it does not count.
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(secret.trim_ascii().to_vec())
    }

    fn key(&self, field: &'static str) -> Result<Key, ParamsError> {
        let (bytes, min, max) = (self.0.len(), BYTES_MIN, BYTES_MAX);
        if !(min..=max).contains(&bytes) {
            return Err(ParamsError::Secret { field, bytes, min, max });
        }
        Ok(Key::new(HMAC_SHA256, &self.0))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(not shown)")
    }
}

/// Which secret the other side of a connection has proved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Proved {
    /// `None` for the cluster's own secret.
    pub(crate) role: Option<UserRole>,
    /// Tells the secret from all others.
    mark: Proof,
}

impl Proved {
    fn of(role: Option<UserRole>, key: &Key) -> Self {
        Self { role, mark: sign(key, &[MARKS]) }
    }
}

impl fmt::Debug for Proved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a secret of {:?}", self.role)
    }
}

/// The secrets that count for one node or user; one of them is enough.
#[derive(Clone)]
pub(crate) struct Secrets {
    keys: Vec<Key>,
    /// The secrets that a node accepts from users only.
    of_roles: Vec<(UserRole, Key)>,
    demands: bool,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} secrets, demanded: {}", self.keys.len(), self.demands)
    }
}

impl Secrets {
    /// The secrets that a program gave, or without any those of its user, which are not demanded.
    pub(crate) fn new(
        secret: Option<&Secret>,
        former: Option<&Secret>,
        is_optional: bool,
    ) -> Result<Self, ParamsError> {
        let given = [("secret", secret), ("former_secret", former)];
        let given = given.into_iter().filter_map(|(field, secret)| Some(secret?.key(field)));
        let keys = given.collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() {
            Ok(Self::of_user())
        } else {
            Ok(Self { keys, of_roles: Vec::new(), demands: !is_optional })
        }
    }

    /// Also accepts this secret from users, and gives them the role.
    pub(crate) fn add_role(&mut self, role: UserRole, secret: &Secret) -> Result<(), ParamsError> {
        let refused = |why: String| ParamsError::RoleSecret { role, why };
        let key = secret.key("").map_err(|_| {
            let (bytes, advice) = (secret.0.len(), "Generate one with `openssl rand -hex 32`");
            refused(format!(
                "has {bytes} bytes, but {BYTES_MIN} to {BYTES_MAX} are needed. {advice}"
            ))
        })?;
        let mark = Proved::of(None, &key).mark;
        let is_taken =
            |(of, key): &(_, &Key)| *of != Some(role) && Proved::of(*of, key).mark == mark;
        if let Some((other, _)) = self.all().find(is_taken) {
            let other = other.map_or("the cluster".to_owned(), |role| format!("the role {role}"));
            return Err(refused(format!(
                "is the same as that of {other}. Use a different secret for each"
            )));
        }
        if self.of_roles.iter().filter(|(of, _)| *of == role).count() >= OF_A_ROLE_MAX {
            return Err(refused(
                "is set three times. Set at most two: the current one and the previous one".into(),
            ));
        }
        self.of_roles.push((role, key));
        Ok(())
    }

    /// The role of each secret that is for users only.
    pub(crate) fn roles(&self) -> Vec<&'static str> {
        self.of_roles.iter().map(|(role, _)| role.name()).collect()
    }

    /// Whether a secret that was proved earlier still counts, and for the same role.
    pub(crate) fn accepts(&self, proved: Proved) -> bool {
        self.all().any(|(role, key)| Proved::of(role, key) == proved)
    }

    fn all(&self) -> impl Iterator<Item = (Option<UserRole>, &Key)> {
        let of_roles = self.of_roles.iter().map(|(role, key)| (Some(*role), key));
        self.keys.iter().map(|key| (None, key)).chain(of_roles)
    }

    /// The user's secrets, which the user's other programs may demand.
    pub(crate) fn of_user() -> Self {
        let key = |secret: String| Secret::new(secret.as_bytes()).key("").ok();
        let keys = user::known().into_iter().filter_map(key);
        Self { keys: keys.take(PROOFS_MAX).collect(), of_roles: Vec::new(), demands: false }
    }

    /// Whether peers must prove that they know one of the secrets.
    pub(crate) fn are_demanded(&self) -> bool {
        self.demands
    }

    /// The offer at the end of a caller's hello.
    pub(crate) fn offer(&self) -> Option<Offer> {
        let random = random().filter(|_| !self.keys.is_empty())?;
        Some(Offer { random, demands: self.demands })
    }

    /// Decides whether a node with this hello, and this offer in it, has to prove a secret.
    pub(crate) fn greet(&self, offer: Option<Offer>, hello: &[u8]) -> Greeting {
        Self { of_roles: Vec::new(), ..self.clone() }.greet_user(offer, hello)
    }

    /// The same for a user, which may prove the secret of a role.
    pub(crate) fn greet_user(&self, offer: Option<Offer>, hello: &[u8]) -> Greeting {
        if !self.demands && !offer.is_some_and(|offer| offer.demands) {
            return Greeting::Welcome;
        }
        match (offer, random()) {
            (Some(_), Some(random)) if !self.keys.is_empty() => {
                let called =
                    Called { secrets: self.clone(), said: said(hello, random), shared: None };
                Greeting::Challenge(random, Box::new(called))
            }
            _ => Greeting::Refuse,
        }
    }
}

/// The answer to a caller, before its hello is judged.
#[derive(Debug)]
pub(crate) enum Greeting {
    /// Neither side demands a secret.
    Welcome,
    /// The caller has to answer these random bits.
    Challenge(u128, Box<Called>),
    /// One side has no secret, and the other one demands it.
    Refuse,
}

/// The called side of a connection on which a secret is demanded.
#[derive(Debug)]
pub(crate) struct Called {
    secrets: Secrets,
    said: Vec<u8>,
    /// The secret that the caller has too.
    shared: Option<(Option<UserRole>, Key)>,
}

impl Called {
    /// Whether one of a caller's proofs is good. They are compared in constant time.
    pub(crate) fn is_convinced(&mut self, proofs: &[Proof]) -> bool {
        let said = [CALLS, &self.said].concat();
        let is_proved = |key| proofs.iter().any(|one| hmac::verify(key, &said, one).is_ok());
        let shared = self.secrets.all().find(|(_, key)| is_proved(*key));
        self.shared = shared.map(|(role, key)| (role, key.clone()));
        self.shared.is_some()
    }

    /// The secret that convinced this side.
    pub(crate) fn proved(&self) -> Option<Proved> {
        self.shared.as_ref().map(|(role, key)| Proved::of(*role, key))
    }

    /// The seal that is appended to an answer; none before the caller's proof.
    pub(crate) fn seal(&self, answer: &[u8]) -> Option<Proof> {
        self.shared.as_ref().map(|(_, key)| sign(key, &[ANSWERS, &self.said, answer]))
    }
}

/// The calling side of a connection.
#[derive(Debug)]
pub(crate) struct Calling {
    secrets: Secrets,
    /// The hello, and the challenge once it has arrived.
    said: Vec<u8>,
    is_challenged: bool,
}

impl Calling {
    /// A caller that sends this hello.
    pub(crate) fn new(secrets: &Secrets, hello: &[u8]) -> Self {
        Self { secrets: secrets.clone(), said: hello.to_vec(), is_challenged: false }
    }

    /// Answers the first challenge with a proof of each secret; `None` for any further challenge.
    pub(crate) fn prove(&mut self, challenge: u128) -> Option<Vec<Proof>> {
        if std::mem::replace(&mut self.is_challenged, true) {
            return None;
        }
        self.said = said(&self.said, challenge);
        let proof = |key: &Key| sign(key, &[CALLS, &self.said]);
        Some(self.secrets.keys.iter().map(proof).collect())
    }

    /// An answer without its seal, and whether it can be believed: with a good seal, or if none is
    /// demanded here.
    pub(crate) fn open<'a>(&self, answer: &'a [u8]) -> (&'a [u8], bool) {
        match self.proved_by(answer) {
            Some(_) => (&answer[..answer.len() - size_of::<Proof>()], true),
            None => (answer, !self.secrets.demands),
        }
    }

    /// The secret that sealed an answer.
    pub(crate) fn proved_by(&self, answer: &[u8]) -> Option<Proved> {
        let (plain, seal) = answer.split_last_chunk::<{ size_of::<Proof>() }>()?;
        let said = [ANSWERS, &self.said, plain].concat();
        let is_sealed = |key: &&Key| self.is_challenged && hmac::verify(key, &said, seal).is_ok();
        self.secrets.keys.iter().find(is_sealed).map(|key| Proved::of(None, key))
    }
}

/// The hello and the challenge, which all proofs cover. The length keeps the two apart.
fn said(hello: &[u8], challenge: u128) -> Vec<u8> {
    [&(hello.len() as u64).to_le_bytes(), hello, &challenge.to_le_bytes()].concat()
}

fn sign(key: &Key, parts: &[&[u8]]) -> Proof {
    let tag = hmac::sign(key, &parts.concat());
    tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Unpredictable bits, or `None` if the system has none: then nothing is proved.
fn random() -> Option<u128> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).ok()?;
    Some(u128::from_le_bytes(bytes))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const OLD: &str = "the old secret of a cluster";
    const NEW: &str = "the new secret of a cluster";

    fn secrets(given: &[&str], is_optional: bool) -> Secrets {
        let given: Vec<Secret> = given.iter().map(|one| Secret::new(one.as_bytes())).collect();
        if given.is_empty() {
            return Secrets { keys: Vec::new(), of_roles: Vec::new(), demands: false };
        }
        Secrets::new(given.first(), given.get(1), is_optional).unwrap()
    }

    /// Runs a whole handshake. Returns whether the called side accepts the caller, and whether the
    /// caller believes the answer. Without a challenge, each side accepts unless it demands a
    /// secret.
    fn meet(caller: &Secrets, called: &Secrets) -> (bool, bool) {
        let mut calling = Calling::new(caller, b"hello");
        match called.greet(caller.offer(), b"hello") {
            Greeting::Welcome => (true, calling.open(b"welcome").1),
            Greeting::Refuse => (false, calling.open(b"refusal").1),
            Greeting::Challenge(random, mut called) => {
                let is_convinced = called.is_convinced(&calling.prove(random).unwrap());
                let seal = called.seal(b"welcome").map(|seal| seal.to_vec()).unwrap_or_default();
                let answer = [&b"welcome"[..], &seal].concat();
                let (plain, is_believed) = calling.open(&answer);
                assert!(plain == b"welcome" || !is_convinced);
                (is_convinced, is_believed)
            }
        }
    }

    #[test]
    fn sides_meet_that_have_a_secret_in_common_or_demand_none() {
        let (good, bad, unseen) = ((true, true), (false, false), (false, true));
        let none = &secrets(&[], false);
        let [old, new, both] =
            &[&[OLD][..], &[NEW], &[NEW, OLD]].map(|given| secrets(given, false));
        let introduced = &secrets(&[NEW], true);
        let cases = [
            (new, new, good),
            (new, old, bad),
            (none, none, good),
            (none, new, unseen),
            (new, none, bad),
            (none, introduced, good),
            (introduced, none, good),
            (introduced, new, good),
            (new, introduced, good),
            // While it is changed.
            (old, both, good),
            (both, old, good),
            (new, both, good),
        ];
        for (caller, called, expected) in cases {
            assert_eq!(meet(caller, called), expected, "{caller:?} calls {called:?}");
        }
    }

    #[test]
    fn the_messages_of_one_connection_prove_nothing_on_another() {
        let both = secrets(&[NEW], false);
        let begin = |hello: &[u8]| match both.greet(both.offer(), hello) {
            Greeting::Challenge(random, called) => (random, called),
            other => panic!("{other:?}"),
        };
        let (random, mut called) = begin(b"hello");
        let mut calling = Calling::new(&both, b"hello");
        let proofs = calling.prove(random).unwrap();
        assert_eq!(calling.prove(random), None, "a second challenge");
        assert_eq!(called.seal(b"welcome"), None, "before the proof");
        assert!(called.is_convinced(&proofs));
        let seal = called.seal(b"welcome").unwrap();
        assert!(!called.is_convinced(&[seal]), "its own words");
        assert!(!called.is_convinced(&[]) && called.seal(b"welcome").is_none());
        assert!(!begin(b"hello").1.is_convinced(&proofs), "of another challenge");
        assert!(!begin(b"hallo").1.is_convinced(&proofs), "of another hello");
        let answer = |plain: &[u8], seal: &[u8]| calling.open(&[plain, seal].concat()).1;
        assert!(answer(b"welcome", &seal));
        assert!(!answer(b"refusal", &seal) && !answer(b"welcome", &proofs[0]));
        assert!(!Calling::new(&both, b"hello").open(&[&b"welcome"[..], &seal].concat()).1);
    }

    #[test]
    fn a_secret_has_a_length_and_is_never_shown() {
        let key = |text: &str| Secret::new(text.as_bytes()).key("secret");
        for text in ["", "short", " fifteen bytes..\n", &"x".repeat(1_025)] {
            let error = key(text).unwrap_err();
            assert!(error.to_string().contains("16 to 1024"), "{error}");
        }
        for text in ["sixteen bytes...", &"x".repeat(1_024)] {
            key(text).unwrap();
        }
        let given = Secret::new(NEW.as_bytes());
        let shown = format!("{given:?} {:?}", Secrets::new(Some(&given), None, false));
        assert!(!shown.contains("secret of a cluster"), "{shown}");
        assert_eq!(Secret::new(format!("{NEW}\r\n").as_bytes()), given);
    }
}
