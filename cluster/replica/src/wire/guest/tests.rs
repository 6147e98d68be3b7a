//! Every message comes back as it was sent, and no bytes make a decoder panic.

#![allow(clippy::unwrap_used)]

use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use quorate_engine::{Acknowledged, CommitError, EvolveError, Outcome, SchemaChangeError};

use super::*;
use crate::error::OutcomeError;
use crate::procedure::{ANSWER, CallError, CallResult};
use crate::wire::golden::{Lines, payload};

/// The values that messages are made of.
#[derive(Clone, Debug)]
struct Parts {
    number: u64,
    maybe: Option<u64>,
    index: Index,
    id: TransactionId,
    text: String,
    names: Option<Vec<String>>,
    bytes: Arc<[u8]>,
    nodes: Vec<u32>,
}

prop_compose! {
    fn parts()(
        number in any::<u64>(),
        maybe in any::<Option<u64>>(),
        index in 0..=INDEX_MAX.0,
        id in (any::<u128>(), 1..u64::MAX),
        text in "[ -~]{0,20}",
        names in of(vec("[a-z]{0,5}", 0..3)),
        bytes in vec(any::<u8>(), 0..20),
        nodes in vec(any::<u32>(), 0..3),
    ) -> Parts {
        let (index, id) = (Index(index), TransactionId { origin: id.0, sequence: id.1 });
        Parts { number, maybe, index, id, text, names, bytes: bytes.into(), nodes }
    }
}

fn from_guest(parts: Parts) -> Vec<FromGuest> {
    let Parts { number, maybe, index, id, names, bytes, text, .. } = parts;
    let (holds, flag) = (maybe.map(|_| (id.origin, index)), number % 2 == 0);
    let (name, args) = (text.clone(), bytes.to_vec());
    let request = Arc::new(CallRequest { low_water: 1, run_limit_ms: 2, name, args });
    let requests = [
        Request::Reserve,
        Request::Submit { submission: bytes, limit_ms: maybe, everywhere: flag },
        Request::Fresh { limit_ms: index.0 },
        Request::Current { limit_ms: index.0 },
        Request::Outcome(id),
        Request::Service(Arc::clone(&request)),
        Request::Call { id: maybe.map(|_| id), limit_ms: maybe, request },
    ];
    let visit = Visit { classes: names, holds, needs_current: flag };
    let change = Change { from: id.origin, ddl: text, unwritten: maybe.map(|_| (1, index)) };
    let change = FromGuest::Ask(number, Request::Change(change));
    let others = [FromGuest::Visit(visit), FromGuest::Ping(number), FromGuest::Heard(id), change];
    requests.map(|request| FromGuest::Ask(number, request)).into_iter().chain(others).collect()
}

fn answers(parts: &Parts) -> Vec<Answer> {
    let Parts { number, index, id, maybe, .. } = *parts;
    let (reason, nodes) = (|| parts.text.clone(), || parts.nodes.clone());
    let errors = [
        CommitError::Conflict,
        CommitError::SnapshotTooOld { floor: index },
        CommitError::SegmentFull { used_bytes: number, needed_bytes: index.0, allowed_bytes: 3 },
        CommitError::TooLarge { bytes: number, limit_bytes: index.0 },
        CommitError::NoQuorum { reason: reason() },
        CommitError::InDoubt(id),
        CommitError::NotEverywhere { index, missing: nodes() },
        CommitError::Fenced(id),
        CommitError::Stopped,
        CommitError::NotListening,
        CommitError::Rejected { reason: reason() },
    ];
    let others = [
        Answer::Reserved(id, number),
        Answer::Commit(Ok(Acknowledged { index, applied_by: maybe.map(|_| nodes()) })),
        Answer::Fresh(Ok(())),
        Answer::Fresh(Err(reason())),
        Answer::Outcome(Ok(Outcome::Committed(index))),
        Answer::Outcome(Ok(Outcome::NotCommitted)),
        Answer::Outcome(Ok(Outcome::Forgotten)),
        Answer::Outcome(Err(OutcomeError::TimedOut)),
        Answer::Outcome(Err(OutcomeError::NoQuorum { reason: reason() })),
        Answer::Outcome(Err(OutcomeError::Refused { reason: reason() })),
        Answer::Outcome(Err(OutcomeError::Denied)),
        Answer::Commit(Err(CommitError::Denied { reason: reason() })),
        Answer::Change(Ok(index)),
    ];
    let refusals = [
        SchemaChangeError::Stale,
        SchemaChangeError::Unsupported { reason: reason() },
        SchemaChangeError::Unavailable { reason: reason() },
        SchemaChangeError::InDoubt { reason: reason() },
        SchemaChangeError::Denied { reason: reason() },
        EvolveError::NotUnique { class: "A".into(), index: "i".into(), key: reason() }.into(),
        EvolveError::Memory.into(),
    ];
    let refusals = refusals.map(|error| Answer::Change(Err(error)));
    errors
        .map(|error| Answer::Commit(Err(error)))
        .into_iter()
        .chain(others)
        .chain(refusals)
        .chain(answers_to_calls(parts))
        .collect()
}

