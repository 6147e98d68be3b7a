//! The setups with damaged disks. To explore something else, add a row to the table.

use crate::event::Event::{self, DoubtEnded, ElectedByAll, LogCut, RestoredCleared, Waited};
use crate::setup::Size;

/// A cluster that node 0 leads, and the faults of its disks.
#[derive(Clone, Copy, Debug)]
pub struct Damage {
    /// Its name.
    pub name: &'static str,
    /// When it is run.
    pub size: Size,
    /// The ranks of the nodes.
    pub ranks: &'static [u32],
    /// The ranks that a leader is asked for, once; a node with `None` is removed.
    pub change: &'static [Option<u32>],
    /// No term above this one.
    pub terms: u64,
    /// Leaders of later terms are checked when they win, and send nothing.
    pub leading_terms: u64,
    /// How many windows clients propose, in all.
    pub windows: u8,
    /// How many logs are cut or disks restored, in all.
    pub faults: u8,
    /// The nodes that may campaign.
    pub candidates: &'static [usize],
    /// The nodes whose logs may be cut.
    pub cut: &'static [usize],
    /// The nodes whose disks may be restored.
    pub restored: &'static [usize],
    /// The events that the search must reach.
    pub demands: &'static [Event],
}

const CUT: &[Event] = &[LogCut, DoubtEnded, Waited, ElectedByAll];
const RESTORED: &[Event] = &[RestoredCleared, DoubtEnded, Waited, ElectedByAll];

const THREE: Damage = Damage {
    name: "",
    size: Size::Small,
    ranks: &[1, 1, 1],
    change: &[],
    terms: 2,
    leading_terms: 1,
    windows: 1,
    faults: 2,
    candidates: &[0, 1, 2],
    cut: &[],
    restored: &[],
    demands: CUT,
};

/// Followers are alike, so one of them stands for the damaged candidates and one for the sound.
const FIVE: Damage =
    Damage { ranks: &[1; 5], candidates: &[1, 3], demands: &[LogCut, DoubtEnded, Waited], ..THREE };

/// All explorations of damaged disks.
pub const DAMAGES: &[Damage] = &[
    Damage { name: "cut", cut: &[0, 1, 2], ..THREE },
    Damage { name: "restored", restored: &[0, 1, 2], demands: RESTORED, ..THREE },
    Damage { name: "cut, restored", cut: &[0, 1], restored: &[1, 2], ..THREE },
    Damage { name: "cut 2,1,1", ranks: &[2, 1, 1], cut: &[0, 1], ..THREE },
    Damage { name: "cut learner", ranks: &[1, 1, 1, 0], candidates: &[1], cut: &[0, 1], ..THREE },
    Damage {
        name: "cut promotion",
        ranks: &[1, 1, 0],
        change: &[Some(1), Some(1), Some(1)],
        faults: 1,
        cut: &[0, 1],
        restored: &[0, 1],
        ..THREE
    },
    Damage {
        name: "cut removal",
        change: &[Some(1), Some(1), None],
        windows: 0,
        faults: 1,
        leading_terms: 2,
        terms: 3,
        cut: &[1],
        restored: &[1],
        ..THREE
    },
    Damage { name: "cut five", cut: &[1, 2], candidates: &[3], ..FIVE },
    Damage {
        name: "restored five",
        windows: 0,
        restored: &[1],
        faults: 1,
        candidates: &[2, 3],
        demands: &[RestoredCleared, Waited],
        ..FIVE
    },
    Damage {
        name: "cut+",
        size: Size::Full,
        terms: 3,
        leading_terms: 3,
        faults: 3,
        cut: &[0, 1, 2],
        restored: &[1],
        ..THREE
    },
    Damage { name: "cut five+", size: Size::Full, cut: &[0, 1, 2], restored: &[2], ..FIVE },
];
