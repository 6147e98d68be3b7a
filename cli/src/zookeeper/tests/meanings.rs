//! Tables of settings: each line means the same as it does to ZooKeeper, or is refused by name.

use std::fs;
use std::time::Duration;

use quorate::DurabilityMode;

use super::THREE;
use crate::zookeeper::dialect::Source;
use crate::zookeeper::failure::Failure;
use crate::zookeeper::folder;
use crate::zookeeper::properties::Properties;
use crate::zookeeper::settings::Settings;

/// The settings of server 5 of three. A line that begins with `-D` is a flag of the JVM, and one
/// with `+D` an argument of the command. `DIR` stands for the folder.
fn read_in(folder: &tempfile::TempDir, lines: &str) -> Result<Settings, Failure> {
    let jaas = "Server { a.DigestLoginModule required \"user_app/host@REALM\"=\"x\"; };";
    for (name, text) in [("myid", "5"), ("jaas", jaas), ("dynamic", "skipACL=no")] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let servers = if lines.contains("dynamicConfigFile") { "" } else { THREE };
    let text = format!("dataDir=DIR\nclientPort=2181\n{servers}{lines}");
    let text = text.replace("DIR", folder.path().to_str().unwrap());
    let (flags, file): (Vec<_>, Vec<_>) =
        text.lines().partition(|line| line.starts_with("-D") || line.starts_with("+D"));
    let mut properties = Properties::parse(&file.join("\n"))?;
    let source =
        |flag: &str| if flag.starts_with('-') { Source::JvmFlags } else { Source::Arguments };
    properties.define_from(flags.iter().map(|flag| (&flag[2..], source(flag))));
    Settings::new(&properties)
}

fn read(lines: &str) -> Result<Settings, Failure> {
    read_in(&tempfile::tempdir().unwrap(), lines)
}

fn syncs(settings: &Settings) -> bool {
    settings.database.durability.as_ref().unwrap().mode == DurabilityMode::Sync
}

type State = fn(&Settings) -> bool;

#[test]
fn each_switch_has_its_own_words() {
    const WORDS: [&str; 9] = ["true", "TRUE", "yes", "YES", "false", "False", "no", "NO", "1"];
    // For each word: on, off, or refused.
    const JAVA: &str = "++!!----!";
    const KEY: &str = "++++----!";
    let table: [(&str, &str, State); 14] = [
        ("skipACL", "!!+!----!", |it| it.server.skips_acl),
        ("forceSync", "++++++-+!", syncs),
        ("admin.enableServer", "++++-!!!!", |it| it.ports.admin.is_some()),
        ("sessionRequireClientSASLAuth", JAVA, |it| it.server.required_schemes == ["sasl"]),
        ("enforce.auth.schemes=ip\nenforce.auth.enabled", JAVA, |it| {
            it.server.required_schemes == ["ip"]
        }),
        ("allowSaslFailedClients", JAVA, |it| it.server.allows_failed_sasl),
        ("enforceQuota", JAVA, |it| it.tree.enforces_quotas),
        ("extendedTypesEnabled", JAVA, |it| it.tree.allows_ttl),
        ("-Dreadonlymode.enabled", JAVA, |it| it.server.serves_read_only),
        ("db.autocreate", JAVA, |it| !it.needs_initialize),
        ("DigestAuthenticationProvider.enabled", "++!!!!!!!", |_| true),
        ("reconfigEnabled", KEY, |it| it.ensemble.as_ref().unwrap().allows_reconfig),
        ("localSessionsEnabled", KEY, |it| it.server.refuses_ephemerals),
        ("quorate.insecure", KEY, |it| it.server.insecure),
    ];
    for (start, expected, state) in table {
        let name = start.lines().last().unwrap().trim_start_matches("-D");
        let outcome = |word| match read(&format!("{start}={word}\t")) {
            Ok(settings) if state(&settings) => '+',
            Ok(_) => '-',
            Err(refusal) if refusal.to_string().contains(name) => '!',
            Err(other) => panic!("{name}={word}: {other}"),
        };
        assert_eq!(String::from_iter(WORDS.map(outcome)), expected, "{name}");
    }
}

