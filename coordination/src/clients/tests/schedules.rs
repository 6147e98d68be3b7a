//! Pipelining clients under random schedules: each must get, byte for byte, the replies and events
//! that the model gives when it serves the same requests one by one.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::model::Model;
use super::rig::{Client, Frame, Rig, create, delete, framed, frames, get, set};
use crate::acl::Acl;
use crate::clients::Outcome;
use crate::wire::connect::Connect;
use crate::wire::op;
use crate::wire::request::{Create, Request};

const PATHS: &[&str] = &["/a", "/a", "/a/b", "/a/b/c", "/a/c", "/a-", "/a0000000000"];
const DATA: &[Option<&[u8]>] = &[None, Some(b""), Some(b"some"), Some(b"other data")];

fn write() -> impl Strategy<Value = Request<'static>> {
    let (flags, version) = (select(&[0, 0, 0, 0, 1, 2, 3][..]), select(&[-1, -1, 0, 1][..]));
    let parts = (0..8, select(PATHS), select(DATA), flags, version);
    parts.prop_map(|(kind, path, data, flags, version)| match kind {
        0..=2 => {
            let (op, acl) = (op::CREATE2, Acl::OPEN.into());
            Request::Create(Create { op, path, data, acl, flags, ttl_ms: -1 })
        }
        3 | 4 => Request::SetData { path, data, version },
        5 | 6 => Request::Delete { path, version },
        _ => Request::Check { path, version },
    })
}

fn read() -> impl Strategy<Value = Request<'static>> {
    (0..12, select(PATHS), any::<bool>()).prop_map(|(kind, path, watch)| match kind {
        0 | 1 => Request::Exists { path, watch },
        2 | 3 => Request::GetData { path, watch },
        4 | 5 => Request::GetChildren { path: crate::path::parent(path), watch, with_stat: true },
        6 => Request::AddWatch { path, mode: watch.into(), since: None },
        7 => Request::AddWatch { path: "/", mode: watch.into(), since: None },
        8 => Request::CheckWatches { path, kind: 3, remove: true },
        9 => Request::CountDescendants { path },
        10 => Request::Sync { path },
        _ => Request::Ping,
    })
}

fn script() -> impl Strategy<Value = Vec<Request<'static>>> {
    let multi = vec(write(), 0..4).prop_map(Request::Multi);
    let requests = vec(prop_oneof![4 => write(), 4 => read(), 1 => multi], 0..30);
    (requests, any::<bool>()).prop_map(|(mut requests, closes)| {
        requests.extend(closes.then_some(Request::Close));
        requests
    })
}

/// The stage of a server's call.
#[derive(Default)]
enum Call {
    #[default]
    None,
    Sent(Vec<u8>),
    Committed(Outcome),
}

fn advance(rig: &mut Rig, server: usize, call: &mut Call) {
    *call = match std::mem::take(call) {
        Call::None => rig.servers[server].next_call().map_or(Call::None, Call::Sent),
        Call::Sent(args) => Call::Committed(rig.run_call(&args)),
        Call::Committed(outcome) => {
            rig.servers[server].complete(outcome);
            Call::None
        }
    };
}

