//! Random histories run on the real tree and are logged as ZooKeeper would log them. Every fuzzy
//! snapshot of a history, with that log, must give the last state.

use proptest::collection::vec;
use proptest::prelude::*;
use quorate::{Database, Isolation, Options};

use super::files::{DataDir, SESSION, State, imported, log, record};
use crate::acl::{Acl, Id};
use crate::error::Error;
use crate::migration::export;
use crate::migration::import::RULES;
use crate::migration::transaction::{CREATE_SESSION, DELETE_CONTAINER};
use crate::path;
use crate::tree::{Caller, Indexes, Tree, TreeWriter, tree_dictionary};
use crate::wire::connect::Password;
use crate::wire::jute::Writer;
use crate::wire::op;
use crate::znode::{CreateMode, Lifetime, Znode};

const PATHS: [&str; 6] = ["/a", "/a/b", "/a/b/c", "/a/d", "/a-", "/\u{e9}"];

/// An operation, a path, and a number from which its arguments follow.
type Step = (u8, usize, u8);

/// Runs a step and returns its transaction.
fn run(writer: &mut TreeWriter<'_>, (choice, at, number): Step) -> Result<(i32, Vec<u8>), Error> {
    let (path, mut body) = (PATHS[at], Vec::new());
    let data = [None, Some(vec![]), Some(vec![number])][usize::from(number % 3)].clone();
    let (data, acl) = (data.as_deref(), [Acl::new((number % 31).into(), Id::digest(b"a:b"))]);
    writer.act_for(Caller { session: SESSION, ..Caller::PROGRAM });
    let kind = match choice {
        0..4 => {
            let (kind, lifetime) = [
                (op::CREATE, Lifetime::Persistent),
                (op::CREATE2, Lifetime::Ephemeral),
                (op::CREATE_CONTAINER, Lifetime::Container),
                (op::CREATE_TTL, Lifetime::Ttl(5000)),
            ][usize::from(choice)];
            writer.create(path, data, &acl, CreateMode::new(lifetime))?;
            let created = writer.subtree(path::parent(path))?[0].children_created;
            body.text(path).buffer(data).acl(&acl);
            match lifetime {
                Lifetime::Container => body.int(created),
                Lifetime::Ttl(ms) => body.int(created).long(ms),
                _ => body.bool(lifetime == Lifetime::Ephemeral).int(created),
            };
            kind
        }
        4..7 => {
            writer.delete(path, -1)?;
            body.text(path);
            if choice == 4 { DELETE_CONTAINER } else { op::DELETE }
        }
        7 => {
            body.text(path).buffer(data).int(writer.set(path, data, -1)?.version);
            op::SET_DATA
        }
        8 => {
            body.text(path).acl(&acl).int(writer.set_acl(path, &acl, -1)?.aversion);
            op::SET_ACL
        }
        9 => {
            let steps = [(5, at, 0), (0, at, number), (7, at, 2), (0, (at + 1) % PATHS.len(), 0)];
            let parts: Vec<_> = steps.iter().filter_map(|step| run(writer, *step).ok()).collect();
            body.list(&parts, |out, (kind, part)| out.int(*kind).buffer(Some(part)));
            op::MULTI
        }
        _ if writer.session(SESSION)?.is_none() => {
            writer.open_session(SESSION, Password([1; 16]), 4000)?;
            body.int(4000);
            CREATE_SESSION
        }
        _ => {
            body.list(&writer.ephemerals(SESSION, "")?, |out, path| out.text(path));
            writer.end_session(SESSION, false)?;
            op::CLOSE
        }
    };
    Ok((kind, body))
}

/// The database, its state at each zxid, and the log.
fn history(steps: &[Step]) -> (Database, Vec<State>, Vec<u8>) {
    let database = Database::open("zookeeper", tree_dictionary(), Options::default()).unwrap();
    let indexes = Indexes::of(&database).unwrap();
    let (mut states, mut records) = (vec![State::of(&database)], Vec::new());
    for (zxid, step) in (1..).zip(steps) {
        let logged = database.transact(Isolation::Snapshot, |tx| {
            TreeWriter::run(Tree::new(tx, &indexes), RULES, zxid, |writer| {
                writer.next_zxid();
                Ok(run(writer, *step).unwrap_or((op::ERROR, vec![0xff; 4])))
            })
        });
        let (kind, body) = logged.unwrap();
        records.push(record(SESSION, zxid, kind, &body));
        states.push(State::of(&database));
    }
    (database, states, log(&records))
}

/// Walks the tree as ZooKeeper does, while some transactions are applied before each znode.
fn fuzzy_walk(mut states: &[State], strides: &[usize]) -> Vec<Znode> {
    let (mut znodes, mut waiting, mut strides) = (Vec::new(), vec!["/"], strides.iter().cycle());
    while let Some(path) = waiting.pop() {
        states = &states[(states.len() - 1).min(*strides.next().unwrap())..];
        znodes.extend(states[0].find(path).cloned());
        let below_root = states[0].znodes[1..].iter().map(|znode| znode.path.as_str());
        waiting.extend(below_root.filter(|child| path::parent(child) == path));
    }
    znodes
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 8 + 1))]

        #[test]
        fn fuzzy_snapshots_and_exports_give_the_last_state(
            steps in vec((0..11_u8, 0..PATHS.len(), any::<u8>()), 40),
            walks in vec((0..=40_usize, vec(0..6_usize, 8)), 6),
        ) {
            let (database, states, log) = history(&steps);
            for (start, strides) in walks {
                let walk = fuzzy_walk(&states[start..], &strides);
                let snapshot = states[start].fuzzy_snapshot(&walk);
                let name = format!("snapshot.{start:x}");
                let (state, report) = imported(&[(&name, &snapshot), ("log.1", &log)]).unwrap();
                prop_assert_eq!(&state, &states[40]);
                prop_assert_eq!((report.last_zxid, report.new_zxid), (40, 2 << 32));
            }
            let target = DataDir::with(&[]);
            export(&database, &target.options.data_dir).unwrap();
            prop_assert_eq!(&target.import().unwrap().0, &states[40]);
        }
    }
}
