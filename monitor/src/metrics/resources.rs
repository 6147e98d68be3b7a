//! The metrics of things that run out or grow old: memory, disk, certificates and backups.

use quorate::{MemoryBudget, NodeHealth};

use super::text::Text;

/// These need no database, so they are there while it is being read, and while it hangs.
pub(super) fn process(text: &mut Text) {
    text.gauge("process_resident_bytes", "The memory of the process, with shared memory.");
    text.known(MemoryBudget::resident_bytes());
    text.gauge("process_limit_bytes", "The memory of the container, or else of the machine.");
    text.known(MemoryBudget::of_machine().memory_bytes());
}

pub(super) fn backup(text: &mut Text, health: &NodeHealth) {
    text.gauge("last_backup_timestamp_seconds", "When the last known backup was completed.");
    text.known(health.last_backup_unix_ms.map(|unix_ms| unix_ms as f64 / 1e3));
}

/// The figures that only a node of a cluster has.
pub(super) fn node(text: &mut Text, health: &NodeHealth) {
    let help = "The duration of fsync calls on this node's log.";
    text.histogram("sync_latency_seconds", help, &health.sync_latency);
    text.gauge("disk_free_bytes", "Free space on the file system of this node's log.");
    text.known(health.disk_free_bytes);
    text.gauge("encrypted", "Whether this node's data directory is encrypted.");
    text.known(health.encrypted.map(u8::from));
    text.gauge("guests", "The guests that this node serves.").value(health.guests);
    text.gauge("certificate_expiry_timestamp_seconds", "When a certificate of this node expires.");
    for certificate in &health.certificates {
        text.labelled("certificate", certificate.name(), certificate.ends_unix_s);
    }
    text.gauge("certificate_due", "Whether it is time to renew a certificate of this node.");
    for certificate in &health.certificates {
        text.labelled("certificate", certificate.name(), u8::from(certificate.is_due()));
    }
}
