//! Tests of the files' syntax and of the settings. `tests/zookeeper` has those of whole ensembles.

mod meanings;

use std::fs;
use std::time::Duration;

use quorate::DurabilityMode;
use quorate_coordination::Id;
use quorate_coordination::ensemble::{DynamicConfig, Identity, ServerList};

use super::failure::Failure;
use super::properties::Properties;
use super::settings::Settings;
use super::{dynamic, jaas};

const THREE: &str = "server.1=localhost:1:2\nserver.5=localhost:3:4\nserver.30=localhost:5:6\n";

/// The settings of server 5, with more lines. `DIR` stands for its folder.
fn settings(more: &str) -> Result<Settings, Failure> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("myid"), "\u{feff}5 \r\n").unwrap();
    fs::write(folder.path().join("dynamic"), format!("{THREE}version=100000000")).unwrap();
    let text = format!("dataDir=DIR\nclientPort=2181\n{more}");
    Settings::new(&Properties::parse(&text.replace("DIR", folder.path().to_str().unwrap()))?)
}

fn servers(text: &str) -> Result<ServerList, Failure> {
    Properties::parse(text)?.servers()
}

#[test]
fn every_way_to_write_a_property_gives_the_same_value() {
    for text in [
        "a=x:é",
        " \ta = x:é \t\r\n",
        "a:x\\:\\u00e9",
        "a x:é",
        "# b\\\n! a=c\ra=x\\\r\n   :é",
        "a=old\nzookeeper.a=x:é\\",
        "b=\\\\\na\u{a0}=\u{a0}x:é",
    ] {
        assert_eq!(Properties::parse(text).unwrap().text("a"), Some("x:é"), "{text:?}");
    }
}

