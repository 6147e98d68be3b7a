//! Holds the library's table of settings to the code, to the messages and to the manual.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use quorate::settings::{Given, Interface, Kind, Preset, Setting, Way};
use quorate::{ClusterNodeParams, ClusterParams, Durability, Options, TlsParams};

use super::keys::{
    COORDINATION, FORMER_KEY, FORMER_KEY_FILE, KEY, SETTINGS, STATUS, STATUS_INSECURE, USER_SECRET,
    find, named,
};

/// With this variable the test of the manual writes its tables.
const WRITE_VARIABLE: &str = "QUORATE_WRITE_PAGES";

/// The code whose messages reach the operator and the clients of a served node.
const SERVING: [&str; 9] = [
    "cluster/replica/src",
    "cluster/src",
    "coordination/src/clients",
    "coordination/src/tree",
    "engine/durable/src",
    "engine/src",
    "server/src",
    "sql/src",
    "sqlite/src",
];

/// Names in messages that no served node can give, each with the reason.
const NEVER_IN_SERVE: [(&str, &str); 5] = [
    ("connect_timeout_ms", "a node from a file waits without a limit"),
    ("fields_by_name", "only a standalone database refuses moved fields"),
    ("nw_type", "a file has only addresses of TCP"),
    ("verify_mode", "the message is about another mode than the default"),
    ("read_only", "it is the client's own option"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// All that the settings make of options that have every part.
fn effect(given: &Given, way: Way) -> String {
    let disk = Durability::sync("data").with_key(quorate::Key::from_bytes([1; 32]));
    let cluster = ClusterParams::new(0, vec![ClusterNodeParams::new("localhost:1")]);
    let cluster = cluster.with_tls(TlsParams::new("a.pem", "a.key", "ca.pem"));
    let options = match way {
        Way::Guest => return format!("{:?}", given.guest().unwrap()),
        Way::Worker => return format!("{:?}", given.worker().unwrap()),
        Way::Node => given.options(Options::from(cluster).durable(disk)).unwrap(),
        _ => given.options(Options::default().durable(disk)).unwrap(),
    };
    let key = options.durability.as_ref().and_then(|disk| disk.key.as_ref());
    let tree = crate::tree_options(given, quorate_coordination::TreeOptions::default());
    format!("{options:?} {tree:?} {:?}", key.map(quorate::Key::fingerprint))
}

/// Each setting that a program gives by name, with each way that takes it.
fn cases() -> Vec<(&'static Setting, Way, Given)> {
    let mut cases = Vec::new();
    for &setting in SETTINGS {
        for way in [Way::Alone, Way::Node, Way::Guest, Way::Worker] {
            let mut needed = Given::default();
            if way == Way::Guest && setting.is_of_tls() {
                for file in ["cert_file_pem", "pkey_file_pem", "ca_file_pem"] {
                    needed.set(file, "a.pem").unwrap();
                }
            }
            cases.extend(setting.is_for(way).then_some((setting, way, needed)));
        }
    }
    cases
}

#[test]
fn every_default_of_the_table_is_the_true_one() {
    for (setting, way, mut given) in cases() {
        let Preset::Value(default) = setting.default else { continue };
        let without = effect(&given, way);
        given.set(setting.name, default).unwrap();
        assert_eq!(effect(&given, way), without, "{setting:?}");
    }
    for setting in SETTINGS {
        let own = if let Preset::Value(text) = setting.default { Some(text) } else { None };
        for text in setting.other_defaults.iter().map(|(_, text)| *text).chain(own) {
            assert!(setting.kind_in_file.admits(&setting.parse_default(text)), "{setting:?}");
        }
    }
}

#[test]
fn every_name_of_every_setting_has_an_effect() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file").to_str().unwrap().to_owned();
    fs::write(&file, "a".repeat(64)).unwrap();
    // The interfaces start the services themselves, and the user's secret would make a file.
    let is_service = |it: &Setting| [STATUS, STATUS_INSECURE, COORDINATION].contains(&it);
    let is_tried = |it: &Setting| !is_service(it) && it != USER_SECRET;
    for (setting, way, before) in cases().into_iter().filter(|case| is_tried(case.0)) {
        let text = match setting.kind {
            Kind::Switch if setting.default == Preset::Value("true") => "false",
            Kind::Switch => "true",
            Kind::Count(..) => "7",
            Kind::Size(..) => "3MiB",
            Kind::Time(..) | Kind::SyncOrTime(..) => "7s",
            Kind::Word(words) => words[1],
            _ => &file,
        };
        for name in setting.names() {
            let mut given = before.clone();
            given.set(name, text).unwrap();
            assert_ne!(effect(&given, way), effect(&before, way), "{name} for {way}");
            assert_eq!(find(name).unwrap().0, setting, "two settings are called {name}");
        }
    }
}

#[test]
fn a_setting_without_an_effect_is_refused() {
    let refusal = |name, text| Options::default().with_settings([(name, text)]).unwrap_err().why;
    assert!(
        refusal("max_guests", "1").contains("does not apply to a database without a list of nodes")
    );
    assert!(refusal("backup_keep", "1").contains("does not apply to"));
    assert!(refusal("status", "localhost:1").contains("does not start that service"));
    assert!(refusal(KEY.name, "a passphrase").contains("Set folder"));
    assert!(refusal(FORMER_KEY.name, "a passphrase").contains("requires key"));
    assert!(refusal(FORMER_KEY_FILE.name, "").contains("empty"));
    assert!(refusal("memory", "2000000").contains("with its unit"));
    assert!(refusal("max_connections", "4294967296").contains("whole number"));
}

#[test]
fn a_served_node_has_room_for_a_web_application() {
    let defaults = crate::options::of_a_server();
    let cluster = defaults.cluster(ClusterParams::new(0, Vec::new())).unwrap();
    let connections = crate::Program::absent().database.max_connections;
    assert!(cluster.max_guests >= 256 && connections * cluster.conn_pool_factor / 100 >= 1000);
    assert_eq!(crate::Program::default().database.max_connections, 10, "programs keep theirs");
}

/// The words of all sentences in the string literals below `path`, without those of tests.
fn words_of_messages(path: &Path, words: &mut BTreeSet<String>) {
    let name = path.file_name().unwrap().to_string_lossy();
    if name.contains("test") || path.ends_with("params/table.rs") {
        return;
    }
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries.for_each(|entry| words_of_messages(&entry.unwrap().path(), words));
    }
    let text = if name.ends_with(".rs") { fs::read_to_string(path).unwrap() } else { return };
    let lines = text.lines().take_while(|line| !line.starts_with("mod tests {"));
    let code: Vec<_> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n").replace("\\\\", "").replace("\\\"", "").replace("'\"'", "");
    for sentence in code.split('"').skip(1).step_by(2).filter(|literal| literal.contains(' ')) {
        // A name in braces is a variable of the code.
        let shown = sentence.split('{').map(|part| part.rsplit('}').next().unwrap_or_default());
        let found = shown.flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_'));
        words.extend(found.map(str::to_owned));
    }
}

