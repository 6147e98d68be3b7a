//! The replies of a cluster's node, and the samples and the manual that name its metrics.

use std::collections::BTreeSet;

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

fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    words.filter(|word| word.starts_with("quorate_") && *word != "quorate_monitor").collect()
}

#[test]
fn the_samples_name_only_served_metrics_and_the_manual_names_all() {
    let nodes = cluster("shop", &free_addresses(2));
    let monitor = watch(&nodes[0].db);
    let mut body = String::new();
    eventually("a round trip is known", || {
        body = get(&monitor, "/metrics").body;
        body.contains("quorate_peer_rtt_seconds{")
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
    let manual = names(include_str!("../../../docs/monitoring.md"));
    let families = body.lines().filter(|line| line.starts_with("# TYPE"));
    assert_eq!(families.flat_map(names).collect::<BTreeSet<_>>(), manual);
    let runbook = include_str!("../../../docs/operations.md");
    for alert in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(runbook.contains(&format!("`{alert}`")), "{alert} is not explained");
    }
}