fn answers_to_calls(parts: &Parts) -> impl Iterator<Item = Answer> {
    let (Parts { number, index, id, .. }, text) = (parts.clone(), || parts.text.clone());
    let errors = [
        CallError::Failed { message: text() },
        CallError::Panicked { message: text() },
        CallError::UnknownProcedure { name: text() },
        CallError::TimedOut { limit_ms: 3 },
        CallError::TooLarge { what: ANSWER, bytes: number, limit_bytes: index.0 },
        CallError::Conflict,
        CallError::NotDone(id),
        CallError::ResultLost { index },
        CallError::InDoubt(id),
        CallError::NoQuorum { reason: text() },
        CallError::Commit(CommitError::Denied { reason: text() }),
        CallError::Refused { message: text() },
        CallError::Stopped,
        CallError::NotListening,
        CallError::Busy { calls: number, bytes: index.0 },
    ];
    let done = CallResult { bytes: parts.bytes.to_vec(), index };
    errors.into_iter().map(Err).chain([Ok(done)]).map(Answer::Call)
}

fn from_node(parts: Parts) -> Vec<FromNode> {
    let answers = answers(&parts).into_iter();
    let Parts { number, maybe, index, id, text, names, bytes, .. } = parts;
    let known = names.clone().unwrap_or_default();
    let standing =
        Standing { index, trouble: maybe.map(|_| text.clone()), addresses: known.clone() };
    let (name, ddl) = (text.clone(), format!("{text}\n"));
    let others = [
        FromNode::Pong(number, standing.clone()),
        FromNode::Image(ddl.clone()),
        FromNode::Admitted(Admitted { cluster_id: id.origin, name, ddl, classes: names, standing }),
        FromNode::UnknownClass { name: text.clone(), known },
        FromNode::Unable(text.clone()),
        FromNode::Piece(bytes.clone()),
        FromNode::Commit(index, bytes),
        FromNode::Reached(index),
        FromNode::Receiving,
        FromNode::Denied(text.clone()),
        FromNode::SchemaChanged { index, ddl: text, digest: id.origin },
    ];
    let answers = answers.map(|answer| FromNode::Answer { token: number, after: index, answer });
    answers.chain(others).collect()
}

/// Adds one sample of each message to the golden bytes.
pub(in crate::wire) fn add_golden(lines: &mut Lines) {
    let parts = Parts {
        number: 2,
        maybe: Some(3),
        index: Index(4),
        id: TransactionId { origin: 5, sequence: 6 },
        text: "why".into(),
        names: Some(vec!["A".into()]),
        bytes: Arc::from([7, 8]),
        nodes: vec![9],
    };
    let (asked, answered) = (from_guest(parts.clone()), from_node(parts));
    lines.add("from-guest", &asked, |message| payload(message.encode()), FromGuest::decode);
    lines.add("to-guest", &answered, |message| payload(message.encode()), FromNode::decode);
}

/// `whole` decodes to `message`, no shorter or longer input does, and a changed byte causes no
/// panic.
fn attack<T: PartialEq + std::fmt::Debug>(
    (message, mut whole): (&T, Vec<u8>),
    decode: fn(&[u8]) -> Result<T, Malformed>,
    (at, byte): (usize, u8),
) {
    assert_eq!(decode(&whole).as_ref(), Ok(message));
    assert!((0..whole.len()).all(|length| decode(&whole[..length]).is_err()), "{message:?}");
    assert!(decode(&[&whole[..], &[byte]].concat()).is_err(), "{message:?}");
    let at = at % whole.len();
    whole[at] = byte;
    let _ = decode(&whole);
}

proptest! {
    #[test]
    fn the_guest_codec_reads_whole_messages_only(parts in parts(), change in any::<(usize, u8)>()) {
        for message in from_guest(parts.clone()) {
            attack((&message, payload(message.encode())), FromGuest::decode, change);
        }
        for message in from_node(parts) {
            attack((&message, payload(message.encode())), FromNode::decode, change);
        }
    }

    #[test]
    fn the_guest_codec_is_not_harmed_by_any_bytes(
        bytes in vec(prop_oneof![0..12_u8, any::<u8>()], 0..80),
    ) {
        let _ = (FromGuest::decode(&bytes), FromNode::decode(&bytes));
    }
}

#[test]
fn lists_and_indexes_have_limits_and_text_cannot_steer_a_terminal() {
    let visit = Visit { classes: Some(vec![String::new(); NAMES_MAX + 1]), ..Visit::default() };
    assert!(FromGuest::decode(&payload(FromGuest::Visit(visit).encode())).is_err());
    assert!(FromNode::decode(&payload(FromNode::Reached(INDEX_MAX.next()).encode())).is_err());
    let told = FromNode::decode(&payload(FromNode::Unable("\u{1b}[2J".into()).encode()));
    assert_eq!(told, Ok(FromNode::Unable("\\u{1b}[2J".into())));
}
