//! Files as people write them, the order of the sources, and the id that follows from them.

#![allow(clippy::unwrap_used)]

use std::fs;

use tempfile::TempDir;

use super::keys::{DURABILITY, INSECURE, MEMORY, NAME};
use super::*;
use crate::identity::{Identity, Member};
use crate::machine::Machine;
use crate::options;
use crate::place::Evidence;

const NODES_LINE: &str = "nodes = ['db0:7000', 'db1.example.org:7000', '192.0.2.7:7000']";

struct Desk(TempDir);

impl Desk {
    fn new() -> Self {
        Desk(tempfile::tempdir().unwrap())
    }

    fn read(
        &self,
        file: &[u8],
        variables: &[(&str, &str)],
        flags: &[(&Setting, &str)],
    ) -> Result<Settings, String> {
        fs::create_dir_all(self.0.path().join("etc")).unwrap();
        fs::write(self.0.path().join("etc/node.toml"), file).unwrap();
        let sources = Sources {
            current: self.0.path().to_owned(),
            file: Some("etc/node.toml".into()),
            variables: variables.iter().map(|(name, text)| (name.into(), text.into())).collect(),
            flags: flags.iter().map(|(key, text)| (keys::of(key), (*text).to_owned())).collect(),
        };
        Settings::of(sources).map_err(|error| error.to_string())
    }

    fn settings(&self, lines: &str) -> Result<Settings, String> {
        self.read(format!("folder = 'data'\n{lines}\n").as_bytes(), &[], &[])
    }

    /// The place of a node on the machine `name`, which has no name server.
    fn place(&self, lines: &str, name: &str) -> Result<Identity, String> {
        let settings = self.settings(lines)?;
        let addresses = name.parse().into_iter().collect();
        let machine = Machine { name: name.to_owned(), addresses, resolves: |_| Vec::new() };
        let found = Evidence::gather(&settings, machine).and_then(|evidence| {
            match evidence.in_folder()? {
                None => Ok(evidence.in_settings()?.map(|(identity, _)| identity)),
                saved => Ok(saved),
            }
        });
        found.map_err(|error| error.to_string())?.ok_or("no place".to_owned())
    }

    fn certify(&self, ids: &[u32]) {
        let folder = self.0.path().join("etc/certs");
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).unwrap();
        ids.iter().for_each(|id| fs::write(folder.join(format!("node-{id}.pem")), "").unwrap());
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, String>, words: &str) {
    let error = result.unwrap_err();
    assert!(error.contains(words), "{error}");
}

#[test]
fn a_flag_counts_over_a_variable_and_that_over_the_file() {
    let desk = Desk::new();
    let file = b"folder = 'data'\nname = 'file'\nmemory = '1GiB'\ninsecure = true\nnode_id = 1";
    let variables = [
        ("QUORATE_SERVE_NAME", "variable"),
        ("QUORATE_SERVE_MEMORY", "1.5 gb"),
        ("QUORATE_SERVE_NODE_ID", ""),
        ("QUORATE_SERVE_TLS", "./certs"),
        ("QUORATE_SERVE_PORT", "tcp://192.0.2.1:7000"),
        ("QUORATE_SERVE_SERVICE_HOST", "192.0.2.1"),
    ];
    let settings = desk.read(file, &variables, &[(NAME, "flag"), (INSECURE, "false")]).unwrap();
    assert_eq!((settings.text(NAME), settings.node_id()), (Some("flag"), Some(1)));
    assert_eq!((settings.number(MEMORY), settings.is_on(INSECURE)), (Some(1_500_000_000), false));
    assert_eq!(settings.folder(), desk.0.path().join("etc/data"));
    assert_eq!(settings.path(TLS), Some(&*desk.0.path().join("certs")));
    let misspelt = desk.read(file, &[("QUORATE_SERVE_NODEID", "1")], &[]);
    assert_refused(misspelt, "the nearest is QUORATE_SERVE_NODE_ID");
}