/// Python and C take every setting of a file that they can carry out, from the same table.
#[test]
fn every_setting_that_a_message_names_is_a_key() {
    let mut words = BTreeSet::new();
    SERVING.iter().for_each(|folder| words_of_messages(&root().join(folder), &mut words));
    assert!(words.contains("max_guests") && words.contains("segment_size_bytes"));
    let fields = effect(&Given::default(), Way::Node);
    // A single word, such as `secret`, is plain English too.
    let is_setting = |word: &&String| {
        word.contains('_') && (find(word).is_some() || fields.contains(&format!(" {word}: ")))
    };
    let is_excused = |word: &String| NEVER_IN_SERVE.iter().any(|(name, _)| name == word);
    let settings = words.iter().filter(is_setting).filter(|word| !is_excused(word));
    let lacking: Vec<_> = settings.filter(|word| named(word).is_none()).collect();
    assert!(lacking.is_empty(), "messages name {lacking:?}, which quorate serve does not take");
}

fn row(setting: &Setting) -> String {
    let names: Vec<_> = setting.names().map(|name| format!("`{name}`")).collect();
    let meaning = format!("{}.", setting.help);
    let mut default = match setting.default {
        Preset::Value(text) | Preset::Words(text) => text.to_owned(),
        _ => String::new(),
    };
    for (interface, text) in setting.other_defaults {
        default += &match interface {
            Interface::Python => format!("; {text} in Python"),
            Interface::Serve => format!("; {text} in `serve`"),
            _ => format!("; {text} in a file"),
        };
    }
    let ways = setting.ways.iter().filter_map(|way| match way {
        Way::Alone => Some("standalone"),
        Way::Node => Some("node"),
        Way::File => Some("file"),
        Way::Guest => Some("guest"),
        Way::Worker => Some("worker"),
        _ => None,
    });
    let ways = ways.collect::<Vec<_>>().join(", ");
    let cells = [names.join(", "), meaning, default, values(setting), ways];
    format!("| {} |\n", cells.join(" | ")).replace("|  |", "| |")
}

