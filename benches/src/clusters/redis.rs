//! A Redis primary with two replicas that keep nothing on disk, and a minimal client for their
//! protocol.
//!
//! A write is answered when one replica has it too (`WAIT 1`). That is not consensus: a primary
//! that is replaced can lose acknowledged writes, and no primary is replaced here. It is the
//! weakest setup that can be compared at all.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};

use quorate_kit::{PATIENCE, free_ports, retry};

use super::load::{Client, Load, Meter, drive_nodes};
use super::place::{connect, is_there, nodes_at};
use super::records::{VALUE_BYTES, successor, value};
use super::servers::{PAUSE, Servers, batches};
use super::{Cluster, Job, NODES, Workload};
use crate::AnyError;

/// Debian has one program for several jobs, which picks the job by the name it is called with.
const PROGRAM: &str = "/usr/bin/redis-check-rdb";

/// How many records one request loads.
const LOAD_BATCH: u64 = 1_000;

/// See the module.
pub(crate) struct Redis {
    servers: Servers,
}

impl Redis {
    /// Starts them; none if there is no Redis. Blocks until they have the records of all clients.
    pub(crate) fn start(folder: &Path) -> Result<Option<Redis>, AnyError> {
        Redis::start_empty(folder, NODES)?.map(|redis| redis.load().map(|()| redis)).transpose()
    }

    /// Starts so many servers, of which the first is the primary.
    pub(crate) fn start_empty(folder: &Path, nodes: usize) -> Result<Option<Redis>, AnyError> {
        std::fs::create_dir_all(folder)?;
        let Some(program) = program(folder)? else { return Ok(None) };
        let ports = free_ports(nodes);
        // Redis refuses to bind an address twice.
        let elsewhere = Some(nodes_at()).filter(|address| *address != Ipv4Addr::LOCALHOST);
        let elsewhere = elsewhere.map(|address| format!(" {address}")).unwrap_or_default();
        let prepare = |node: usize| -> Result<Vec<String>, AnyError> {
            let port = ports[node];
            let mut args = format!(
                "--port {port} --bind 127.0.0.1{elsewhere} --protected-mode no --appendonly no \
                 --repl-diskless-sync-delay 0 --dir",
            )
            .split(' ')
            .map(str::to_owned)
            .collect::<Vec<_>>();
            args.push(folder.to_string_lossy().into_owned());
            args.extend(["--save".to_owned(), String::new()]);
            if node > 0 {
                args.extend([
                    "--replicaof".to_owned(),
                    nodes_at().to_string(),
                    ports[0].to_string(),
                ]);
            }
            Ok(args)
        };
        let servers = Servers::start(&program.to_string_lossy(), folder, &ports, prepare)?;
        Ok(Some(Redis { servers }))
    }

    /// Waits until the node answers.
    pub(crate) fn connect(&self, node: usize) -> Result<Connection, AnyError> {
        retry(PATIENCE, PAUSE, || Connection::open(self.servers.addresses[node]))
    }

    /// Loads the records and waits for the replicas; their initial copy has all earlier writes.
    fn load(&self) -> Result<(), AnyError> {
        let mut client = self.connect(0)?;
        for batch in batches(LOAD_BATCH) {
            batch.iter().for_each(|record| client.put_set(*record, &value(0)));
            client.send()?;
            batch.iter().try_for_each(|_| client.expect("+OK"))?;
        }
        self.wait_for_replicas()
    }

    /// Writes record 0 until all replicas have it.
    pub(crate) fn wait_for_replicas(&self) -> Result<(), AnyError> {
        let (mut client, replicas) = (self.connect(0)?, self.servers.addresses.len() - 1);
        // A replica counts for a `WAIT` when its copy is whole.
        retry(PATIENCE, PAUSE, || {
            client.put_set(0, &value(0));
            client.send()?;
            client.expect("+OK")?;
            let is_whole = client.acknowledgements(replicas)? == replicas;
            if is_whole { Ok(()) } else { Err("Redis has no replicas".into()) }
        })
    }
}

/// A path under which the program acts as the server.
fn program(folder: &Path) -> Result<Option<PathBuf>, AnyError> {
    if is_there("redis-server", "--version") {
        return Ok(Some("redis-server".into()));
    }
    if !Path::new(PROGRAM).exists() {
        return Ok(None);
    }
    let link = folder.join("redis-server");
    std::os::unix::fs::symlink(PROGRAM, &link)?;
    Ok(Some(link))
}

impl Cluster for Redis {
    fn name(&self) -> &'static str {
        "redis-wait1"
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        Ok(0)
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.ids()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        // Only the primary takes writes, and only it has the newest.
        let server = |node| if job.workload == Workload::ReadLocal { node } else { 0 };
        drive_nodes(job, meter, |node| {
            Ok(Box::new(Connection::open(self.servers.addresses[server(node)])?))
        })
    }
}

pub(crate) struct Connection {
    input: BufReader<TcpStream>,
    output: TcpStream,
    request: Vec<u8>,
}

