//! The replies of a cluster's node, and the samples and the manual that name its metrics.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::{CallError, CallOptions, Durability, Error, Options};
use quorate_kit::cluster::{Node, params};
use quorate_kit::side_by_side;

use super::support::*;

#[test]
fn health_and_metrics_follow_the_loss_of_nodes() {
    let mut nodes = cluster("shop", &free_addresses(3));
    let monitor = watch(&nodes[0].db);
    let statuses = || ["/health", "/health/cluster"].map(|path| get(&monitor, path).status);
    let shows = |wanted: &[(&str, f64)]| {
        eventually(&format!("{wanted:?}"), || {
            let metrics = get(&monitor, "/metrics");
            wanted.iter().all(|(name, it)| metrics.metric(&format!("quorate_{name}")) == Some(*it))
        });
    };
    eventually("it commits", || insert(&nodes[0].db, "tea").is_ok());
    eventually("all is well", || statuses() == [200, 200]);
    shows(&[("can_lose", 1.0), ("members{state=\"up\"}", 3.0), ("has_quorum", 1.0)]);
    let metrics = get(&monitor, "/metrics");
    let count = metrics.metric("quorate_commit_latency_seconds_count");
    assert_eq!(metrics.metric("quorate_commit_latency_seconds_bucket{le=\"+Inf\"}"), count);
    assert!(count >= Some(1.0), "{metrics:?}");

    nodes.remove(2).kill();
    eventually("it is degraded", || statuses() == [200, 503]);
    shows(&[("can_lose", 0.0), ("peer_up{peer=\"2\"}", 0.0), ("problems{kind=\"down\"}", 1.0)]);

    nodes.remove(1).kill();
    eventually("it is down", || statuses() == [503, 503]);
    shows(&[("can_lose", -1.0), ("has_quorum", 0.0), ("writable{reason=\"no_quorum\"}", 0.0)]);
}

#[test]
fn a_node_that_has_left_says_so_and_blames_no_other_node() {
    let nodes = cluster("shop", &free_addresses(3));
    let monitor = watch(&nodes[2].db);
    let _ = nodes[2].db.connect().expect("a connection").detach();
    eventually("it has ended", || {
        get(&monitor, "/metrics").metric("quorate_has_ended") == Some(1.0)
    });
    let health = get(&monitor, "/health");
    assert_eq!((health.status, &health.json()["problems"]), (503, &serde_json::json!([])));
    assert!(health.body.contains("has left its cluster"), "{health:?}");
}

#[test]
fn a_certificate_is_a_problem_until_it_is_renewed_and_explains_a_lost_quorum() {
    let ca = Ca::new();
    let mut nodes = certified(&ca, &free_addresses(2), 29 * DAY + DAY / 2);
    let [own, other] = [0, 1].map(|id| watch(&nodes[id].db));
    let says = |monitor, part| eventually(part, || get(monitor, "/health").body.contains(part));
    says(&other, "the certificate of node 0 expires in 29 days");
    says(&own, "expires in 29 days");
    assert_eq!(get(&own, "/health/cluster").status, 503);
    let due = get(&own, "/metrics").metric("quorate_certificate_due{certificate=\"node\"}");
    assert_eq!(due, Some(1.0));
    shorten(&ca, 31 * DAY);
    eventually("all is well", || get(&other, "/health/cluster").status == 200);

    // A node takes no certificate that has expired, so a slow machine needs further ones.
    eventually("it has a short one", || {
        shorten(&ca, Duration::from_secs(2));
        std::thread::sleep(Duration::from_millis(100));
        nodes[0].db.health().certificates[0].is_due()
    });
    says(&own, "the certificate of node 0 expired");
    eventually("open links go on", || insert(&nodes[0].db, "tea").is_ok());
    drop(other);
    nodes.remove(1).kill();
    let cause = "cannot commit: the certificate of node 0 expired";
    eventually(cause, || get(&own, "/health").body.contains(cause));
    let body = get(&own, "/health").body;
    assert!(!body.contains("recover") && !body.contains("member remove"), "{body}");
}

