//! Redis with its default effort for expiry. With replicas, a write waits for one of them.

use super::{Call, Outcome, Store, VALUE};
use crate::clusters::place::Place;
use crate::clusters::redis::{Connection, Redis};

pub(super) struct Servers {
    /// One for each node; the primary's is the first.
    connections: Vec<Connection>,
    redis: Redis,
    _place: Place,
}

impl Servers {
    /// None if there is no Redis.
    pub(super) fn start(nodes: usize) -> Outcome<Option<Servers>> {
        let place = Place::in_memory("expiry")?;
        let Some(redis) = Redis::start_empty(place.path(), nodes)? else { return Ok(None) };
        let connections = (0..nodes).map(|node| redis.connect(node)).collect::<Outcome<_>>()?;
        redis.wait_for_replicas()?;
        Ok(Some(Servers { connections, redis, _place: place }))
    }
}

/// Sends so many commands, and waits for their answers.
fn finish(connection: &mut Connection, commands: usize, has_replicas: bool) -> Outcome<()> {
    if has_replicas {
        connection.put(&[b"WAIT", b"1", b"5000"]);
    }
    connection.send()?;
    (0..commands).try_for_each(|_| connection.expect("+OK"))?;
    if has_replicas { connection.acknowledged(1) } else { Ok(()) }
}

impl Store for Servers {
    fn insert(&mut self, records: &[(u64, u64)]) -> Outcome<()> {
        let (has_replicas, primary) = (self.connections.len() > 1, &mut self.connections[0]);
        for (id, due_ms) in records {
            // A subscriber learns only the key.
            let (key, due_ms) = (format!("{id}@{due_ms}"), due_ms.to_string());
            primary.put(&[b"SET", key.as_bytes(), &VALUE, b"PXAT", due_ms.as_bytes()]);
        }
        finish(primary, records.len(), has_replicas)
    }

    fn is_empty(&mut self) -> Outcome<bool> {
        for connection in &mut self.connections {
            connection.put(&[b"DBSIZE"]);
            connection.send()?;
            // Record 0 stays: `wait_for_replicas` and the writer set it.
            if connection.line()? != ":1" {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn writer(&self) -> Outcome<Call<()>> {
        let (mut connection, has_replicas) = (self.redis.connect(0)?, self.connections.len() > 1);
        Ok(Box::new(move || {
            connection.put(&[b"SET", &0_u64.to_be_bytes(), &VALUE[..8]]);
            finish(&mut connection, 1, has_replicas)
        }))
    }

    fn subscriber(&self) -> Outcome<Call<u64>> {
        let mut connection = self.redis.connect(0)?;
        connection.put(&[b"CONFIG", b"SET", b"notify-keyspace-events", b"Ex"]);
        connection.put(&[b"SUBSCRIBE", b"__keyevent@0__:expired"]);
        finish(&mut connection, 1, false)?;
        // The confirmation has six lines, and a message seven, of which the key is the last.
        let mut last_of = move |lines| (0..lines).try_fold(String::new(), |_, _| connection.line());
        last_of(6)?;
        Ok(Box::new(move || Ok(last_of(7)?.split_once('@').ok_or("no key")?.1.parse()?)))
    }
}