fn play(scripts: &[Vec<Request<'_>>], schedule: &[(u8, usize, usize)], max_outstanding: usize) {
    let mut rig = Rig::new(|options| options.max_outstanding = max_outstanding);
    let connect = |place: usize| {
        let client = rig.accept(place % 2, place == 3);
        rig.greet(client, Connect::default()).unwrap()
    };
    let clients: Vec<Client> = (0..scripts.len()).map(connect).collect();
    let model = Model::new(rig.read(|tree| tree.zxid()));
    let bytes = |script: &Vec<_>| (1..).zip(script).flat_map(|(xid, it)| framed(xid, it)).collect();
    let mut unsent: Vec<Vec<u8>> = scripts.iter().map(bytes).collect();
    let mut calls = [Call::None, Call::None];
    for &(step, place, count) in schedule {
        match step {
            0 => {
                let count = count.min(unsent[place].len());
                rig.feed(clients[place], unsent[place].drain(..count).as_slice());
            }
            1 | 2 => rig.turn(place % 2),
            _ => advance(&mut rig, place % 2, &mut calls[place % 2]),
        }
    }
    for (server, call) in calls.iter_mut().enumerate() {
        while !matches!(call, Call::None) {
            advance(&mut rig, server, call);
        }
    }
    clients.iter().zip(&unsent).for_each(|(client, rest)| rig.feed(*client, rest));
    let streams = clients.iter().map(|it| (it.session.session, rig.drain(*it))).collect();
    judge(model, scripts, streams);
}

/// The zxids of the replies say in which order the server claims to have served the requests.
fn judge(mut model: Model, scripts: &[Vec<Request<'_>>], streams: Vec<(i64, Vec<Frame>)>) {
    let mut served = Vec::new();
    for (script, (session, stream)) in scripts.iter().zip(&streams) {
        let replies: Vec<_> = stream.iter().filter(|frame| frame.xid > 0).collect();
        assert_eq!(replies.len(), script.len(), "each request has one reply");
        for ((xid, request), reply) in (1..).zip(script).zip(replies) {
            served.push(((reply.zxid, !request.is_write()), *session, xid, request));
        }
    }
    served.sort_by_key(|(moment, ..)| *moment);
    served.into_iter().for_each(|(_, session, xid, request)| model.serve(session, xid, request));
    for (session, stream) in streams {
        assert_eq!(stream, model.streams.remove(&session).unwrap_or_default());
    }
}

#[test]
fn a_read_between_two_writes_travels_with_them() {
    let (mut rig, client) = Rig::with_client();
    rig.must(client, &[create("/a"), create("/b")]);
    [set("/a", b"x"), get("/b"), delete("/b")].iter().for_each(|it| rig.send(client, it));
    rig.turn(0);
    let mut call = Call::None;
    (0..3).for_each(|_| advance(&mut rig, 0, &mut call));
    rig.turn(0);
    let codes: Vec<_> = frames(&rig.take(client)).iter().map(|reply| reply.code).collect();
    assert_eq!(codes, [None; 3]);
}

#[test]
fn a_linearizable_read_waits_for_a_call_that_began_after_it() {
    let mut rig = Rig::new(|_| {});
    let client = rig.accept(0, true);
    rig.greet(client, Connect::default()).unwrap();
    let mut call = Call::None;
    for _ in 0..2 {
        rig.send(client, &get("/"));
        rig.turn(0);
        advance(&mut rig, 0, &mut call);
    }
    assert!(rig.take(client).is_empty());
    advance(&mut rig, 0, &mut call);
    rig.turn(0);
    assert_eq!(frames(&rig.take(client)).len(), 1);
    assert_eq!(rig.drain(client).len(), 1);
}

#[test]
fn a_request_that_the_leader_rejects_costs_its_own_connection_only() {
    let (mut rig, innocent) = Rig::with_client();
    let guilty = rig.connect(0);
    rig.send(innocent, &create("/fine"));
    rig.send(guilty, &create("/poison"));
    rig.turn(0);
    while let Some(args) = rig.servers[0].next_call() {
        let is_poisoned = args.windows(6).any(|bytes| bytes == b"poison");
        let outcome = if is_poisoned { Outcome::Rejected } else { rig.run_call(&args) };
        rig.servers[0].complete(outcome);
        rig.turn(0);
    }
    assert_eq!(rig.drain(innocent)[0].code, None);
    assert!(rig.is_closed(guilty) && !rig.is_closed(innocent));
}

mod slow {
    use super::*;

    proptest! {
        #[test]
        fn every_schedule_gives_the_replies_and_events_of_the_model(
            scripts in vec(script(), 4),
            schedule in vec((0..6_u8, 0..4_usize, 1..200_usize), 0..400),
            max_outstanding in select(&[0, 5, 4096][..]),
        ) {
            play(&scripts, &schedule, max_outstanding);
        }
    }
}
