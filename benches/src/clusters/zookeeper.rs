//! Three ZooKeeper servers, and the workloads as their requests.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;

use quorate_kit::{PATIENCE, free_ports, retry};

use super::load::{Client, Load, Meter, drive_nodes};
use super::place::{connect, is_there, nodes_at};
use super::records::{VALUE_BYTES, successor, value};
use super::servers::{PAUSE, Servers, batches};
use super::{Cluster, Job, NODES, Workload};
use crate::AnyError;
use crate::zookeeper::{ANY_VERSION, Op, Reply, Request, Session};

/// Debian's path of the jar, which names all other jars that it needs.
const JAR: &str = "/usr/share/java/zookeeper.jar";

/// See the module.
pub(crate) struct ZooKeeper {
    servers: Servers,
}

impl ZooKeeper {
    /// Starts them with their data in `folder`; none if there is no ZooKeeper. Blocks until they
    /// have the records of all clients.
    pub(crate) fn start(folder: &Path) -> Result<Option<ZooKeeper>, AnyError> {
        if !Path::new(JAR).exists() || !is_there("java", "-version") {
            return Ok(None);
        }
        let ports = free_ports(3 * NODES);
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
        let leader = retry(PATIENCE, PAUSE, || self.leader())?;
        let mut client = Connection::open(self.servers.addresses[leader])?;
        for batch in batches(LOAD_BATCH) {
            client.change_all(&batch, Op::Create, |path| Request::create(path, &value(0)))?;
        }
        Ok(())
    }
}

impl Cluster for ZooKeeper {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn leader(&mut self) -> Result<usize, AnyError> {
        for (node, &address) in self.servers.addresses.iter().enumerate() {
            let mut server = connect(address)?;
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
        drive_nodes(job, meter, |node| {
            Ok(Box::new(Connection::open(self.servers.addresses[node])?))
        })
    }
}

/// How many records one transaction loads.
const LOAD_BATCH: u64 = 500;

struct Connection {
    session: Session,
    /// The newest transaction that was answered: the next one is newer.
    zxid: i64,
}

impl Connection {
    fn open(server: SocketAddr) -> Result<Connection, AnyError> {
        Ok(Connection { session: Session::begin(server)?, zxid: 0 })
    }

    fn reply(&mut self) -> Result<Reply, AnyError> {
        let reply = self.session.receive()?;
        if reply.error != 0 {
            return Err(format!("ZooKeeper refused: {}", reply.error).into());
        }
        Ok(reply)
    }

    /// Asks for a change, and makes sure that it was made.
    fn change(&mut self, request: &Request) -> Result<Vec<u8>, AnyError> {
        self.session.send(request)?;
        let Reply { zxid, body, .. } = self.reply()?;
        if zxid <= self.zxid {
            return Err("ZooKeeper changed nothing".into());
        }
        self.zxid = zxid;
        Ok(body)
    }

    /// Changes all records or none, each with a request of the kind `op`.
    fn change_all(
        &mut self,
        records: &[u64],
        op: Op,
        request: impl Fn(&str) -> Request,
    ) -> Result<(), AnyError> {
        let changes = records.iter().map(|record| request(&path(*record)));
        // If one fails all answers are errors.
        if !self.change(&Request::multi(changes))?.starts_with(&(op as i32).to_be_bytes()) {
            return Err("ZooKeeper refused a transaction".into());
        }
        Ok(())
    }

    /// Reads a record; gives its version too.
    fn read(&mut self, record: u64, is_local: bool) -> Result<([u8; VALUE_BYTES], i32), AnyError> {
        let path = path(record);
        if !is_local {
            self.session.send(&Request::sync(&path))?;
        }
        self.session.send(&Request::get(&path))?;
        if !is_local {
            self.reply()?;
        }
        let answer = self.reply()?.body;
        let value = answer.get(4..).and_then(<[u8]>::first_chunk).ok_or("a short answer")?;
        // Behind the value: two transactions and two times of 8 bytes, then the version.
        let version = answer.get(4 + VALUE_BYTES + 32..).and_then(<[u8]>::first_chunk);
        Ok((*value, i32::from_be_bytes(*version.ok_or("a short answer")?)))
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
            Workload::Write => {
                self.change(&Request::set(&path(records[0]), value, ANY_VERSION)).map(drop)
            }
            Workload::Txn10 => {
                self.change_all(records, Op::Set, |path| Request::set(path, value, ANY_VERSION))
            }
            Workload::Rmw => {
                let (found, version) = self.read(records[0], true)?;
                self.change(&Request::set(&path(records[0]), &successor(&found), version)).map(drop)
            }
            Workload::ReadLinearizable | Workload::Mixed => self.read(records[0], false).map(drop),
            Workload::ReadLocal => self.read(records[0], true).map(drop),
        }
    }
}

fn path(record: u64) -> String {
    format!("/{record:08}")
}
