//! Folders that are not this node's own, or not of one disk.

use std::process::Command;
use std::{env, fs, thread};

use crate::support::disks::{self, Disks, kill};
use crate::support::{add_times, all_have, dictionary, params};
use quorate_cluster::{Database, Durability, DurableError, OpenError, Options};

#[test]
fn the_folder_of_a_node_is_no_database_alone_and_stays_as_it_is() {
    let disks = Disks::new(1);
    let node = disks.open(0).unwrap();
    add_times(&node, 3);
    kill(node);
    let durability = Durability::sync(disks.path(0));
    let alone = Database::open("test", dictionary(), Options::default().durable(durability));
    let refused = alone.err().unwrap();
    assert!(matches!(refused, OpenError::Durable(DurableError::OfNode)), "{refused}");
    let text = refused.to_string();
    assert!(text.contains("cluster's node") && !text.contains("damaged"), "{text}");
    all_have(&[disks.open(0).unwrap()], 3);
}

#[test]
fn nodes_that_got_each_others_folders_say_so_and_lose_nothing() {
    let disks = Disks::new(2);
    let nodes = disks.open_all(&[0, 1]);
    add_times(&nodes[0], 3);
    all_have(&nodes, 3);
    nodes.into_iter().for_each(kill);
    let open = |id: u32| {
        let params = params(&disks.addresses, &[1, 1], id).with_connect(1_000, 50);
        disks::open(&disks.path(1 - id), params).err().unwrap().to_string()
    };
    let errors: Vec<String> = thread::scope(|scope| {
        let opening = [0, 1].map(|id| scope.spawn(move || open(id)));
        opening.into_iter().map(|opening| opening.join().unwrap()).collect()
    });
    for (id, error) in errors.iter().enumerate() {
        let why = format!("the folder that it was opened with is that of node {}", 1 - id);
        assert!(error.contains(&why), "{error}");
    }
    all_have(&disks.open_all(&[0, 1]), 3);
}

const MAY_MOUNT: &str = "QUORATE_TEST_MAY_MOUNT";

/// Root can mount a disk, and on some systems any user can as the root of a namespace. Where
/// neither is allowed nothing is tested here; `disks.rs` does the same with a link.
#[test]
#[allow(clippy::print_stdout, reason = "it says why nothing was tested")]
fn a_damaged_log_on_a_disk_of_its_own_is_replaced_there() {
    if env::var_os(MAY_MOUNT).is_none() {
        let test = "folders::a_damaged_log_on_a_disk_of_its_own_is_replaced_there";
        for user in [&[][..], &["--map-root-user"]] {
            let ran = Command::new("unshare")
                .args(user)
                .args(["--mount", "--propagation", "private"])
                .arg(env::current_exe().unwrap())
                .args(["--exact", test, "--nocapture"])
                .env(MAY_MOUNT, "")
                .output();
            match ran {
                Ok(ran) if ran.status.success() => {
                    assert!(String::from_utf8_lossy(&ran.stdout).contains("1 passed"));
                    return;
                }
                Ok(ran) if ran.stdout.is_empty() => println!("no disk can be mounted: {ran:?}"),
                Ok(ran) => panic!("{}", String::from_utf8_lossy(&ran.stderr)),
                Err(error) => println!("no disk can be mounted: {error}"),
            }
        }
        return;
    }
    let disks = Disks::new(3);
    let log = disks.path(1).join("log");
    fs::create_dir_all(&log).unwrap();
    let mounted = Command::new("mount").args(["-t", "tmpfs", "none"]).arg(&log).status();
    if !mounted.is_ok_and(|status| status.success()) {
        println!("no disk can be mounted, though there is a namespace for it");
        return;
    }
    let mut nodes = disks.open_all(&[0, 1, 2]);
    add_times(&nodes[0], 100);
    all_have(&nodes, 100);
    for (round, sum) in [(1, 110), (2, 120)] {
        kill(nodes.remove(1));
        fs::write(log.join("state"), [7; 8192]).unwrap();
        nodes.insert(1, disks.open(1).unwrap());
        add_times(&nodes[2], 10);
        all_have(&nodes, sum);
        let kept = fs::read(log.join(format!("damaged-{round}/state"))).unwrap();
        assert_eq!(kept, [7; 8192], "the damaged one is kept");
    }
    nodes.into_iter().for_each(kill);
    let _ = Command::new("umount").arg("--lazy").arg(&log).status();
}