#[test]
fn lines_have_zookeepers_meaning() {
    let table: [(&str, State); 21] = [
        ("-Dzookeeper.skipACL=yes", |it| it.server.skips_acl),
        ("+DskipACL=yes", |it| it.server.skips_acl),
        ("skipACL=yes\nzookeeper.skipACL=yes", |it| it.server.skips_acl),
        ("skipACL=no\n-Dzookeeper.skipACL=yes", |it| !it.server.skips_acl),
        ("zookeeper.skipACL=no", |it| !it.server.skips_acl),
        ("zookeeper.forceSync=no", syncs),
        ("-DforceSync=no", syncs),
        ("forceSync=no\u{a0}", syncs),
        ("-Dzookeeper.forceSync=no", |it| !syncs(it)),
        ("superUsers=a\nsuperUser.1=b", |it| it.server.super_users.len() == 1),
        ("maxClientCnxns=-1", |it| it.server.max_connections_per_address == 0),
        ("maxClientCnxns=010", |it| it.server.max_connections_per_address == 10),
        ("maxCnxns=0", |it| it.server.max_connections > 1 << 30),
        ("maxCnxns=0x10", |it| it.server.max_connections == 16),
        ("maxCnxns=007", |it| it.server.max_connections == 7),
        ("4lw.commands.whitelist=", |it| it.server.words == ["srvr"]),
        ("datadir.autocreate=false", syncs),
        ("kerberos.removeHostFromPrincipal=true", syncs),
        ("-Dznode.container.maxNeverUsedIntervalMs=0", |it| {
            it.tree.unused_container_limit.is_none()
        }),
        ("-Dznode.container.maxNeverUsedIntervalMs=5000", |it| {
            it.tree.unused_container_limit == Some(Duration::from_secs(5))
        }),
        ("quorate.insecure=true\nclientPortAddress=::\nserver.5=a:3:4;127.0.0.1:2181", |it| {
            it.ports.plain_addresses() == ["127.0.0.1:2181"]
        }),
    ];
    for (lines, holds) in table {
        assert!(holds(&read(lines).unwrap_or_else(|why| panic!("{lines}: {why}"))), "{lines}");
    }
}

#[test]
fn a_line_with_another_meaning_is_refused_by_name() {
    const TLS: &str = "secureClientPort=2281\nssl.keyStore.location=k\n";
    const JAAS: &str = "-Djava.security.auth.login.config=DIR/jaas\n";
    for (before, line) in [
        ("", "zookeeper.skipACL=yes"),
        ("", "-DskipACL=yes"),
        ("", "skipACL=yes\u{a0}"),
        ("", "zookeeper.superUser=root"),
        ("", "zookeeper.DigestAuthenticationProvider.superDigest=a:b"),
        ("", "DigestAuthenticationProvider.superDigest=a:b,c:d"),
        ("", "DigestAuthenticationProvider.enabled="),
        ("", "-Dzookeeper.reconfigEnabled=true"),
        ("sslQuorum=true\n", "-DsslQuorum=false"),
        ("quorum.auth.enableSasl=true\n", "zookeeper.quorum.auth.enableSasl=false"),
        ("-Dzookeeper.enforce.auth.enabled=true\n", "zookeeper.enforce.auth.enabled=false"),
        ("", "-Djute.maxbuffer=01000000"),
        ("", "admin.serverPort=08080"),
        ("", "letAnySaslUserDoX=anyone"),
        ("", "oraclePath=/oracle"),
        ("", "-Dcom.sun.net.ssl.checkRevocation=true"),
        ("dataLogDir=DIR/unmounted\n", "datadir.autocreate=false"),
        (TLS, "zookeeper.ssl.clientAuth=none"),
        (TLS, "ssl.clientAuth=false"),
        (TLS, "ssl.protocol=TLSv1.1"),
        (JAAS, "kerberos.removeRealmFromPrincipal=true"),
    ] {
        let name = line.split_once('=').unwrap().0.trim_start_matches("-D");
        let refusal = read(&format!("{before}{line}")).expect_err(line).to_string();
        assert!(refusal.contains(name), "{line}: {refusal}");
    }
    let refusal = read("dynamicConfigFile=DIR/dynamic").unwrap_err().to_string();
    assert!(refusal.contains("skipACL"), "{refusal}");
}

#[test]
fn without_autocreate_the_file_initialize_allows_one_start_without_data() {
    let dir = tempfile::tempdir().unwrap();
    let settings = read_in(&dir, "db.autocreate=false").unwrap();
    let start = || folder::expect_no_data_left_behind(&settings).map_err(|it| it.to_string());
    assert!(start().unwrap_err().contains("db.autocreate"));
    fs::write(dir.path().join("initialize"), "").unwrap();
    start().unwrap();
    folder::use_up_initialize(&settings).unwrap();
    assert!(start().is_err());
}
