//! The service on a standalone database, which asks itself, with requests that no link would send
//! and with small limits.

use quorate::{Dictionary, Options};
use quorate_kit::until;
use quorate_sql::Carried;

use super::wire::{self, Answer, Numbered, Part, Reply, Request};
use super::*;

const LIMIT: Duration = Duration::from_secs(60);
const RUN: Step = Step::Run { is_read_only: false };
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

fn served(limits: Limits) -> (Database, Service) {
    let dictionary = Dictionary::parse("declare database d; class t { int4 a; };").unwrap();
    let database = Database::open("d", dictionary, Options::default()).unwrap();
    let service = Service::start(&database, limits, None).unwrap();
    (database, service)
}

fn order(step: Step) -> Order {
    Order { step, carried: Carried::default() }
}

fn ask(database: &Database, request: &[u8]) -> Vec<u8> {
    database.ask_service(SERVICE, request, LIMIT).wait().unwrap().bytes
}

/// The end of an order with this number; none if its session is gone.
fn send(database: &Database, number: u64, order: &[u8]) -> Option<End> {
    let numbered = Numbered { number, may_open: true, limit_ms: 60_000, part: Part::LastPiece };
    loop {
        let answer = ask(database, &wire::encode(&Request::Numbered(numbered), order));
        match wire::decode(&answer).unwrap() {
            (Answer::Working, _) => {}
            (Answer::Gone { .. }, _) => return None,
            (_, reply) => return Some(wire::decode::<Reply>(reply).unwrap().0.end),
        }
    }
}

fn records(database: &Database) -> u64 {
    database.statistics().classes[0].records
}

#[test]
fn a_write_runs_once_however_its_requests_are_repeated() {
    let (database, _service) = served(LIMITS);
    let insert = wire::encode(&order(RUN), b"INSERT INTO t VALUES (1)");
    let Some(End::Confirm { ticket }) = send(&database, 1, &insert) else { panic!("it has run") };
    let commit = wire::encode(&order(Step::Commit { ticket }), &[]);
    assert_eq!(records(&database), 0);
    for _ in 0..2 {
        assert!(matches!(send(&database, 2, &commit), Some(End::Changed(1))));
    }
    assert!(send(&database, 1, &insert).is_none());
    // A new session has another ticket for the same statement.
    assert!(matches!(send(&database, 7, &insert), Some(End::Confirm { .. })));
    assert!(matches!(send(&database, 8, &commit), Some(End::Failed(_))));
    assert_eq!(records(&database), 1);
}

#[test]
fn a_new_session_takes_the_freshness_of_the_one_before() {
    let (database, _service) = served(LIMITS);
    let mut link = Link::new(&database, LIMIT);
    let (reply, _) =
        link.exchange(&order(RUN), "PRAGMA freshness = current", true, &|| false).unwrap();
    let order = Order { step: RUN, carried: reply.state.unwrap().carried };
    link.number += 1; // after a gap the node begins another session
    let (_, rows) = link.exchange(&order, "PRAGMA freshness", true, &|| false).unwrap();
    assert_eq!(Rows::new(&rows).next(1).unwrap(), Some(vec!["current".into()]));

    let former = r#"{"step":"Fetch","carried":{"ignores_foreign_keys":false}}"#;
    assert_eq!(serde_json::from_str::<Order>(former).unwrap().carried, Carried::default());
}

#[test]
fn senseless_bytes_cost_only_their_request() {
    let (database, _service) = served(LIMITS);
    let query = wire::encode(&order(RUN), "SELECT 'é'".as_bytes());
    let mut number = 0;
    for length in 0..query.len() {
        let answer = ask(&database, &query[..length]);
        assert!(matches!(wire::decode(&answer), Some((Answer::Broken(_), _))));
        number += 1;
        assert!(send(&database, number, &query[..length]).is_some());
    }
    let fetch = wire::encode(&order(Step::Fetch), &[]);
    assert!(matches!(send(&database, number + 1, &fetch), Some(End::Failed(_))));
    assert!(matches!(send(&database, u64::MAX, &query), Some(End::Done)));
}

