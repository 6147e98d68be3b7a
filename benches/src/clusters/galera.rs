//! Three MariaDB servers that replicate by Galera, and a minimal client for their protocol:
//! statements as text, answers in packets.
//!
//! Debian's scripts for state transfer are not needed: all servers begin with the same tables, and
//! with state files that say they were one cluster before.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_kit::{PATIENCE, free_ports, retry};

use super::load::{Client, Load, Meter, drive_nodes};
use super::place::{connect, nodes_at};
use super::records::{VALUE_BYTES, successor, value};
use super::servers::{PAUSE, Servers, batches};
use super::{Cluster, Job, NODES, Workload};
use crate::AnyError;

const PROGRAM: &str = "/usr/sbin/mariadbd";
const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";
const SYSTEM_TABLES: &str = "/usr/share/mysql/mysql_system_tables.sql";

/// How many records one statement loads.
const LOAD_BATCH: u64 = 1_000;

/// See the module.
pub(crate) struct Galera {
    servers: Servers,
}

impl Galera {
    /// Starts them with their data in `folder`; none if there is no Galera. Blocks until they have
    /// the records of all clients.
    pub(crate) fn start(folder: &Path) -> Result<Option<Galera>, AnyError> {
        if [PROGRAM, PROVIDER, SYSTEM_TABLES].iter().any(|file| !Path::new(file).exists()) {
            return Ok(None);
        }
        let ports = free_ports(3 * NODES);
        let peers: Vec<String> =
            ports[NODES..2 * NODES].iter().map(|port| format!("{}:{port}", nodes_at())).collect();
        let prepare = |node: usize| -> Result<Vec<String>, AnyError> {
            let data = folder.join(node.to_string());
            make_data(&data, node)?;
            let (own, data) = (&peers[node], data.display());
            let settings = format!(
                "--no-defaults --user=root --skip-grant-tables --bind-address=127.0.0.1 \
                 --port={} --datadir={data} --socket={data}/socket --max-connections=1000 \
                 --binlog-format=ROW --innodb-autoinc-lock-mode=2 \
                 --innodb-flush-log-at-trx-commit=0 --wsrep-on=ON --wsrep-provider={PROVIDER} \
                 --wsrep-cluster-address=gcomm://{} --wsrep-node-address={own} \
                 --wsrep-sst-method=skip \
                 --wsrep-provider-options=gmcast.listen_addr=tcp://{own};\
                 ist.recv_addr={}:{}",
                ports[node],
                peers.join(","),
                nodes_at(),
                ports[2 * NODES + node],
            );
            Ok(settings.split(' ').map(str::to_owned).collect())
        };
        let servers = Servers::start(PROGRAM, folder, &ports, prepare)?;
        let galera = Galera { servers };
        galera.load()?;
        Ok(Some(galera))
    }

    fn load(&self) -> Result<(), AnyError> {
        for &address in &self.servers.addresses {
            let open = || Connection::open(address);
            retry(PATIENCE, PAUSE, || open()?.run("SELECT number FROM record LIMIT 1"))?;
        }
        let mut client = Connection::open(self.servers.addresses[0])?;
        for batch in batches(LOAD_BATCH) {
            let rows: Vec<String> =
                batch.iter().map(|record| format!("({record},{})", hex(&value(0)))).collect();
            client.run(&format!("INSERT INTO record VALUES {}", rows.join(",")))?;
        }
        Ok(())
    }
}

/// Writes the files of a new server, as if it had been in a cluster with the others.
fn make_data(data: &Path, node: usize) -> Result<(), AnyError> {
    fs::create_dir_all(data)?;
    let folder = format!("--datadir={}", data.display());
    let mut command = Command::new(PROGRAM);
    command.args(["--no-defaults", "--user=root", "--bootstrap", &folder]);
    let said = data.with_extension("log"); // the server is noisy even without errors
    let command = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&said)?);
    let mut server = command.spawn()?;
    let tables = format!(
        "create database mysql;\nuse mysql;\n{}\ncreate database bench;\ncreate table bench.record \
         (number bigint unsigned primary key, value binary({VALUE_BYTES}) not null);\n",
        fs::read_to_string(SYSTEM_TABLES)?,
    );
    server.stdin.take().expect("piped above").write_all(tables.as_bytes())?;
    if !server.wait()?.success() {
        let said = fs::read_to_string(said)?;
        let errors: Vec<&str> = said.lines().filter(|line| line.contains("ERROR")).collect();
        return Err(format!("MariaDB made no tables: {}", errors.join("; ")).into());
    }
    let id = |node: usize| format!("0000000{node}-1605-11e4-aa3d-ab44303c044a");
    let state = format!("# GALERA saved state\nversion: 2.1\nuuid: {}\nseqno: 0\n", id(9));
    fs::write(data.join("grastate.dat"), state + "safe_to_bootstrap: 0\n")?;
    let members: String = (0..NODES).map(|node| format!("member: {} 0\n", id(node))).collect();
    let view = format!("#vwbeg\nview_id: 3 {} 1\nbootstrap: 0\n{members}#vwend\n", id(0));
    Ok(fs::write(data.join("gvwstate.dat"), format!("my_uuid: {}\n{view}", id(node)))?)
}

