//! One sample of each letter about locks. Clients send and get the same requests and answers.

use super::Lines;
use crate::client_id::ClientId;
use crate::codec::Wire;
use crate::leader_locks::{Answer, Asker, Grant, Letter, LockHolder, Name, Request, Step, Wish};

pub(super) fn add(lines: &mut Lines) {
    let grant = Grant { number: 1, baton: vec![2] };
    let holder = LockHolder { key: "k".into(), name: "n".into(), held_ms: 3 };
    let step = |wish, returned| {
        let name = Name { class: "c".into(), key: "k".into() };
        Request::Step(Step { name, round: 4, wish, returned })
    };
    let requests = [
        step(Wish::Leave, Some(grant.clone())),
        step(Wish::Wait { claim_wait_ms: 5 }, None),
        step(Wish::Keep { grant: 6, held_ms: 7, answered: 8 }, None),
        Request::Holders("c".into()),
    ];
    let answers = [
        Answer::Outside,
        Answer::Waiting(Some(holder.clone())),
        Answer::Granted { grant, last_waiter: 9 },
        Answer::Holders(vec![holder]),
        Answer::NoLeader,
        Answer::Unserved,
        Answer::Full,
    ];
    let asker = Asker { id: ClientId(10), name: "n".into() };
    let mut letters = vec![Letter::Ended(asker.id)];
    letters.extend(requests.map(|request| Letter::Ask {
        number: 11,
        asker: asker.clone(),
        request,
    }));
    letters.extend(answers.map(|answer| Letter::Answer { number: 12, answer }));
    lines.add_part("letter", &letters, Letter::encode, Letter::decode);
}
