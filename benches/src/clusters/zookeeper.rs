//! Three ZooKeeper servers, and a minimal client for their protocol: frames with their length
//! first, numbers in network order.

use std::io::{BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::Path;

use super::load::{Client, Load, Meter, drive_nodes};
use super::place::{connect, free_ports, is_there, nodes_at};
use super::records::{VALUE_BYTES, successor, value};
use super::servers::{Forming, PAUSE, Servers, batches};
use super::{AnyError, Cluster, Job, NODES, Workload};

const SESSION_MS: i32 = 30_000;

/// Debian's path of the jar, which names all other jars that it needs.
const JAR: &str = "/usr/share/java/zookeeper.jar";

/// See the module.
pub struct ZooKeeper {
    servers: Servers,
}

impl ZooKeeper {
    /// Starts them with their data in `folder`; none if there is no ZooKeeper. Blocks until they
    /// have the records of all clients.
    pub fn start(folder: &Path) -> Result<Option<ZooKeeper>, AnyError> {
        if !Path::new(JAR).exists() || !is_there("java", "-version") {
            return Ok(None);
        }
        let ports = free_ports(3 * NODES)?;
        let servers = (0..NODES).map(|node| {
            let (data, vote) = (ports[NODES + node], ports[2 * NODES + node]);
            format!("server.{}={}:{data}:{vote}\n", node + 1, nodes_at())
        });
        let servers: String = servers.collect();
        let prepare = |node: usize| -> Result<Vec<String>, AnyError> {
            let data = folder.join(node.to_string());
            std::fs::create_dir_all(&data)?;
            std::fs::write(data.join("myid"), (node + 1).to_string())?;
            let config = data.join("zoo.cfg");
            let settings = format!(
                "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\nmaxClientCnxns=0\n\
                 tickTime=2000\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist=srvr\n{servers}",
                data.display(),
                ports[node],
            );
            std::fs::write(&config, settings)?;
            let main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
            let args = ["-Xmx1000m", "-Dzookeeper.admin.enableServer=false", "-cp", JAR, main];
            let mut args: Vec<String> = args.map(str::to_owned).to_vec();
            args.push(config.to_string_lossy().into_owned());
            Ok(args)
        };
        let servers = Servers::start("java", folder, &ports, prepare)?;
        let mut zookeeper = ZooKeeper { servers };
        zookeeper.load()?;
        Ok(Some(zookeeper))
    }

    fn load(&mut self) -> Result<(), AnyError> {
        let leader = Forming::begin().retry(PAUSE, || self.leader())?;
        let mut client = Session::begin(self.servers.port(leader))?;
        for batch in batches(LOAD_BATCH) {
            client.change_all(CREATE, &batch, create_message)?;
        }
        Ok(())
    }
}

impl Cluster for ZooKeeper {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        for node in 0..NODES {
            let mut server = connect(self.servers.port(node))?;
            server.write_all(b"srvr")?;
            let mut answer = String::new();
            server.read_to_string(&mut answer)?;
            if answer.contains("Mode: leader") {
                return Ok(node);
            }
        }
        Err("ZooKeeper has no leader".into())
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.ids()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        drive_nodes(job, meter, |node| Ok(Box::new(Session::begin(self.servers.port(node))?)))
    }
}

/// How many records one transaction loads.
const LOAD_BATCH: u64 = 500;

const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const SYNC: i32 = 9;
const MULTI: i32 = 14;
const CLOSE: i32 = -11;

/// One session.
struct Session {
    input: BufReader<TcpStream>,
    output: TcpStream,
    request: i32,
    /// The newest transaction that was answered: the next one is newer.
    transaction: i64,
}

impl Session {
    fn begin(port: u16) -> Result<Session, AnyError> {
        let output = connect(port)?;
        let input = BufReader::new(output.try_clone()?);
        let mut client = Session { input, output, request: 0, transaction: 0 };
        let mut hello = Vec::new();
        hello.extend_from_slice(&0_i32.to_be_bytes()); // version
        hello.extend_from_slice(&0_i64.to_be_bytes()); // newest transaction it knows
        hello.extend_from_slice(&SESSION_MS.to_be_bytes());
        hello.extend_from_slice(&0_i64.to_be_bytes()); // a new session
        put_bytes(&mut hello, &[0; 16]); // without a password yet
        client.send(&hello)?;
        client.receive()?;
        Ok(client)
    }

    /// Asks for something, without waiting for the answer.
    fn ask(&mut self, kind: i32, body: &[u8]) -> Result<(), AnyError> {
        self.request += 1;
        let mut request = Vec::with_capacity(body.len() + 8);
        request.extend_from_slice(&self.request.to_be_bytes());
        request.extend_from_slice(&kind.to_be_bytes());
        request.extend_from_slice(body);
        self.send(&request)
    }