#[test]
fn every_encoding_of_a_file_gives_the_same_value() {
    let (file, marked) = (tempfile::NamedTempFile::new().unwrap(), "\u{feff}a=é\r\n");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    for bytes in
        [b"a=\xe9".to_vec(), marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    {
        fs::write(&file, bytes).unwrap();
        assert_eq!(Properties::read(file.path()).unwrap().text("a"), Some("é"));
    }
    fs::write(&file, vec![b'#'; (1 << 20) + 1]).unwrap();
    assert!(Properties::read(file.path()).is_err_and(|it| it.to_string().contains("1 MiB")));
}

#[test]
fn the_file_goes_before_prefixed_flags_only() {
    let mut properties = Properties::parse("a=file\nb=file").unwrap();
    properties.define(["zookeeper.a=flag", "b=flag", "zookeeper.c=first", "zookeeper.c=x=y"]);
    assert_eq!(["a", "b", "c"].map(|name| properties.text(name).unwrap()), ["file", "flag", "x=y"]);
}

#[test]
fn voters_get_nodes_in_the_order_of_their_ids_with_their_weights() {
    let more = "server.2=localhost:7:8:observer\ngroup.1=1:5:30\nweight.30=3";
    let ensemble = settings(&format!("{THREE}{more}")).unwrap().ensemble.unwrap();
    let params = Identity::from_files(&ensemble).unwrap().params(&ensemble).unwrap();
    let nodes: Vec<_> = params.nodes.iter().map(|node| (&*node.addr, node.qrank)).collect();
    assert_eq!(nodes, [("localhost:1", 1), ("localhost:3", 1), ("localhost:5", 3)]);
    assert_eq!(params.node_id, 1);
    assert_eq!(servers(&ensemble.servers.config(1)).unwrap(), ensemble.servers);
    let dynamic = settings("dynamicConfigFile=DIR/dynamic").unwrap().ensemble.unwrap();
    assert_eq!(dynamic.founders, [1, 5, 30]);
}

#[test]
fn defaults_are_zookeepers() {
    let Settings { server, tree, database, ports, ensemble, .. } = settings("snapCount=9").unwrap();
    assert_eq!((server.min_session_timeout_ms, server.max_session_timeout_ms), (6_000, 60_000));
    assert_eq!((server.max_connections_per_address, server.max_outstanding), (60, 1_000));
    assert!(
        !tree.allows_ttl && !tree.enforces_quotas && ports.admin.is_none() && ensemble.is_none()
    );
    assert_eq!(database.durability.unwrap().mode, DurabilityMode::Sync);
}

#[test]
fn settings_reach_their_options() {
    let text = "tickTime=200\njute.maxbuffer=0x1000\nforceSync=no\ndataLogDir=DIR/fast\n\
        localSessionsEnabled=TRUE\nsuperUser=root\n4lw.commands.whitelist=mntr, ruok\n\
        enforce.auth.enabled=true\nenforce.auth.schemes=digest\nquorate.linearizableReads=true";
    let Settings { server, tree, database, ports, .. } = settings(text).unwrap();
    assert_eq!((tree.heartbeat, server.max_request_bytes), (Duration::from_millis(50), 4096));
    assert_eq!(server.super_users, [Id::new("sasl", "root")]);
    assert_eq!(server.words, ["mntr", "ruok", "srvr"]);
    assert_eq!(server.required_schemes, ["digest"]);
    assert!(server.refuses_ephemerals && ports.for_clients()[0].is_linearizable);
    let durability = database.durability.unwrap();
    assert!(durability.mode != DurabilityMode::Sync && durability.folder.ends_with("fast/quorate"));
}

#[test]
fn plain_ports_stay_on_loopback_unless_insecure() {
    for address in ["", "0.0.0.0", "::", "[::]"] {
        let text = format!("clientPortAddress={address}\nadmin.enableServer=true\n");
        let closed = settings(&text).unwrap().ports;
        let addresses = closed.plain_addresses().join(" ");
        assert!(["127.0.0.1:2181 [::1]:2181", "127.0.0.1:2181"].contains(&&*addresses));
        assert_eq!(closed.admin.unwrap().address, "127.0.0.1:8080");
        let open = settings(&format!("{text}quorate.insecure=true")).unwrap().ports;
        assert!(["[::]:2181", "0.0.0.0:2181"].contains(&&*open.plain_addresses().join(" ")));
    }
}

#[test]
fn a_refusal_names_the_cause() {
    for (text, cause) in [
        ("tickTime=2000 # ms", "a line of their own"),
        ("dataDir=C:\\users", "line 6"),
        ("dataDir=DIR/other", "myid"),
        ("clientPort=", "clientPort is missing"),
        ("clientPortAddress=192.0.2.1", "quorate.insecure"),
        ("server.5=localhost:3:4;2182", "2182"),
        ("server.5=localhost:1:2", "both at"),
        ("group.1=1\ngroup.2=5:30", "several groups"),
        ("quorate.founders=5", "majority"),
        ("quorate.insecur=true", "unknown setting"),
        ("clientPort=\nclientport=1", "Write it as clientPort"),
        ("sslquorum=true", "sslQuorum"),
        ("sslQuorum=true", "quorate.cert"),
        ("quorum.auth.enableSasl=true", "quorate.secretFile"),
        ("enforce.auth.enabled=ture", "true or false"),
        ("enforce.auth.enabled=true", "enforce.auth.schemes"),
        ("authProvider.1=org.example.Own", "authProvider.1"),
        ("DigestAuthenticationProvider.digestAlg=SHA-256", "digestAlg"),
        ("ssl.ocsp=true", "ssl.ocsp"),
        ("secureClientPort=2281", "ssl.keyStore.location"),
        (
            "secureClientPort=2281\nssl.keyStore.location=k\nssl.context.supplier.class=C",
            "supplier",
        ),
        ("admin.serverPort=1\nadmin.forceHttps=true", "admin.forceHttps"),
    ] {
        let refusal = settings(&format!("{THREE}{text}")).unwrap_err().to_string();
        assert!(refusal.contains(cause), "{text}: {refusal}");
    }
}

#[test]
fn only_the_users_of_the_servers_section_count() {
    let text = r#"Client { a.Krb5LoginModule required user_client="x"; };
        /* Server { */ Server { a.DigestLoginModule required // user_gone="x"
            user_app = "p;}\"//é" debug=true user_other=bare; };"#;
    let users = [("app", "p;}\"//é"), ("other", "bare")].map(|(a, b)| (a.into(), b.into()));
    assert_eq!(jaas::users(text, "Server").unwrap(), users);
    assert!(jaas::users(text, "Client").unwrap_err().contains("Kerberos"));
    for (length, _) in text.trim_end_matches(';').char_indices() {
        assert_eq!(jaas::users(&text[..length], "Server").unwrap_or_default(), []);
    }
}

#[test]
fn the_status_port_is_off_until_named_and_beyond_loopback_only_if_allowed() {
    let port = |more| settings(more).map(|settings| settings.status_port);
    assert!(port("").unwrap().is_none());
    let local = port("quorate.statusAddress=127.0.0.1:9464\nquorate.statusHosts=a, b").unwrap();
    assert_eq!(local.unwrap().options.host_names, ["a", "b"]);
    let refused = port("quorate.statusAddress=0.0.0.0:9464").unwrap_err().to_string();
    assert!(refused.contains("quorate.statusInsecure"), "{refused}");
    assert!(port("quorate.statusAddress=nowhere").unwrap_err().to_string().contains("HOST:PORT"));
    let open = settings("quorate.statusAddress=0.0.0.0:9464\nquorate.statusInsecure=true").unwrap();
    assert!(open.status_port.unwrap().options.insecure && !open.server.insecure);
}

#[test]
fn the_patience_follows_tick_time_and_sync_limit() {
    for (lines, stall_ms) in [
        ("tickTime=2000\nsyncLimit=15", 30_000),
        ("tickTime=500", 2_500),
        ("syncLimit=0", 15_000),
        ("tickTime=86400000\nsyncLimit=2147483647", 86_400_000),
    ] {
        let Settings { tree, ensemble, .. } = settings(&format!("{THREE}{lines}")).unwrap();
        assert_eq!(tree.stall_limit, Duration::from_millis(stall_ms), "{lines}");
        let params = ensemble.unwrap().params;
        assert!(params.commit_limit_ms >= stall_ms && params.election_timeout_ms == 300);
    }
    assert!(settings("syncLimit=soon").is_err_and(|it| it.to_string().contains("syncLimit")));
}

#[test]
fn the_metrics_port_leaves_loopback_only_if_allowed_and_never_stops_the_server() {
    let address = |more: &str| settings(more).unwrap().metrics_port.map(|port| port.at.address);
    let named = "metricsProvider.className=org.example.PrometheusMetricsProvider\n";
    assert_eq!(address(named).unwrap(), "127.0.0.1:7000");
    assert_eq!(address("metricsProvider.httpPort=7").unwrap(), "127.0.0.1:7");
    let far = format!("{named}metricsProvider.httpHost=192.0.2.1\n");
    assert_eq!(address(&format!("{far}quorate.statusInsecure=true")).unwrap(), "192.0.2.1:7000");
    let other = "metricsProvider.className=a.NullMetricsProvider\nmetricsProvider.httpPort=7";
    assert_eq!(["", &far, other, "metricsProvider.httpPort=x"].map(address), [const { None }; 4]);
}

#[test]
fn writing_the_dynamic_file_keeps_all_other_bytes_of_the_configuration() {
    let folder = tempfile::Builder::new().prefix("a\\ é").tempdir().unwrap();
    let (main, listed) = (folder.path().join("zoo.cfg"), servers(THREE).unwrap());
    let old =
        b"# caf\xe9 \\\r\n server.9 = a:1:\\\r\n  2\r\nserver.realm=x\rclientPort=1\nlast=z\\";
    fs::write(&main, old).unwrap();
    for version in [0x1f, 0x20] {
        let file = dynamic::write(&main, &listed, version, &["clientPort=2".into()]).unwrap();
        assert!(fs::read(&main).unwrap().starts_with(b"# caf\xe9 \\\r\nserver.realm=x\rlast=z\\"));
        let new = Properties::read(&main).unwrap();
        let values = ["last", "clientPort", "server.9", "dynamicConfigFile"].map(|it| new.text(it));
        assert_eq!(values, [Some("z"), Some("2"), None, file.to_str()]);
        assert_eq!(dynamic::version_in_name(file.to_str().unwrap()), Some(version));
        assert_eq!(Properties::read(&file).unwrap().servers().unwrap(), listed);
    }
    assert_eq!(fs::read(folder.path().join("zoo.cfg.bak")).unwrap(), old);
}

#[test]
fn a_server_can_start_with_the_files_that_it_writes() {
    let lines = "server.5=0.0.0.0:3:4\nserver.1=localhost:1:2\nclientPortAddress=127.0.0.2";
    let Settings { ensemble, ports, .. } = settings(lines).unwrap();
    let written = |text| {
        let config = DynamicConfig { servers: servers(text).unwrap(), ..DynamicConfig::default() };
        let list = ensemble.as_ref().unwrap().for_files(&config);
        let beside = ports.lines_beside(&list.0[&5]).map(|lines| lines.join(" "));
        (list.0[&5].to_string(), beside.unwrap_or("none".into()))
    };
    let host = "clientPortAddress=127.0.0.2";
    assert_eq!(
        written("server.5=a:7:8;2181"),
        ("0.0.0.0:7:8:participant;0.0.0.0:2181".into(), host.into())
    );
    assert_eq!(
        written("server.1=a:1:2"),
        ("0.0.0.0:3:4:observer".into(), format!("clientPort=2181 {host}"))
    );
    assert_eq!(written("server.5=a:7:8;2182").1, "none");
    let outdated = "dynamicConfigFile=DIR/dynamic\nquorate.founders=5,6\nquorate.nodes=6,5";
    let ensemble = settings(outdated).unwrap().ensemble.unwrap();
    assert_eq!((ensemble.founders, ensemble.nodes), (vec![1, 5, 30], vec![None, Some(5)]));
}
