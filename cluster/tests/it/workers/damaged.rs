//! A worker whose memory is damaged sends any bytes as a commit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_engine::{Attachment, Checked, CommitTicket, Handover, Owner, Workers};
use quorate_kit::Random;

use super::*;

struct Damaging(Workers, Mutex<Random>);

impl Owner for Damaging {
    fn commit(
        &self,
        handover: Handover,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        let mut parcel = handover.parcel.to_vec();
        self.1.lock().unwrap().damage(&mut parcel);
        if let Checked::Named(commit) = self.0.check(&parcel, 1, options)? {
            commit.submit(options).wait()?;
        }
        Err(CommitError::Stopped) // its new records may be others than the worker expects
    }

    fn catch_up(&self, _: Index, _: Option<Duration>) -> bool {
        false
    }

    fn figures(&self) -> Vec<u64> {
        Vec::new()
    }
}

#[test]
fn a_damaged_commit_leaves_the_owner_whole() {
    with_each_owner(|owner, _| {
        let workers = Workers::of(owner).unwrap();
        let way = Arc::new(Damaging(workers.clone(), Mutex::new(Random::new(37))));
        let described = ("test", dictionary(), owner.cluster().is_none());
        let worker = Attachment::open(described, DatabaseParams::default(), way).unwrap();
        worker.follow(|files| Ok(workers.admit(1, files)?.0)).unwrap();
        let (mut con, mut rejected) = (worker.database().connect().unwrap(), 0);
        for round in 0..1500 {
            let (class, field) = [("Counter", "name"), ("Note", "text")][round % 2];
            let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
            let first = tx.scan(class).unwrap().next().map(|(handle, _)| handle);
            first.into_iter().for_each(|handle| tx.delete(handle).unwrap());
            tx.insert_values(class, &[(field, text(&round.to_string()))]).unwrap();
            rejected += u32::from(matches!(tx.commit(), Err(CommitError::Rejected { .. })));
        }
        assert!(rejected > 100 && owner.statistics().commits > 10, "{rejected} were rejected");
        try_add(owner, "own", 1).unwrap();
        owner.check().unwrap();
    });
}