#[test]
fn an_abandoned_transaction_or_cursor_gives_its_snapshot_back() {
    let short = Duration::from_millis(200);
    let (database, _service) = served(Limits { idle: short, tick: short / 10, ..LIMITS });
    let insert = |tx: &quorate::Transaction<'_>| tx.insert_values("t", &[("a", 1.into())]);
    database.transact(quorate::Isolation::Snapshot, insert).unwrap();
    let mut link = Link::new(&database, LIMIT);
    let endless = format!("{ENDLESS} SELECT * FROM t, n");
    for script in [&["BEGIN", "DELETE FROM t"][..], &[&endless]] {
        for text in script {
            link.exchange(&order(RUN), text, true, &|| false).unwrap();
        }
        database.transact(quorate::Isolation::Snapshot, insert).unwrap();
        until(|| database.statistics().oldest_snapshot == database.visible_index());
        let late = link.exchange(&order(Step::Fetch), "", false, &|| false).err();
        assert!(matches!(&late, Some(Loss::Gone { why, .. }) if why.contains("idle")), "{late:?}");
    }
    assert_eq!(records(&database), 3);
}

#[test]
fn an_order_without_a_thread_waits_and_is_then_refused_or_cancelled() {
    // The only thread is the one that runs no statements.
    let tick = Duration::from_millis(10);
    let (database, _service) = served(Limits { threads: 1, tick, ..LIMITS });
    for (limit, is_cancelled, cause) in [(tick, false, Cause::Passing), (LIMIT, true, Cause::Other)]
    {
        let mut link = Link::new(&database, limit);
        link.number = limit.as_millis() as u64; // both links are one client
        let (reply, _) = link.exchange(&order(RUN), "SELECT 1", true, &|| is_cancelled).unwrap();
        assert!(matches!(reply.end, End::Failed(problem) if problem.cause == cause));
    }
}

#[test]
fn the_limit_counts_the_work_of_all_batches_and_not_the_wait_between_them() {
    let (database, service) = served(LIMITS);
    let mut link = Link::new(&database, LIMIT);
    let mut ask = |step, text| link.exchange(&order(step), text, true, &|| false).unwrap().0.end;
    let endless = format!("{ENDLESS} SELECT i FROM n");
    assert!(matches!(ask(RUN, &endless), End::More));
    let listed = || service.timers.statements().remove(0);
    let busy_ms = listed().busy_ms;
    service.set_timeout(Some(Duration::from_millis(busy_ms + 500)));
    until(|| listed().elapsed_ms > busy_ms + 500);
    assert!(listed().is_waiting && listed().busy_ms == busy_ms);
    let end = std::iter::repeat_with(|| ask(Step::Fetch, "")).find(|it| !matches!(it, End::More));
    assert!(matches!(end, Some(End::Failed(it)) if it.message.contains("statement_timeout")));
    assert_eq!(service.timers.statements(), []);
}

#[test]
fn a_transaction_outlives_a_statement_that_reaches_the_limit() {
    let (database, service) = served(LIMITS);
    let mut link = Link::new(&database, LIMIT);
    let mut ask = |step, text| link.exchange(&order(step), text, true, &|| false).unwrap().0.end;
    ask(RUN, "BEGIN");
    ask(RUN, "INSERT INTO t VALUES (1)");
    service.set_timeout(Some(Duration::from_millis(50)));
    let endless = format!("{ENDLESS} SELECT max(i) FROM n");
    assert!(matches!(ask(RUN, &endless), End::Failed(it) if it.cause == Cause::Other));
    service.set_timeout(Some(Duration::from_millis(1)));
    let slow = format!("COMMIT {}", "/**/".repeat(200_000));
    let End::Confirm { ticket } = ask(RUN, &slow) else { panic!("it was interrupted") };
    assert!(matches!(ask(Step::Commit { ticket }, ""), End::Done));
    assert_eq!(records(&database), 1);
}

#[test]
fn a_listed_statement_is_one_short_line_without_values() {
    let redacted = quorate_sql::Session::redacted;
    let sql = " SELECT \"a\nb\", x'00' /* pin */ FROM t1\nWHERE a IN ('it''s', 4.5, true, 'open";
    assert_eq!(redacted(sql), "SELECT \"a\\nb\", x? FROM t1 WHERE a IN (?, ?, ?, ?");
    assert_eq!(redacted("ALTER TABLE t ADD b DEFAULT \"pin\""), "ALTER TABLE t ADD b DEFAULT ?");
    assert_eq!(redacted(&"é".repeat(9000)), "é".repeat(100) + "...");
}
