//! Brings the wall clock to the replica, and the cluster's time to the sweeper.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Database;

use super::command::Command;
use super::{Runtime, Shared};
use crate::sweeper::{Order, Sweeper, Sweeping};

impl Shared {
    /// Gives this node its sweeper, before it serves anybody.
    pub(crate) fn sweeper(self: &Arc<Self>, engine: &Database, options: Sweeping) -> Arc<Sweeper> {
        let node = Arc::downgrade(self);
        let ask = move || node.upgrade().into_iter().for_each(|it| it.tell(Command::AskClocks));
        let sweeper = Sweeper::of(engine, Order::Cluster(Box::new(ask)), options);
        self.post.get_or_init(|| Arc::clone(&sweeper.post));
        sweeper
    }
}

impl Runtime {
    #[inline(never)]
    pub(super) fn compare_clocks(&mut self) {
        let Some(post) = self.shared.post.get() else { return };
        let (now, unix_ns) = (self.now(), post.options.clock.unix_ns());
        let time = self.replica.compare_clocks(now, unix_ns, &mut self.outputs);
        post.show(time, self.start + Duration::from_millis(now));
    }
}
