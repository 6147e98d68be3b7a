//! Preparations of schema changes in the simulation.
//!
//! The engine's part is done at once, and the replica hears of it later: soon, as with little data,
//! or after so long that commits, elections and crashes come between.

use quorate_replica::replica::{Input, Preparation, Prepared};

use crate::world::{Event, World};

/// Each preparation takes less than one of these times, ms.
const LIMITS_MS: [u64; 4] = [2, 10, 100, 1_500];

impl World {
    /// Begins a preparation; with `None`, ends the current one.
    pub(crate) fn prepare(
        &mut self,
        slot: usize,
        preparation: Option<&Preparation>,
    ) -> Result<(), String> {
        let applier = self.nodes[slot].as_ref().ok_or("a dead node prepares")?.database.applier();
        let Some(preparation) = preparation else {
            applier.abandon_schema_change();
            return Ok(());
        };
        let prepared = Box::new(preparation.run(&applier, &|| false));
        let limit_ms = LIMITS_MS[self.rng.below(LIMITS_MS.len() as u64) as usize];
        let (wait, life) = (self.rng.below(limit_ms), self.lives[slot]);
        self.after(wait, Event::Prepared { slot, life, prepared });
        Ok(())
    }

    /// A result comes back, unless its process is gone. The replica must ignore an outdated one.
    pub(crate) fn prepared(
        &mut self,
        slot: usize,
        life: u64,
        prepared: Box<Prepared>,
    ) -> Result<(), String> {
        if self.lives[slot] != life {
            return Ok(());
        }
        if self.is_paused(slot) {
            self.after(10, Event::Prepared { slot, life, prepared });
            return Ok(());
        }
        self.step(slot, Input::Prepared(*prepared))
    }
}