    /// The transaction and the body of the next answer, which is that of this request.
    fn answer(&mut self, request: i32) -> Result<(i64, Vec<u8>), AnyError> {
        let mut answer = self.receive()?;
        let head = answer.first_chunk::<16>().ok_or("a short answer")?;
        let [a, b, c, d, transaction @ .., e, f, g, h] = *head;
        let (answered, error) =
            (i32::from_be_bytes([a, b, c, d]), i32::from_be_bytes([e, f, g, h]));
        if answered != request || error != 0 {
            return Err(format!("ZooKeeper refused: {error}").into());
        }
        answer.drain(..16);
        Ok((i64::from_be_bytes(transaction), answer))
    }

    /// Asks for a change, and makes sure that it was made.
    fn change(&mut self, kind: i32, body: &[u8]) -> Result<Vec<u8>, AnyError> {
        self.ask(kind, body)?;
        let (transaction, answer) = self.answer(self.request)?;
        if transaction <= self.transaction {
            return Err("ZooKeeper changed nothing".into());
        }
        self.transaction = transaction;
        Ok(answer)
    }

    /// Changes all records or none, each with a message of its own.
    fn change_all(
        &mut self,
        kind: i32,
        records: &[u64],
        message: impl Fn(u64) -> Vec<u8>,
    ) -> Result<(), AnyError> {
        let mut body = Vec::new();
        for record in records {
            body.extend_from_slice(&kind.to_be_bytes());
            body.extend_from_slice(&[0, 0xFF, 0xFF, 0xFF, 0xFF]); // one more, and no error
            body.extend_from_slice(&message(*record));
        }
        body.extend_from_slice(&(-1_i32).to_be_bytes());
        body.extend_from_slice(&[1, 0xFF, 0xFF, 0xFF, 0xFF]);
        let answer = self.change(MULTI, &body)?;
        // If one fails all answers are errors.
        if answer.first_chunk() != Some(&kind.to_be_bytes()) {
            return Err("ZooKeeper refused a transaction".into());
        }
        Ok(())
    }

    /// Reads a record; gives its version too.
    fn read(&mut self, record: u64, is_local: bool) -> Result<([u8; VALUE_BYTES], i32), AnyError> {
        let mut body = Vec::new();
        put_bytes(&mut body, path(record).as_bytes());
        if !is_local {
            self.ask(SYNC, &body)?;
        }
        body.push(0); // no watch
        self.ask(GET_DATA, &body)?;
        if !is_local {
            self.answer(self.request - 1)?;
        }
        let (_, answer) = self.answer(self.request)?;
        let value = answer.get(4..).and_then(<[u8]>::first_chunk).ok_or("a short answer")?;
        // Behind the value: two transactions and two times of 8 bytes, then the version.
        let version = answer.get(4 + VALUE_BYTES + 32..).and_then(<[u8]>::first_chunk);
        Ok((*value, i32::from_be_bytes(*version.ok_or("a short answer")?)))
    }

    fn send(&mut self, body: &[u8]) -> Result<(), AnyError> {
        let mut frame = Vec::with_capacity(body.len() + 4);
        put_bytes(&mut frame, body);
        Ok(self.output.write_all(&frame)?)
    }

    fn receive(&mut self) -> Result<Vec<u8>, AnyError> {
        let mut length = [0; 4];
        self.input.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.input.read_exact(&mut body)?;
        Ok(body)
    }
}

impl Client for Session {
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        match workload {
            Workload::Write => {
                self.change(SET_DATA, &set_message(records[0], value, ANY_VERSION)).map(drop)
            }
            Workload::Txn10 => {
                let message = |record| set_message(record, value, ANY_VERSION);
                self.change_all(SET_DATA, records, message)
            }
            Workload::Rmw => {
                let (found, version) = self.read(records[0], true)?;
                let message = set_message(records[0], &successor(&found), version);
                self.change(SET_DATA, &message).map(drop)
            }
            Workload::ReadLinearizable => self.read(records[0], false).map(drop),
            Workload::ReadLocal => self.read(records[0], true).map(drop),
        }
    }
}

impl Drop for Session {
    /// Otherwise the session would expire during another contender's turn.
    fn drop(&mut self) {
        let _ = self.change(CLOSE, &[]);
    }
}

const ANY_VERSION: i32 = -1;

fn set_message(record: u64, value: &[u8; VALUE_BYTES], version: i32) -> Vec<u8> {
    let mut body = Vec::with_capacity(VALUE_BYTES + 32);
    put_bytes(&mut body, path(record).as_bytes());
    put_bytes(&mut body, value);
    body.extend_from_slice(&version.to_be_bytes());
    body
}

fn create_message(record: u64) -> Vec<u8> {
    let mut body = Vec::new();
    put_bytes(&mut body, path(record).as_bytes());
    put_bytes(&mut body, &value(0));
    body.extend_from_slice(&1_i32.to_be_bytes()); // one rule: anyone may do all
    body.extend_from_slice(&31_i32.to_be_bytes());
    put_bytes(&mut body, b"world");
    put_bytes(&mut body, b"anyone");
    body.extend_from_slice(&0_i32.to_be_bytes()); // a persistent znode
    body
}

fn path(record: u64) -> String {
    format!("/{record:08}")
}

fn put_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    to.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    to.extend_from_slice(bytes);
}