#[test]
fn a_file_reads_the_same_however_it_was_saved() {
    let desk = Desk::new();
    let text = "folder = 'd\u{e4}ta' # here\r\ndurability = \"100ms\"\r\nnodes = 'a:1, b:2,'";
    let marked = format!("\u{feff}{text}");
    let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
    for bytes in
        [text.into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
    {
        let settings = desk.read(&bytes, &[], &[]).unwrap();
        assert!(settings.folder().ends_with("d\u{e4}ta"));
        assert_eq!(settings.time(DURABILITY), Some(Duration::from_millis(100)));
        assert_eq!(settings.nodes(), ["a:1", "b:2"]);
    }
    assert_refused(desk.read(b"\nfolder = 'd\xe4ta'", &[], &[]), "line 2 is not UTF-8");
    assert_refused(desk.read(b"", &[], &[]), "folder: it is missing");
}

#[test]
fn a_mistake_names_its_line_its_key_and_the_remedy() {
    for (line, words) in [
        ("node = ['a:1']", "node: there is no such key; the nearest is nodes"),
        ("backup-keep = 3", "backup-keep: there is no such key; the nearest is backup_keep"),
        ("secret = 'hush'", "secret: there is no such key; the nearest is secret_file"),
        ("data-dir = 'x'", "data-dir: there is no such key; the nearest is folder"),
        (
            "[backup]\nkeep = 3",
            "backup: sections are not supported. Write keys such as backup_keep",
        ),
        ("[node]\nstatus = 'a:1'", "node: sections are not supported. Write keys such as status"),
        ("listen = db0:7000", "listen: "),
        ("folder = 'twice'", "folder: duplicate key"),
        ("memory = 2", "memory: \"2\" is not a size"),
        ("election_timeout = 300", "election_timeout: \"300\" is not a time from 20ms"),
        ("nodes = ['http://a:1']", "nodes: \"http://a:1\" is not an address"),
        ("nodes = ['0.0.0.0:1']", "nodes: no node can be reached at 0.0.0.0:1"),
        ("nodes = []", "nodes: the list must have 1 to"),
        ("nodes = -3", "nodes: \"-3\" is not a whole number from 1 to 9"),
        ("tls = true", "tls: the value must be text"),
        ("tls = '$HOME/certs'", "tls: the $ in \"$HOME/certs\" is not expanded"),
        ("status = 'a:1'\nlisten = 'a:1'", "status: another setting already uses a:1"),
        ("tls = '~/certs'", "tls: the ~ in \"~/certs\" is not expanded"),
        ("name = \"a\\u001b\"", "name: \"a\\u{1b}\" has control characters"),
        ("backup_keep = 3", "backup_keep: it has no effect without backup_folder"),
        ("max_guests = 100000", "max_guests: \"100000\" is not a whole number from 0 to 16384"),
        ("segment_size_bytes = 2", "segment_size_bytes: \"2\" is not a size from 1MiB"),
        ("connect_timeout_ms = 1", "connect_timeout_ms: this setting would have no effect"),
        ("verify_depth = 4", "verify_depth: it has no effect without tls"),
        ("restore = 'a'\njoin = 'a:1'", "restore: restore creates a new cluster"),
        ("status = 'a:65535'\nnodes = 2", "status: 2 nodes need 2 consecutive ports"),
    ] {
        let error = Desk::new().settings(line).unwrap_err();
        assert!(error.contains(&format!("node.toml, line 2: {words}")), "{error}");
        assert!(error.ends_with("nothing was changed") && !error.contains("hush"), "{error}");
    }
}

#[test]
fn a_program_keeps_or_refuses_the_keys_of_a_process() {
    let kept = |settings: &Settings| settings.expect_all_kept().map_err(|it| it.to_string());
    let mut settings = Desk::new().settings("log_level = 'debug'").unwrap();
    assert_refused(
        kept(&settings),
        "line 2: log_level: this application configures its own logging",
    );
    assert_eq!(settings.take_log().level.as_deref(), Some("debug"));
    assert_eq!(kept(&settings), Ok(()));
    assert_refused(
        kept(&Desk::new().settings("nodes = 3").unwrap()),
        "an application runs only one node",
    );
}

#[test]
fn an_application_refuses_a_limit_on_statements() {
    let desk = Desk::new();
    let settings = desk.settings("statement_timeout = '5s'").unwrap();
    let checked = crate::check(&settings, &crate::Program::default());
    assert_refused(checked.map_err(|it| it.to_string()), "line 2: statement_timeout: an app");
    assert_eq!(desk.settings("statement_timeout = '0s'").unwrap().statement_timeout(), None);
    assert_refused(desk.settings("statement_timeout = 5"), "unit");
}

#[test]
fn two_names_of_a_setting_compete_only_in_one_source() {
    let desk = Desk::new();
    let both = desk.settings("memory = '1GiB'\nsegment_size_bytes = 2000000");
    assert_refused(both, "line 3: segment_size_bytes: it is an alias of memory");
    let variable = [("QUORATE_SERVE_SEGMENT_SIZE_BYTES", "2000000")];
    let settings = desk.read(b"folder = 'data'\nmemory = '1GiB'", &variable, &[]).unwrap();
    assert_eq!(settings.number(MEMORY), Some(2_000_000));
    let mut options = Given::default();
    options.set("max_connections", "5").unwrap();
    settings.expect_none_of(&options).unwrap();
    options.set("memory", "1GiB").unwrap();
    assert_refused(settings.expect_none_of(&options).map_err(|it| it.to_string()), "not both");
}

#[test]
fn timers_follow_the_election_timeout_unless_they_are_given() {
    let timers = |lines: &str| {
        let desk = Desk::new();
        let settings = desk.settings(lines)?;
        let params = options::cluster(&settings, &desk.place(lines, "db0")?);
        let params = params.map_err(|error| error.to_string())?;
        Ok([params.election_timeout_ms, params.heartbeat_ms, params.commit_limit_ms])
    };
    assert_eq!(timers(""), Ok([1000, 166, 5000]));
    assert_eq!(timers("election_timeout_ms = 6000"), Ok([6000, 1000, 24_000]));
    assert_eq!(timers("heartbeat_ms = 10\ncommit_limit_ms = '2s'"), Ok([1000, 10, 2000]));
    assert_refused(timers("heartbeat_ms = 600"), "election_timeout_ms: it is 1000, but must be");
}

#[test]
fn a_machine_finds_itself_by_name_or_address() {
    let id = |lines: &str, name| Desk::new().place(lines, name).map(|place| place.node_id);
    let found = ["db0", "db0.example.org", "db1", "192.0.2.7"].map(|name| id(NODES_LINE, name));
    assert_eq!(found, [Ok(0), Ok(0), Ok(1), Ok(2)]);
    for stranger in ["db", "db10", "db1.example.com", "192"] {
        assert_refused(id(NODES_LINE, stranger), "no place");
    }
    let pods = "nodes = ['quorate-10.quorate:7000', 'quorate-1.quorate:7000']";
    assert_eq!(id(pods, "quorate-1"), Ok(1));
    let twins = "nodes = ['db0:7000', 'db0:7001']";
    assert_refused(id(twins, "db0"), "both db0:7000 and db0:7001 are on this machine");
    assert_eq!(id(&format!("{twins}\nlisten = '0.0.0.0:7001'"), "db0"), Ok(1));
}

#[test]
fn folder_certificate_and_machine_must_agree() {
    let (desk, lines) = (Desk::new(), format!("{NODES_LINE}\ntls = 'certs'"));
    let id = |more: &str, name| desk.place(&format!("{lines}\n{more}"), name).map(|it| it.node_id);
    desk.certify(&[0, 1]);
    assert_eq!(id("", "db1"), Ok(1));
    assert_refused(id("", "192.0.2.7"), "the directory has no node-2.pem");
    desk.certify(&[1]);
    assert_eq!(id("", "container"), Ok(1));
    assert_refused(
        id("", "db0"),
        "its certificate, but node 0 (db0:7000) according to its address",
    );
    assert_refused(
        id("node_id = 2", "db1"),
        "node 2 according to node_id, but node 1 according to its certificate",
    );
    desk.place(&lines, "db1").unwrap().save(&desk.0.path().join("etc/data")).unwrap();
    desk.certify(&[0]);
    assert_refused(
        id("", "db0"),
        "node 1 according to its data directory, but node 0 according to its certificate",
    );
    desk.certify(&[0, 1]);
    assert_refused(
        id("", "db0"),
        "its data directory, but node 0 (db0:7000) according to its address",
    );
    fs::write(desk.0.path().join("etc/data/node.json"), "{").unwrap();
    assert_refused(id("", "db1"), "node.json: it is damaged");
}

#[test]
fn the_folders_list_counts_until_the_operator_writes_a_new_address() {
    let desk = Desk::new();
    let mut saved = desk.place("nodes = 'a:1,b:1,c:1'", "c").unwrap();
    // Node 1 was replaced by node 3, and node 2 was given another port.
    saved.nodes = Member::of_list(&["a:1", "removed", "c:2", "d:1"].map(str::to_owned));
    saved.save(&desk.0.path().join("etc/data")).unwrap();
    let list = |lines: &str| {
        let place = desk.place(lines, "c").unwrap();
        assert_eq!(place.node_id, 2);
        place.list().into_iter().map(|node| node.addr).collect::<Vec<_>>().join(",")
    };
    for lines in ["", "nodes = 'a:1,b:1,c:1'", "nodes = 'a:1,c:2,d:1'", "nodes = 'a:1,d:1,c:1'"] {
        assert_eq!(list(lines), "a:1,removed,c:2,d:1", "{lines}");
    }
    assert_eq!(list("nodes = 'x:1,b:1,c:3'"), "x:1,removed,c:3,d:1");
    assert_eq!(list("address = 'c:4'"), "a:1,removed,c:4,d:1");
}

#[test]
fn another_order_is_a_swap_only_if_this_node_is_at_its_new_address() {
    let desk = Desk::new();
    let saved = desk.place("nodes = 'a:1,b:1,c:1'", "a").unwrap();
    saved.save(&desk.0.path().join("etc/data")).unwrap();
    let list = |lines: &str, machine| {
        let place = desk.place(lines, machine)?;
        Ok::<_, String>(
            place.list().into_iter().map(|node| node.addr).collect::<Vec<_>>().join(","),
        )
    };
    assert_eq!(list("nodes = 'b:1,a:1,c:1'", "a").unwrap(), "a:1,b:1,c:1");
    assert_eq!(list("nodes = 'b:1,a:1,c:1'", "b").unwrap(), "b:1,a:1,c:1");
    assert_eq!(list("nodes = 'b:1,c:1,d:1'", "b").unwrap(), "b:1,c:1,d:1");
    assert_refused(list("nodes = 'a:1,b:1,c:1'", "b"), "Give each machine its own data");
    assert_refused(list("nodes = 'c:1,a:1,b:1'", "b"), "Give each machine its own data");
}