/// The item of the list below the table, if the setting needs more than its one sentence.
fn note(setting: &Setting) -> Option<String> {
    let instead = setting.in_python.map(|instead| format!("In Python, use {instead}."));
    let text = format!("{} {}", setting.advice, instead.unwrap_or_default());
    let text = text.trim();
    (!text.is_empty()).then(|| format!("- `{}`: {text}\n", setting.name))
}

fn values(setting: &Setting) -> String {
    let usual = match setting.kind {
        Kind::Switch => "switch".to_owned(),
        Kind::Word(words) => words.join(", "),
        Kind::SyncOrTime(..) => "sync, or a time".to_owned(),
        Kind::Names | Kind::Addresses | Kind::Nodes => "list".to_owned(),
        Kind::Address => "address".to_owned(),
        Kind::File | Kind::Folder => "path".to_owned(),
        Kind::Files => "one or two paths".to_owned(),
        Kind::Time(0, u64::MAX) => "time".to_owned(),
        Kind::Size(0, u64::MAX) => "size".to_owned(),
        Kind::Count(min, max) if max == u64::from(u32::MAX) => format!("at least {min}"),
        kind => kind.range_in_words().unwrap_or_else(|| "text".to_owned()),
    };
    match setting.kind_in_file.range_in_words().filter(|_| setting.kind_in_file != setting.kind) {
        Some(range) => format!("{usual}; in a file {range}"),
        None => usual,
    }
}

/// The offset after the last line of the paragraph that contains `at`.
fn paragraph_end(page: &str, at: usize) -> usize {
    page[at..].find("\n\n").map_or(page.len(), |length| at + length + 1)
}

/// The page with a new table under the heading of each topic, and a new list of notes directly
/// after it. Its other text is written by hand.
fn with_tables(page: &str) -> String {
    let topics: BTreeSet<_> = SETTINGS.iter().map(|setting| setting.topic).collect();
    let mut page = page.to_owned();
    for topic in topics {
        let heading = page.find(&format!("\n## {topic}\n")).expect(topic);
        let start = heading + page[heading..].find("\n| setting |").expect(topic) + 1;
        let mut end = paragraph_end(&page, start);
        if page[end..].starts_with("\n- `") {
            end = paragraph_end(&page, end);
        }
        let settings = || SETTINGS.iter().copied().filter(|setting| setting.topic == topic);
        let rows: String = settings().map(row).collect();
        let notes: String = settings().filter_map(note).collect();
        let gap = if notes.is_empty() { "" } else { "\n" };
        let head =
            "| setting | meaning | default | values | for |\n| --- | --- | --- | --- | --- |\n";
        page.replace_range(start..end, &format!("{head}{rows}{gap}{notes}"));
    }
    page
}

#[test]
fn the_page_of_parameters_is_up_to_date() {
    let path = root().join("docs/reference/parameters.md");
    if env::var_os(WRITE_VARIABLE).is_some() {
        fs::write(&path, with_tables(&fs::read_to_string(&path).unwrap())).unwrap();
    }
    let page = fs::read_to_string(&path).unwrap();
    assert!(
        page == with_tables(&page),
        "parameters.md is out of date; run {WRITE_VARIABLE}=1 cargo test -p quorate-server"
    );
}