#[test]
fn calls_count_once_and_on_the_node_of_their_caller() {
    let mut nodes = cluster("shop", &free_addresses(2));
    for node in &nodes {
        node.db.register("add", |tx, args, _| {
            tx.insert_values("Item", &[("name", "tea".into())])?;
            if args.is_empty() { Ok(Vec::new()) } else { Err(Error::application("no")) }
        });
    }
    let call = |node: &Node, name, args: &[u8]| {
        let options = CallOptions::default().run_limit(Duration::from_secs(30));
        node.db.connect().expect("a connection").call(name, args, options)
    };
    let counts = |node: &Node| {
        let metrics = get(&watch(&node.db), "/metrics");
        ["quorate_commits_total{result=\"ok\"}", "quorate_commit_failures_total"]
            .map(|name| metrics.metric(name).expect("it is served") as u64)
    };
    for node in &nodes {
        call(node, "add", b"").expect("it commits");
        assert!(matches!(call(node, "add", b"refuse"), Err(CallError::Failed { .. })));
    }
    call(&nodes[1], "unknown", b"").expect_err("no node has it");
    assert_eq!([counts(&nodes[0]), counts(&nodes[1])], [[1, 0], [1, 1]]);
    eventually("calls show in the rate", || {
        call(&nodes[1], "add", b"").is_ok() && nodes[0].db.health().commits_per_second > Some(0)
    });
    nodes.remove(1).kill();
    eventually("the quorum is lost", || nodes[0].db.cluster_status().is_some_and(|it| !it.quorum));
    assert!(matches!(call(&nodes[0], "add", b""), Err(CallError::NoQuorum { .. })));
    assert_eq!(counts(&nodes[0]), [1, 1]);
}

fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    words.filter(|word| word.starts_with("quorate_") && *word != "quorate_monitor").collect()
}

#[test]
fn the_samples_name_only_served_metrics_and_the_manual_names_all() {
    let (ca, addresses) = (Ca::new(), free_addresses(2));
    let nodes = side_by_side(0..2, |id| {
        let options = Options::from(params(&addresses, &[1, 1], id).with_tls(ca.node(id)));
        let options = options.durable(Durability::sync(ca.path(&id.to_string())));
        Node::open("shop", "declare database shop; class A { int4 a; list; };", options)
            .expect("it opens")
    });
    nodes[0].db.backup(&mut Vec::new()).expect("it is written");
    let monitor = watch(&nodes[0].db);
    let mut body = String::new();
    eventually("a round trip and the free room are known", || {
        body = get(&monitor, "/metrics").body;
        body.contains("quorate_peer_rtt_seconds{") && body.contains("\nquorate_disk_free_bytes ")
    });
    let alerts = include_str!("../../../samples/monitoring/alerts.yml");
    let dashboard = include_str!("../../../samples/monitoring/dashboard.json");
    serde_json::from_str::<serde_json::Value>(dashboard).expect("the dashboard is JSON");
    let samples: Vec<_> = body.lines().filter(|line| !line.starts_with('#')).collect();
    for text in [alerts, dashboard].map(|text| text.replace("\\\"", "\"")) {
        assert!(names(&text).len() > 10);
        for name in names(&text) {
            let served: Vec<_> = samples.iter().filter(|it| names(it).contains(name)).collect();
            assert!(!served.is_empty(), "{name} is not served");
            let selector = format!("{name}{{");
            let matchers = text.split(&selector).skip(1).filter_map(|it| it.split('}').next());
            for label in matchers.flat_map(|it| it.split(',')).filter(|it| it.contains("=\"")) {
                assert!(served.iter().any(|it| it.contains(label.trim())), "no {name}{{{label}}}");
            }
        }
    }
    let manual = include_str!("../../../docs/operating/monitoring.md");
    let families = body.lines().filter(|line| line.starts_with("# TYPE"));
    assert_eq!(families.flat_map(names).collect::<BTreeSet<_>>(), names(manual));
    let runbook = include_str!("../../../docs/operating/failures.md").to_owned() + manual;
    for alert in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(runbook.contains(&format!("`{alert}`")), "{alert} is not explained");
    }
}