impl Connection {
    fn open(server: SocketAddr) -> Result<Connection, AnyError> {
        let output = connect(server)?;
        let input = BufReader::new(output.try_clone()?);
        let mut connection = Connection { input, output, request: Vec::new() };
        connection.put(&[b"PING"]);
        connection.send()?;
        connection.expect("+PONG")?;
        Ok(connection)
    }

    /// Adds a command to the request.
    pub(crate) fn put(&mut self, words: &[&[u8]]) {
        self.request.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
        for word in words {
            self.request.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            self.request.extend_from_slice(word);
            self.request.extend_from_slice(b"\r\n");
        }
    }

    fn put_set(&mut self, record: u64, value: &[u8; VALUE_BYTES]) {
        self.put(&[b"SET", &record.to_be_bytes(), value]);
    }

    pub(crate) fn send(&mut self) -> Result<(), AnyError> {
        self.output.write_all(&self.request)?;
        self.request.clear();
        Ok(())
    }

    /// A line of an answer, without its end.
    pub(crate) fn line(&mut self) -> Result<String, AnyError> {
        let mut line = String::new();
        self.input.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }

    pub(crate) fn expect(&mut self, wanted: &str) -> Result<(), AnyError> {
        let line = self.line()?;
        if line == wanted { Ok(()) } else { Err(format!("Redis says `{line}`").into()) }
    }

    /// Writes records, several in a transaction; a replica has them when this returns.
    fn write(&mut self, records: &[u64], value: &[u8; VALUE_BYTES]) -> Result<(), AnyError> {
        let is_transaction = records.len() > 1;
        if is_transaction {
            self.put(&[b"MULTI"]);
        }
        records.iter().for_each(|record| self.put_set(*record, value));
        if is_transaction {
            self.put(&[b"EXEC"]);
        }
        self.put(&[b"WAIT", b"1", b"5000"]);
        self.send()?;
        if is_transaction {
            self.expect("+OK")?;
            records.iter().try_for_each(|_| self.expect("+QUEUED"))?;
            self.expect(&format!("*{}", records.len()))?;
        }
        records.iter().try_for_each(|_| self.expect("+OK"))?;
        self.acknowledged(1)
    }

    /// How many replicas have all that this connection wrote.
    fn acknowledgements(&mut self, wanted: usize) -> Result<usize, AnyError> {
        self.put(&[b"WAIT", wanted.to_string().as_bytes(), b"100"]);
        self.send()?;
        let line = self.line()?;
        Ok(line.trim_start_matches(':').parse()?)
    }

    pub(crate) fn acknowledged(&mut self, wanted: usize) -> Result<(), AnyError> {
        let line = self.line()?;
        let count: usize = line.trim_start_matches(':').parse()?;
        if count < wanted { Err("no replica has the write".into()) } else { Ok(()) }
    }

    /// Reads a record. With `WATCH`, a later transaction fails if the record changes meanwhile.
    fn read(&mut self, record: u64, is_watched: bool) -> Result<[u8; VALUE_BYTES], AnyError> {
        let key = record.to_be_bytes();
        if is_watched {
            self.put(&[b"WATCH", &key]);
        }
        self.put(&[b"GET", &key]);
        self.send()?;
        if is_watched {
            self.expect("+OK")?;
        }
        self.expect(&format!("${VALUE_BYTES}"))?;
        let mut value = [0; VALUE_BYTES + 2];
        self.input.read_exact(&mut value)?;
        Ok(*value.first_chunk().expect("it is longer"))
    }

    /// Writes the successor of a watched record's value.
    fn replace(&mut self, record: u64, found: &[u8; VALUE_BYTES]) -> Result<(), AnyError> {
        self.put(&[b"MULTI"]);
        self.put_set(record, &successor(found));
        self.put(&[b"EXEC"]);
        self.put(&[b"WAIT", b"1", b"5000"]);
        self.send()?;
        ["+OK", "+QUEUED", "*1", "+OK"].into_iter().try_for_each(|wanted| self.expect(wanted))?;
        self.acknowledged(1)
    }
}

impl Client for Connection {
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        match workload {
            Workload::Write | Workload::Txn10 => self.write(records, value),
            Workload::Rmw => {
                let found = self.read(records[0], true)?;
                self.replace(records[0], &found)
            }
            Workload::ReadLinearizable | Workload::ReadLocal | Workload::Mixed => {
                self.read(records[0], false).map(drop)
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_finds_its_replicas_on_loopback() {
        let folder = tempfile::tempdir().unwrap();
        let Some(redis) = Redis::start(folder.path()).unwrap() else {
            return quorate_kit::skip("Redis is missing: apt-get install redis-tools");
        };
        let mut client = Connection::open(redis.servers.addresses[0]).unwrap();
        client.write(&[1], &value(1)).unwrap();
        assert_eq!(client.read(1, false).unwrap(), value(1));
    }
}
