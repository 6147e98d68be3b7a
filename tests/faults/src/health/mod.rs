//! The judge of health. It reads what each node's probe has recorded during all faults.
//!
//! * A node that has called itself ready for some seconds commits.
//! * A guest has all that was committed before the age that it gives for its data.
//! * Each node of a sound majority commits.

pub(crate) mod probe;

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::{Result, Trouble};

const EXTENSION: &str = "health";

const SECOND_NS: u64 = 1_000_000_000;

/// How long a ready node may commit nothing. A leader takes longest to notice its own trouble, and
/// its followers notice only after that.
pub const ANSWER_NS: u64 = 7 * SECOND_NS;

/// How much older than it says a guest's data may be: the slowest heartbeat.
const AGE_SLACK_NS: u64 = 3 * SECOND_NS;

/// After a longer gap between two samples, the process was stopped or its clients rested.
const GAP_NS: u64 = SECOND_NS;

/// What a probe saw at one time. Times are those of the conductor's clock.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Sample {
    node: usize,
    life: usize,
    /// All was read between these two times.
    from_ns: u64,
    to_ns: u64,
    is_ready: bool,
    /// When the probe's newest visible commit began.
    committed_ns: u64,
    /// The node's visible log index.
    index: u64,
    /// The guest's log index, and the age that it gives.
    guest: Option<(u64, u64)>,
}

/// A time at whose end these nodes were a sound majority, and had had time to notice that.
#[derive(Clone, Debug)]
pub struct Sound {
    /// The nodes.
    pub nodes: Vec<usize>,
    /// Each must commit something that began after this time,
    pub from_ns: u64,
    /// and see it before this one.
    pub to_ns: u64,
}

/// The samples of all processes, those of each in their order.
///
/// # Errors
///
/// If a file is malformed.
pub fn read(directory: &Path) -> Result<Vec<Sample>> {
    let mut samples = Vec::new();
    for entry in fs::read_dir(directory).map_err(Trouble::doing("listing samples"))?.flatten() {
        if entry.path().extension().is_none_or(|extension| extension != EXTENSION) {
            continue;
        }
        let text = fs::read_to_string(entry.path()).map_err(Trouble::doing("reading samples"))?;
        // A killed process can leave half a line.
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            samples.push(serde_json::from_str(line).map_err(Trouble::doing("reading samples"))?);
        }
    }
    Ok(samples)
}

/// Checks the three rules.
///
/// # Errors
///
/// The first violation, for people.
pub fn judge(samples: &[Sample], sound: &[Sound]) -> std::result::Result<(), String> {
    // Every cluster begins with two nodes or more, and without faults.
    let was_watched =
        |node| samples.iter().any(|it| it.node == node && it.is_ready && it.guest.is_some());
    if !(0..2).all(was_watched) {
        return Err("a node was never seen ready and with a guest".to_owned());
    }
    ready_nodes_commit(samples)?;
    ages_are_true(samples)?;
    sound.iter().try_for_each(|sound| sound_nodes_commit(samples, sound))
}

fn ready_nodes_commit(samples: &[Sample]) -> std::result::Result<(), String> {
    let is_unchanged = |one: &Sample, next: &Sample| {
        (one.node, one.life) == (next.node, next.life)
            && (one.is_ready, one.committed_ns) == (next.is_ready, next.committed_ns)
            && next.to_ns < one.from_ns + GAP_NS
    };
    for run in samples.chunk_by(is_unchanged).filter(|run| run[0].is_ready) {
        let Sample { node, to_ns, .. } = run[0];
        let length_ns = run[run.len() - 1].from_ns.saturating_sub(to_ns);
        if length_ns > ANSWER_NS {
            let ms = length_ns / 1_000_000;
            return Err(format!(
                "node {node} is ready from {to_ns}, and commits nothing for {ms} ms"
            ));
        }
    }
    Ok(())
}

fn ages_are_true(samples: &[Sample]) -> std::result::Result<(), String> {
    // An index that any node shows is committed.
    let mut committed: Vec<(u64, u64)> = samples.iter().map(|it| (it.to_ns, it.index)).collect();
    committed.sort_unstable();
    let mut newest = 0;
    for (_, index) in &mut committed {
        newest = newest.max(*index);
        *index = newest;
    }
    for Sample { node, from_ns, guest, .. } in samples {
        let Some((index, age_ns)) = *guest else { continue };
        let before_ns = from_ns.saturating_sub(age_ns + AGE_SLACK_NS);
        let earlier = &committed[..committed.partition_point(|(at_ns, _)| *at_ns <= before_ns)];
        if let Some((_, floor)) = earlier.last().filter(|(_, floor)| *floor > index) {
            return Err(format!(
                "at {from_ns} the guest of node {node} calls log index {index} {} ms old, but \
                 {floor} was committed before {before_ns}",
                age_ns / 1_000_000
            ));
        }
    }
    Ok(())
}

fn sound_nodes_commit(samples: &[Sample], sound: &Sound) -> std::result::Result<(), String> {
    let Sound { from_ns, to_ns, .. } = *sound;
    let has_committed = |node: usize| {
        samples.iter().any(|it| it.node == node && it.committed_ns >= from_ns && it.to_ns <= to_ns)
    };
    match sound.nodes.iter().find(|node| !has_committed(**node)) {
        Some(node) => {
            Err(format!("the sound node {node} commits nothing from {from_ns} to {to_ns}"))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_NS: u64 = SECOND_NS / 10;

    /// Twenty seconds of two nodes. From the tenth second on, `change` may alter those of node 1.
    fn samples(change: impl Fn(&mut Sample)) -> Vec<Sample> {
        let sample = |node, index| {
            let at_ns = index * STEP_NS;
            let mut sample = Sample {
                node,
                life: 0,
                from_ns: at_ns,
                to_ns: at_ns,
                is_ready: true,
                committed_ns: at_ns,
                index,
                guest: Some((index, 0)),
            };
            if node == 1 && index >= 100 {
                change(&mut sample);
            }
            sample
        };
        (0..2).flat_map(|node| (0..200).map(move |index| sample(node, index))).collect()
    }

    fn stop_committing(sample: &mut Sample) {
        sample.committed_ns = 100 * STEP_NS;
    }

    fn say_so(sample: &mut Sample) {
        stop_committing(sample);
        sample.is_ready = false;
    }

    #[test]
    fn a_node_that_commits_nothing_must_not_be_ready() {
        assert_eq!(judge(&samples(|_| ()), &[]), Ok(()));
        assert_eq!(judge(&samples(say_so), &[]), Ok(()));
        assert!(judge(&samples(stop_committing), &[]).unwrap_err().contains("node 1 is ready"));
    }

    #[test]
    fn a_guest_that_stays_behind_must_say_how_long() {
        let honest = samples(|it| it.guest = Some((100, it.from_ns - 100 * STEP_NS)));
        assert_eq!(judge(&honest, &[]), Ok(()));
        let stale = samples(|it| it.guest = Some((100, 0)));
        assert!(judge(&stale, &[]).unwrap_err().contains("guest of node 1"));
    }

    #[test]
    fn a_sound_node_must_commit_even_if_it_is_not_ready() {
        let sound = |nodes| [Sound { nodes, from_ns: 15 * SECOND_NS, to_ns: 19 * SECOND_NS }];
        assert_eq!(judge(&samples(say_so), &sound(vec![0])), Ok(()));
        let refused = judge(&samples(say_so), &sound(vec![0, 1])).unwrap_err();
        assert!(refused.contains("sound node 1"));
    }
}
