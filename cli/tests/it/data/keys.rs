//! Encrypted folders and backups, through the command.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use quorate::{Database, Dictionary, Durability, Key, Options};
use quorate_kit::cluster::{Node, params};
use quorate_kit::free_addresses;

use crate::support::quorate;

/// A folder with the keys `a` and `b`.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        let place = Place(tempfile::tempdir().expect("a folder"));
        place.says("key new a", 0, "keep a copy");
        place.says("key new b", 0, "keep a copy");
        fs::write(place.0.path().join("T.csv"), "word\nmarker\n").expect("it is written");
        place
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) {
        let words: Vec<_> = line.split(' ').collect();
        let ended = quorate(&words).current_dir(self.0.path()).output().expect("it runs");
        let said = String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text");
        assert!(ended.status.code() == Some(code) && said.contains(text), "{line}: {said}");
    }
}

#[test]
fn a_folder_is_encrypted_saved_restored_and_decrypted() {
    let place = Place::new();
    place.says("key new a", 1, "no key was written: a already exists");
    assert_eq!(fs::metadata(place.0.path().join("a")).expect("a key").mode() & 0o777, 0o600);
    place.says("import --db db T.csv", 0, "");
    place.says("export --db db T --key-file a", 1, "quorate key change");
    place.says("key change db --to a", 0, "is encrypted");
    for line in [
        "import --db db T.csv",
        "sqlite list --db db",
        "backup save db full",
        "backup verify full",
        "backup inspect full",
        "export --db full T",
        "backup restore full --into copy",
    ] {
        place.says(line, 1, "(--key-file FILE)");
        place.says(&format!("{line} --key-file b"), 1, "another key");
        assert!(!place.0.path().join("copy").exists());
        place.says(&format!("{line} --key-file a"), 0, "");
    }
    place.says("doctor db --key-file a", 0, "all is whole");
    place.says("schema diff db/log/schema copy/log/schema --key-file a", 0, "can be opened");
    place.says("schema diff db/log/schema copy/log/schema", 2, "(--key-file FILE)");
    place.says("backup restore full --into next --key-file b --former-key-file a", 0, "");
    place.says("export --db next T --key-file b", 0, "marker");
    place.says("key change copy --to b", 1, "(--from FILE)");
    place.says("key change copy --from a --to b", 0, "new key");
    place.says("key change copy --from b --decrypt", 0, "decrypted");
    place.says("backup save copy plain", 0, "");
    place.says("export --db plain T", 0, "marker");
    place.says("backup verify plain --key-file a", 1, "the key cannot authenticate it");
    place.says("query VALUES(1) --db new --key a", 1, "Pass --key-file");
    place.says("backup --attach none a --key-file a --force", 1, "its own key");
    place.says("query VALUES(1) --key-file a", 1, "no effect");
}

#[test]
fn no_backup_of_an_encrypted_node_is_plain_in_silence() {
    let (place, addresses) = (Place::new(), free_addresses(1));
    let key = Key::read(place.0.path().join("a")).expect("a key");
    let name = format!("keys-{}", std::process::id());
    let options = Options::default()
        .cluster(params(&addresses, &[1], 0))
        .durable(Durability::sync(place.0.path().join("node")).with_key(key))
        .shared(&name);
    let dictionary = Dictionary::parse("declare database d;").expect("a schema");
    let _node = Node::listen(Database::open("d", dictionary, options).expect("it opens"));
    let (node, worker) = (format!("--node {}", addresses[0]), format!("--attach {name}"));
    place.says(&format!("backup {node} plain"), 0, "this backup is not");
    place.says(&format!("backup {node} sent --key-file b"), 0, "");
    place.says("backup verify sent --key-file b", 0, "whole");
    for key in ["", " --key-file a"] {
        place.says(&format!("backup {worker} own --force{key}"), 0, "");
        place.says("backup verify own --key-file a", 0, "whole");
    }
    place.says(&format!("backup {worker} other --key-file b"), 1, "another key");
    place.says("serve --check --restore own", 2, "key_file");
    place.says("serve --check --restore own --key-file b --former-key-file a", 0, "is whole");
}