impl Cluster for Galera {
    fn name(&self) -> &'static str {
        "galera"
    }

    /// Galera has no leader, so the first node stands in.
    fn leader(&mut self) -> Result<usize, AnyError> {
        Ok(0)
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.ids()
    }

    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError> {
        drive_nodes(job, meter, |node| {
            let mut client = Connection::open(self.servers.addresses[node])?;
            if matches!(job.workload, Workload::ReadLinearizable | Workload::Mixed) {
                client.run("SET SESSION wsrep_sync_wait=1")?;
            }
            Ok(Box::new(client))
        })
    }
}

/// The client's capabilities: protocol 4.1, transactions, the usual password exchange, and an
/// initial database.
const ABILITIES: u32 = 0x200 | 0x2000 | 0x8000 | 0x8;

const QUERY: u8 = 3;

struct Connection {
    input: BufReader<TcpStream>,
    output: TcpStream,
}

impl Connection {
    fn open(server: SocketAddr) -> Result<Connection, AnyError> {
        let output = connect(server)?;
        let input = BufReader::new(output.try_clone()?);
        let mut connection = Connection { input, output };
        connection.receive()?; // the greeting, which a client without a password can ignore
        let mut hello = ABILITIES.to_le_bytes().to_vec();
        hello.extend_from_slice(&(1_u32 << 24).to_le_bytes()); // the longest packet
        hello.push(63); // the binary character set
        hello.extend_from_slice(&[0; 23]);
        hello.extend_from_slice(b"root\0\0bench\0");
        connection.send(1, &hello)?;
        connection.receive()?;
        Ok(connection)
    }

    fn send(&mut self, number: u8, body: &[u8]) -> Result<(), AnyError> {
        let mut packet = (body.len() as u32).to_le_bytes();
        packet[3] = number;
        Ok(self.output.write_all(&[&packet, body].concat())?)
    }

    /// The next packet, if it is no error.
    fn receive(&mut self) -> Result<Vec<u8>, AnyError> {
        let mut head = [0; 4];
        self.input.read_exact(&mut head)?;
        head[3] = 0;
        let mut body = vec![0; u32::from_le_bytes(head) as usize];
        self.input.read_exact(&mut body)?;
        match body.first() {
            Some(0xFF) => Err(format!("MariaDB: {}", String::from_utf8_lossy(&body[3..])).into()),
            Some(_) => Ok(body),
            None => Err("MariaDB says nothing".into()),
        }
    }

    /// Runs a statement; gives the last row that it answers, if any.
    fn run(&mut self, statement: &str) -> Result<Option<Vec<u8>>, AnyError> {
        self.send(0, &[&[QUERY], statement.as_bytes()].concat())?;
        if self.receive()?[0] == 0 {
            return Ok(None);
        }
        // Columns, an end, rows, an end.
        let is_end = |packet: &[u8]| packet[0] == 0xFE && packet.len() < 9;
        while !is_end(&self.receive()?) {}
        let mut last = None;
        loop {
            let packet = self.receive()?;
            if is_end(&packet) {
                return Ok(last);
            }
            last = Some(packet);
        }
    }

    fn write(&mut self, record: u64, value: &[u8; VALUE_BYTES]) -> Result<(), AnyError> {
        let value = hex(value);
        self.run(&format!("UPDATE record SET value={value} WHERE number={record}")).map(drop)
    }

    fn read(&mut self, record: u64, lock: &str) -> Result<[u8; VALUE_BYTES], AnyError> {
        let row = self.run(&format!("SELECT value FROM record WHERE number={record}{lock}"))?;
        // Before the value stands its length, in one byte.
        let value = row.as_ref().and_then(|row| row.get(1..)?.first_chunk());
        Ok(*value.ok_or("MariaDB has no such record")?)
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
            Workload::Write => self.write(records[0], value),
            Workload::Txn10 => {
                self.run("BEGIN")?;
                records.iter().try_for_each(|record| self.write(*record, value))?;
                self.run("COMMIT").map(drop)
            }
            Workload::Rmw => {
                self.run("BEGIN")?;
                let found = self.read(records[0], " FOR UPDATE")?;
                self.write(records[0], &successor(&found))?;
                self.run("COMMIT").map(drop)
            }
            Workload::ReadLinearizable | Workload::ReadLocal | Workload::Mixed => {
                self.read(records[0], "").map(drop)
            }
        }
    }
}

/// Bytes as an SQL literal.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold("0x".to_owned(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writes to a string");
        text
    })
}
