//! The connection slots and the write lock that eXtremeDB's programs share. C takes slots that are
//! not counted, and Python counted ones.

use std::sync::atomic::AtomicBool;

use super::*;

fn owner_with_table(name: &str, limit: usize) -> (Database, SlotTable) {
    let (owner, table) = (own(name, Options::default()), SlotTable::new(limit, true));
    table.offer(&owner, Some("the schema".to_owned()));
    (owner, table)
}

fn slot_of(worker: &Database, is_counted: bool) -> ConnectionSlot {
    OwnerSlots::of(worker).unwrap().take(is_counted).unwrap().0
}

#[test]
fn writers_of_both_kinds_and_all_processes_exclude_each_other() {
    let name = new_name();
    let (owner, table) = owner_with_table(&name, 2);
    let workers = [attach(&name), attach(&name)];
    let writers = [
        (&owner, table.take(true).unwrap().0),
        (&owner, table.take(false).unwrap().0),
        (&workers[0], slot_of(&workers[0], true)),
        (&workers[1], slot_of(&workers[1], false)),
    ];
    assert_eq!(table.take(true).err(), Some(SlotError::Full { limit: 2 }));
    let is_held = AtomicBool::new(false);
    side_by_side(writers, |(db, slot)| {
        for _ in 0..25 {
            assert!(slot.lock() && !is_held.swap(true, Ordering::SeqCst));
            add(&mut db.connect().unwrap(), "n", 1).unwrap();
            is_held.store(false, Ordering::SeqCst);
            slot.ask(SlotRequest::Unlock);
        }
    });
    assert_eq!(amount(&owner, "n"), Some(100));
}

#[test]
fn more_connections_wait_than_a_channel_has_room_for_requests() {
    let name = new_name();
    let (_owner, table) = owner_with_table(&name, 1000);
    let (holder, _) = table.take(true).unwrap();
    assert!(holder.lock());
    let worker = attach(&name);
    let slots = OwnerSlots::of(&worker).unwrap();
    let waiting = Vec::from_iter((0..300).map(|_| {
        let (slot, welcome) = slots.take(true).unwrap();
        assert_eq!(welcome.schema.as_deref(), Some("the schema"));
        (slot.ask(SlotRequest::Watch), slot.ask(SlotRequest::Lock), slot)
    }));
    waiting[0].2.flush(PATIENCE);
    holder.ask(SlotRequest::Release);
    for (watch, lock, slot) in &waiting {
        eventually("its watch is released", || slot.is_answered(SlotRequest::Watch, *watch));
        assert!(!slot.is_answered(SlotRequest::Lock, *lock));
    }
    let (_, lock, last) = waiting.into_iter().next_back().unwrap();
    drop(holder);
    eventually("the last one has the lock", || last.is_answered(SlotRequest::Lock, lock));
    assert_eq!(table.taken(), 1);
}

#[test]
fn slots_end_with_their_worker_and_never_reach_the_next_owner() {
    let name = new_name();
    let (owner, table) = owner_with_table(&name, 10);
    let (leaving, staying) = (attach(&name), attach(&name));
    let slots = OwnerSlots::of(&staying).unwrap();
    let (left, (old, _)) = (slot_of(&leaving, true), slots.take(true).unwrap());
    assert!(left.lock());
    drop(leaving);
    assert!(old.lock() && left.has_ended());
    assert_eq!(table.taken(), 1);

    let (waiting, _) = slots.take(true).unwrap();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| waiting.lock());
        drop(owner);
        assert!(!waiter.join().unwrap());
    });
    assert_eq!(slots.take(true).err(), Some(SlotError::Lost));
    let next = own(&name, Options::default());
    eventually("the owner is back", || is_current(&staying));
    assert_eq!(slots.take(true).err(), Some(SlotError::NoTable));
    table.offer(&next, None);
    assert!(slots.take(true).unwrap().0.lock() && !old.lock());
}

#[test]
fn damaged_requests_leave_the_lock_with_its_holder() {
    let name = new_name();
    let (_owner, table) = owner_with_table(&name, 10);
    let (holder, _) = table.take(true).unwrap();
    assert!(holder.lock());
    let (worker, (next, _)) = (attach(&name), table.take(true).unwrap());
    let ticket = next.ask(SlotRequest::Lock);
    for (action, length) in (2..12).flat_map(|action| [(action, 1), (action, 25)]) {
        worker.ask_service("quorate.exdb.1", &vec![action; length], PATIENCE).wait().unwrap();
    }
    assert!(!next.is_answered(SlotRequest::Lock, ticket));
    assert_eq!(table.taken(), 2);
}
