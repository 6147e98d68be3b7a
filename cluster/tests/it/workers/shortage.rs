//! A worker to which the system refuses memory. The tests of the C library have real limits.

use quorate_engine::refuse_memory;
use quorate_kit::in_own_process;

use super::*;

#[test]
fn attaching_gives_an_error_whichever_request_is_refused() {
    in_own_process(|| {
        let name = new_name();
        let owner = own(&name, Options::default());
        try_add(&owner, "n", 1).unwrap();
        refuse_memory(0..0);
        let _first = attach(&name);
        for first in 0..refuse_memory(0..0) {
            refuse_memory(first..u64::MAX);
            let refused = Database::attach(&name, AttachOptions::default());
            assert!(matches!(refused, Err(AttachError::Io(_))), "{first}: {refused:?}");
        }
        refuse_memory(0..0);
        assert_eq!(amount(&attach(&name), "n"), Some(1));
    });
}

#[test]
fn a_worker_that_cannot_map_the_data_says_so_and_recovers() {
    in_own_process(|| {
        let name = new_name();
        let (owner, worker) = (own(&name, Options::default()), attach(&name));
        try_add(&worker, "n", 1).unwrap();
        let mut changes = worker.subscribe(Interest::class("Counter").snapshot_first()).unwrap();
        let lagged = changes.try_next().unwrap().unwrap_err();
        let mut reader = worker.connect().unwrap();
        let old = reader.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let picture = [("bytes", Value::Bytes(vec![7; 8 << 20]))];
        owner.transact(Isolation::Snapshot, |tx| tx.insert_values("Picture", &picture)).unwrap();

        refuse_memory(0..u64::MAX);
        let mut con = worker.connect().unwrap();
        let refused = add(&mut con, "n", 1);
        assert!(matches!(refused, Err(Error::Begin(BeginError::Memory { .. }))), "{refused:?}");
        assert!(matches!(worker.check(), Err(Damage::NotChecked { .. })));
        assert!(lagged.resynchronise().count("Counter").is_err());
        assert_eq!((worker.visible_index(), worker.state_hash()), (owner.visible_index(), 0));
        assert_eq!(worker.statistics().classes[1].records, 1);
        assert_eq!(old.scan("Counter").unwrap().count(), 1);

        refuse_memory(0..0);
        add(&mut con, "n", 1).unwrap();
        assert_eq!(lagged.resynchronise().count("Picture").unwrap(), 1);
        assert_eq!((worker.state_hash(), worker.check()), (owner.state_hash(), Ok(())));
    });
}
