//! Tests of the arbiter through its client, and their helpers.
#![allow(clippy::unwrap_used)]

mod admission;
mod disks;
mod limits;

use quorate_kit::certificates::Ca;
use tempfile::TempDir;

use super::params::Limits;
use super::store::Store;
use super::{Arbiter, ArbiterClient, ArbiterParams};
use crate::{ClusterNodeParams, ClusterParams, TlsParams};

const SECRET: &str = "the secret of the nodes";

/// An address and a folder for an arbiter.
struct Site {
    params: ArbiterParams,
    place: TempDir,
}

impl Site {
    fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        let listen = quorate_kit::free_addresses(1).remove(0);
        let params = ArbiterParams::new(listen, place.path().join("arbiter")).with_secret(SECRET);
        Self { params, place }
    }

    fn start(&self) -> Arbiter {
        Arbiter::start(&self.params).unwrap()
    }

    fn start_within(&self, limits: Limits) -> Arbiter {
        Arbiter::start_with(&self.params, limits, || Store::open(&self.params.folder)).unwrap()
    }

    fn client(&self) -> ArbiterClient {
        self.client_of(&node().with_secret(SECRET))
    }

    fn client_of(&self, params: &ClusterParams) -> ArbiterClient {
        ArbiterClient::new(&self.params.listen, &params.validate().unwrap())
    }
}

/// The parameters of a node that is never opened.
fn node() -> ClusterParams {
    ClusterParams::new(0, vec![ClusterNodeParams::new("127.0.0.1:1")])
}

/// The kit's `TlsParams` are another type, because it links a second build of this crate.
fn issue(ca: &Ca, name: &str) -> TlsParams {
    let files = ca.named(name);
    TlsParams::new(files.cert_file_pem, files.pkey_file_pem, files.ca_file_pem)
}

fn read(client: &mut ArbiterClient, pair: u128) -> Result<String, String> {
    client.exchange(pair, None).map(|record| String::from_utf8(record).unwrap())
}

fn swap(client: &mut ArbiterClient, pair: u128, old: &str, new: &str) -> Result<String, String> {
    let record = client.exchange(pair, Some((old.as_bytes(), new.as_bytes())))?;
    Ok(String::from_utf8(record).unwrap())
}

#[test]
fn a_swap_needs_the_present_record_and_survives_a_restart_over_any_transport() {
    let ca = Ca::new();
    let ciphers = [
        "TLS_AES_256_GCM_SHA384",
        "TLS_CHACHA20_POLY1305_SHA256",
        "TLS_AES_128_GCM_SHA256",
        "ECDHE-ECDSA-AES256-GCM-SHA384",
    ];
    for way in ["secret", "name", "unix"].into_iter().chain(ciphers) {
        let (mut site, mut params) = (Site::new(), node().with_secret(SECRET));
        match way {
            "name" => site.params.listen = site.params.listen.replace("127.0.0.1", "localhost"),
            "unix" => site.params.listen = format!("unix:{}/socket", site.place.path().display()),
            "secret" => {}
            cipher => {
                site.params.tls = Some(issue(&ca, "arbiter").with_cipher_list(cipher));
                params = params.with_tls(issue(&ca, "node-0").with_cipher_list(cipher));
            }
        }
        let client = &mut site.client_of(&params);
        assert!(read(client, 1).unwrap_err().contains("Check that it is running"), "{way}");
        let arbiter = site.start();
        assert_eq!(read(client, 1).unwrap(), "", "{way}");
        assert_eq!(swap(client, 1, "", "a").unwrap(), "a");
        assert_eq!(swap(client, 1, "", "b").unwrap(), "a");
        assert_eq!(read(client, 2).unwrap(), "");
        assert_eq!(client.probe(), crate::replica::Probe::Passed, "{way}");
        drop(arbiter);
        let _arbiter = site.start();
        assert_eq!(swap(client, 1, "a", "c").unwrap(), "c", "the dead connection is replaced");
    }
}

#[test]
fn of_swaps_from_one_record_exactly_one_wins() {
    let site = Site::new();
    let arbiter = site.start();
    let mut clients: Vec<_> = (0..8).map(|_| site.client()).collect();
    let mut present = String::new();
    for round in 0..10 {
        let seen = quorate_kit::side_by_side(clients.iter_mut().enumerate(), |(id, client)| {
            swap(client, 7, &present, &format!("{round} {id}")).unwrap()
        });
        assert!(seen.iter().all(|one| *one == seen[0] && *one != present), "{seen:?}");
        present.clone_from(&seen[0]);
    }
    let status = arbiter.status();
    assert_eq!((status.counters.swaps, status.counters.mismatched_swaps), (10, 70));
    assert_eq!((status.connections, status.pairs[0].connected.len()), (8, 8));
}
