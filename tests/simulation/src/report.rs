//! The counts of a run, the minimums that make it meaningful, and its failure.

use std::fmt;

use quorate_replica::replica::Counters;

use crate::Options;

/// Counts of runs with disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    /// Runs with disks.
    pub with_disks: u64,
    /// Batches stored on disks.
    pub stored: u64,
    /// Checkpoints written beside the first.
    pub checkpoints: u64,
    /// Entries that leaders read again for a follower.
    pub entries_read: u64,
    /// Reads of the log that gave no entry.
    pub reads_in_vain: u64,
    /// Machines that lost their power, each by itself.
    pub power_cuts: u64,
    /// Power cuts that struck every node.
    pub blackouts: u64,
    /// Disks whose sync failed, which ends a node.
    pub failed_disks: u64,
    /// Writes for which there was no room.
    pub full: u64,
    /// Stores on disks that were slow.
    pub slow_syncs: u64,
    /// Disks that hung.
    pub hangs: u64,
    /// Disks that were damaged.
    pub damaged: u64,
    /// Logs whose newest write was damaged.
    pub damaged_ends: u64,
    /// Power cuts with a damaged log and a dead node, after which the others had to commit.
    pub came_back_at_once: u64,
    /// Those after which a connected quorum had to wait.
    pub waited_for_commits: u64,
    /// Runs in which a quorum waited for a lost disk, until its operator accepted the loss.
    pub losses_accepted: u64,
    /// Nodes that doubted their disk.
    pub suspect: u64,
    /// Nodes that came back between their promise to form the cluster and their first state.
    pub came_back_promised: u64,
    /// Nodes that came back as the same incarnation, as a new one with old state, and with nothing.
    pub came_back_same: u64,
    /// See [`Disks::came_back_same`].
    pub came_back_new: u64,
    /// See [`Disks::came_back_same`].
    pub came_back_bare: u64,
    /// Disks that were rolled back to an earlier state.
    pub roll_back: u64,
    /// Disks rolled back without a trace in their files.
    pub roll_back_unseen: u64,
}

/// Counts of lost majorities and their recoveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// Majorities of rank lost for good.
    pub majorities_lost: u64,
    /// Clusters formed again from a survivor.
    pub recoveries: u64,
    /// Second ones, formed from another survivor behind the first one's back.
    pub recovered_apart: u64,
    /// Acknowledged transactions that went with the lost majority.
    pub lost_with_majority: u64,
    /// Transactions that were not acknowledged, and are there because the survivor held them.
    pub kept_by_survivor: u64,
    /// Transactions acknowledged in an epoch that is over, or apart.
    pub acknowledged_aside: u64,
}

/// Counts of runs with current readers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    /// Runs with current readers.
    pub with_readers: u64,
    /// Current reads that found a lease.
    pub reads_with: u64,
    /// Current reads that had to ask the leader.
    pub reads_without: u64,
    /// Leases that were shown to readers who had none.
    pub begun: u64,
    /// Leases that were released while they lasted.
    pub released: u64,
    /// Leases whose process was paused.
    pub paused: u64,
    /// Leases that outlived their process.
    pub orphaned: u64,
    /// Those that still lasted when a new epoch began.
    pub met_by_recovery: u64,
    /// Leases that were compared with another node's report of a commit.
    pub judged: u64,
    /// Answers that waited, but not until all leases had run out.
    pub held_briefly: u64,
    /// Answers that waited until then.
    pub waited_out: u64,
    /// Nodes that knew no grant after the readers had stopped.
    pub seen_ended: u64,
}

/// Counts of runs with a pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pairs {
    /// Runs with a pair.
    pub with_pair: u64,
    /// Claims that an arbiter stored.
    pub wins: u64,
    /// Requests to an arbiter that ended with an error.
    pub requests_failed: u64,
    /// Swaps that took effect although their node got an error.
    pub swaps_after_error: u64,
    /// Records that were closed after their pair had ended.
    pub records_closed: u64,
    /// Arbiters that were down for a while.
    pub arbiter_crashes: u64,
    /// Nodes that could not reach their arbiter.
    pub arbiter_cuts: u64,
    /// Records that an arbiter lost.
    pub records_lost: u64,
    /// Records that were restored from a copy.
    pub records_restored: u64,
    /// Running nodes that got another arbiter, or none.
    pub settings_changed: u64,
    /// Single faults after which a node committed in time.
    pub failovers: u64,
    /// Those after which that took more than half a second.
    pub over_half_a_second: u64,
    /// Those that struck a node while it got its rank back.
    pub failed_at_return: u64,
    /// Requests of operators around the moment at which the link failed.
    pub requests_at_cut: u64,
    /// Entries that took longer than a stall to arrive.
    pub slow_entries: u64,
    /// Nodes whose certificate was revoked.
    pub revocations: u64,
    /// Uses of `recover` that were refused, as the other node may work.
    pub recoveries_refused: u64,
}

/// Counts of runs with older releases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Upgrades {
    /// Nodes that were upgraded among the faults.
    pub in_storm: u64,
    /// Nodes that were restarted for their upgrade once the mixed cluster was whole.
    pub in_turn: u64,
    /// Trials of a pair with an older voter.
    pub mixed_trials: u64,
    /// Messages to older nodes that were checked.
    pub messages_checked: u64,
    /// Log entries in those.
    pub entries_checked: u64,
    /// Messages that travelled in an older form.
    pub older_forms: u64,
    /// Messages that have no older form, and were not sent.
    pub withheld: u64,
    /// Changes to a newer schema feature that their own node refused.
    pub features_refused: u64,
    /// Those that it passed on to the leader.
    pub features_allowed: u64,
}

/// How often each thing that makes schedules hard happened, over one seed or many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Seeds in it.
    pub seeds: u64,
    /// A hash of all bytes that the nodes sent and stored. It is the sum of those of the seeds.
    pub digest: u64,
    /// Events taken from the queue.
    pub events: u64,
    /// Transactions acknowledged.
    pub acknowledged: u64,
    /// Refused as conflicts.
    pub conflicts: u64,
    /// Conflicts that were checked against their node's state at that moment.
    pub losers_seen: u64,
    /// Jobs that were done beside a replica.
    pub jobs: u64,
    /// Jobs that took half an election timeout or more.
    pub long_jobs: u64,
    /// Jobs that applied nothing for lack of memory.
    pub jobs_without_memory: u64,
    /// Expired records, counted on each node.
    pub expired: u64,
    /// Acknowledged writes to the class with derived keys.
    pub site_writes: u64,
    /// Refused for want of a quorum.
    pub no_quorum: u64,
    /// Answered as in doubt.
    pub in_doubt: u64,
    /// In doubt, and found committed later.
    pub in_doubt_committed: u64,
    /// Answered as in doubt, with the outcome learnt later.
    pub in_doubt_settled: u64,
    /// Linearizable reads that were served.
    pub fresh_reads: u64,
    /// Commits that waited for every live node, and were applied on each.
    pub everywhere: u64,
    /// Such commits that were not, in time.
    pub not_everywhere: u64,
    /// Outcomes that a fence made final.
    pub outcomes_fenced: u64,
    /// Calls of procedures acknowledged with their answer.
    pub calls_done: u64,
    /// Batches of calls that lost against others and ran again.
    pub batches_lost: u64,
    /// Given to a second leader because the first one's term ended without them.
    pub resubmissions: u64,
    /// Given again to the same leader, because the link broke.
    pub repeats: u64,
    /// Copies that a leader knew already.
    pub duplicates: u64,
    /// Leaders elected beyond each cluster's first.
    pub leader_changes: u64,
    /// Cuts of a log's end.
    pub truncations: u64,
    /// Entries a follower proved committed before the leader knew it.
    pub early_commits_ahead: u64,
    /// Entries a follower proved committed before it was told.
    pub early_commits: u64,
    /// Crashes that lost a node's memory.
    pub crashes: u64,
    /// Crashes of a leader.
    pub leader_crashes: u64,
    /// Partitions.
    pub partitions: u64,
    /// Single links that stayed down.
    pub lone_links: u64,
    /// Pauses.
    pub pauses: u64,
    /// Vetoes.
    pub vetoes: u64,
    /// Nodes that left by themselves.
    pub detaches: u64,
    /// Links cut.
    pub cuts: u64,
    /// Messages lost, repeated, and delivered after their link broke.
    pub odd_messages: u64,
    /// Images installed.
    pub images: u64,
    /// Images that never were, because an end crashed, or another leader or image came between.
    pub images_broken: u64,
    /// Transfers that went on after their link broke.
    pub images_resumed: u64,
    /// Joint configurations applied (counted once on each node).
    pub joint_configs: u64,
    /// Digests of states that nodes compared.
    pub digests_compared: u64,
    /// Schema changes that nodes applied.
    pub dictionaries: u64,
    /// Nodes that came back with their rank.
    pub rejoins: u64,
    /// Nodes that were restarted in turn once the storm was over.
    pub restarts_in_turn: u64,
    /// Others that died as soon as one of those was ready.
    pub lost_at_return: u64,
    /// Links broken while an image was on its way over them.
    pub images_cut: u64,
    /// Leaders that crashed or were cut off in the middle of a joint change.
    pub joint_leader_losses: u64,
    /// Partitions in which only neighbours in a chain reached each other.
    pub chains: u64,
    /// Second processes under the id of a node that lived.
    pub doubles: u64,
    /// How often one was refused.
    pub doubles_refused: u64,
    /// How often one took the place of a node that was not heard from.
    pub doubles_let_in: u64,
    /// Times when the whole network was slow.
    pub bursts: u64,
    /// Pieces of frames that a narrow link held up for two election timeouts.
    pub held_up: u64,
    /// Clocks that jumped.
    pub jumps: u64,
    /// Pieces of frames on streams.
    pub segments: u64,
    /// Bytes under way on links that broke.
    pub cut_bytes: u64,
    /// Segments with a flipped bit.
    pub corrupted: u64,
    /// Connections that began with bytes of an older one.
    pub replays: u64,
    /// Links closed because of invalid bytes.
    pub links_ended: u64,
    /// Broken links of which one end did not notice for long.
    pub half_open: u64,
    /// Dependencies between transactions on lists, none of them in a cycle that must not be.
    pub dependencies: u64,
    /// Histories judged by the outside checker too.
    pub judged_twice: u64,
    /// Operators' changes of the member list that were answered as done.
    pub member_list_changes: u64,
    /// Ranks among them.
    pub ranks_changed: u64,
    /// New nodes among them.
    pub nodes_added: u64,
    /// Nodes taken out among them.
    pub nodes_removed: u64,
    /// Leaders that operators chose.
    pub transfers_done: u64,
    /// Operators' requests that were refused, or not done in time.
    pub operators_refused: u64,
    /// Nodes that gave up their state for a newer epoch.
    pub reborn: u64,
    /// Lost majorities and their recoveries.
    pub epochs: Epochs,
    /// Counts of runs with disks.
    pub disks: Disks,
    /// Counts of runs with current readers.
    pub leases: Leases,
    /// Counts of runs with a pair.
    pub pairs: Pairs,
    /// Counts of runs with older releases.
    pub upgrades: Upgrades,
    /// Machines that were half broken.
    pub gray_failures: u64,
    /// Those beside which the others had to commit, after the storm.
    pub gray_trials: u64,
    /// Slow leaders that gave up the lead in those.
    pub slow_handovers: u64,
    /// Runs in liveness mode.
    pub liveness: u64,
    /// Changes of the leader that the core saw in liveness mode.
    pub core_elections: u64,
    /// The longest time without a commit at a client of the core in liveness mode, ms.
    pub longest_gap_ms: u64,
}

/// A run that broke a promise, or did not come together again.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed, to replay it.
    pub seed: u64,
    /// Which promise, and how.
    pub what: String,
    /// Simulated milliseconds.
    pub at_ms: u64,
    /// The trace, if it was asked for.
    pub trace: Vec<String>,
}

/// The counts that are not demanded of runs with disks.
const NOT_WITH_DISKS: [&str; 16] = [
    "doubles",
    "doubles_refused",
    "doubles_let_in",
    "member_list_changes",
    "ranks_changed",
    "nodes_added",
    "nodes_removed",
    "transfers_done",
    "majorities_lost",
    "recoveries",
    "recovered_apart",
    "lost_with_majority",
    "reborn",
    "kept_by_survivor",
    "liveness",
    "batches_lost",
];

impl Report {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Report) {
        let longest = self.longest_gap_ms.max(other.longest_gap_ms);
        for (sum, part) in self.fields_mut().into_iter().zip(other.fields()) {
            *sum.1 += part.1;
        }
        self.longest_gap_ms = longest;
        self.digest = self.digest.wrapping_add(other.digest);
    }

    /// Adds the counters of a replica's life.
    pub fn add_counters(&mut self, counters: &Counters) {
        self.resubmissions += counters.resubmissions;
        self.repeats += counters.repeats;
        self.duplicates += counters.duplicates;
        self.truncations += counters.truncations;
        self.early_commits += counters.early_commits;
        self.images += counters.images_installed;
        self.images_broken += counters.images_begun - counters.images_installed;
        self.images_resumed += counters.transfers_resumed;
        self.joint_configs += counters.joint_configs;
        self.digests_compared += counters.digests_compared;
        self.dictionaries += counters.dictionaries;
        self.leader_changes += counters.elections_won;
        self.batches_lost += counters.batches_lost;
    }

    /// The counts that are below their minimum for a run of so many seeds with these options: a
    /// schedule without these events proves nothing.
    pub fn shortfalls(&self, seeds: u64, options: &Options) -> Vec<String> {
        if seeds < 100 {
            return Vec::new(); // too few to demand anything of the rare ones
        }
        let has_disks = options.disks;
        let minimum = |name: &str| match name {
            "mixed_pair_trials" if options.pair && options.upgrades => 30,
            name if options.pair => Pairs::minimum(name),
            name if options.upgrades => Upgrades::minimum(name),
            "stored" if has_disks => 10_000,
            "checkpoints" | "power_cuts" | "blackouts" | "came_back_same" if has_disks => 50,
            "damaged" | "came_back_new" | "failed_disks" | "full" if has_disks => 5,
            "entries_read" if has_disks => 1_000,
            "slow_syncs" | "hangs" | "reads_in_vain" if has_disks => 20,
            "came_back_bare" if has_disks => 1,
            "roll_back" | "damaged_ends" | "suspect" if has_disks => 20,
            "roll_back_unseen" | "came_back_at_once" if has_disks => 2,
            "waited_for_commits" if has_disks => 1,
            // Runs with disks switch these faults off: see `Mix::give_disks`.
            name if has_disks && NOT_WITH_DISKS.contains(&name) => 0,
            // Read leases assume that no clock jumps: see `Mix::fit_clocks_to_leases`.
            "jumps" if options.leases => 0,
            "segments" => 100_000,
            "acknowledged" | "cut_bytes" | "dependencies" | "jobs" => 5_000,
            "replays" | "links_ended" | "half_open" | "cuts" => 100,
            "early_commits" | "leader_changes" | "odd_messages" => 100,
            "conflicts" | "losers_seen" | "partitions" | "crashes" | "images_cut" => 50,
            "held_up" | "jobs_without_memory" | "gray_failures" => 20,
            "gray_trials" => 5,
            "slow_handovers" => 0,
            "jumps" | "bursts" | "doubles" | "chains" | "doubles_refused" => 20,
            "truncations" | "early_commits_ahead" | "in_doubt" | "no_quorum" | "pauses" => 20,
            "vetoes" | "detaches" | "in_doubt_settled" | "long_jobs" => 20,
            "images" | "images_broken" | "joint_configs" | "rejoins" | "leader_crashes" => 20,
            "corrupted" | "doubles_let_in" | "lone_links" | "liveness" => 10,
            "resubmissions" | "duplicates" | "repeats" | "images_resumed" => 5,
            "fresh_reads" | "everywhere" => 100,
            "dictionaries" | "restarts_in_turn" | "lost_at_return" => 20,
            "not_everywhere" => 5,
            "outcomes_fenced" | "calls_done" => 20,
            "member_list_changes" => 40,
            "ranks_changed" | "nodes_added" | "transfers_done" => 10,
            "joint_leader_losses" if has_disks => 2,
            "nodes_removed" | "joint_leader_losses" => 5,
            "majorities_lost" | "recoveries" | "lost_with_majority" => 4,
            // With expiry it happens in about one seed of a hundred, too rarely for a minimum.
            "reborn" if options.expiry => 0,
            "recovered_apart" | "reborn" | "kept_by_survivor" => 1,
            "in_doubt_committed" | "batches_lost" => 1,
            "reads_with_lease" | "reads_without_lease" | "leases_judged" => 2_000,
            "answers_held" => 1_000,
            "leases_begun" | "leases_released" | "leases_waited_out" => 100,
            "runs_with_readers" | "nodes_without_grants" | "leases_orphaned" => 10,
            "leases_paused" => 2,
            _ => 0,
        };
        let lacks = |(name, count): (&'static str, u64)| {
            let wanted = minimum(name) * seeds / 100;
            (count < wanted).then(|| format!("{name}: {count}, at least {wanted} wanted"))
        };
        self.fields().into_iter().filter_map(lacks).collect()
    }

    fn fields(&self) -> Vec<(&'static str, u64)> {
        let mut copy = *self;
        copy.fields_mut().into_iter().map(|(name, count)| (name, *count)).collect()
    }

    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        macro_rules! named {
            ($($field:ident)*) => { vec![$((stringify!($field), &mut self.$field)),*] };
        }
        let mut fields = named! {
            seeds events acknowledged conflicts losers_seen jobs long_jobs no_quorum in_doubt
            jobs_without_memory in_doubt_committed in_doubt_settled fresh_reads everywhere
            not_everywhere
            outcomes_fenced calls_done batches_lost resubmissions repeats duplicates leader_changes
            truncations early_commits_ahead early_commits crashes leader_crashes partitions
            lone_links pauses vetoes detaches cuts odd_messages images images_broken images_resumed
            joint_configs digests_compared dictionaries rejoins restarts_in_turn lost_at_return
            images_cut joint_leader_losses chains doubles doubles_refused doubles_let_in bursts
            held_up jumps segments cut_bytes corrupted replays links_ended half_open dependencies
            judged_twice member_list_changes ranks_changed nodes_added nodes_removed transfers_done
            operators_refused reborn liveness core_elections expired site_writes longest_gap_ms
            gray_failures gray_trials slow_handovers
        };
        fields.extend(self.epochs.fields_mut().into_iter().chain(self.disks.fields_mut()));
        fields.extend(self.leases.fields_mut().into_iter().chain(self.pairs.fields_mut()));
        fields.extend(self.upgrades.fields_mut());
        fields
    }
}

impl Epochs {
    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        vec![
            ("majorities_lost", &mut self.majorities_lost),
            ("recoveries", &mut self.recoveries),
            ("recovered_apart", &mut self.recovered_apart),
            ("lost_with_majority", &mut self.lost_with_majority),
            ("kept_by_survivor", &mut self.kept_by_survivor),
            ("acknowledged_aside", &mut self.acknowledged_aside),
        ]
    }
}

impl Leases {
    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        vec![
            ("runs_with_readers", &mut self.with_readers),
            ("reads_with_lease", &mut self.reads_with),
            ("reads_without_lease", &mut self.reads_without),
            ("leases_begun", &mut self.begun),
            ("leases_released", &mut self.released),
            ("leases_paused", &mut self.paused),
            ("leases_orphaned", &mut self.orphaned),
            ("leases_at_recovery", &mut self.met_by_recovery),
            ("leases_judged", &mut self.judged),
            ("answers_held", &mut self.held_briefly),
            ("leases_waited_out", &mut self.waited_out),
            ("nodes_without_grants", &mut self.seen_ended),
        ]
    }
}

impl Pairs {
    /// What a hundred runs with a pair must count. The other runs answer for the other counts.
    fn minimum(name: &str) -> u64 {
        match name {
            "acknowledged" => 5_000,
            "wins" | "requests_failed" => 200,
            "failovers" | "crashes" | "partitions" => 100,
            "arbiter_crashes" | "arbiter_cuts" | "settings_changed" => 50,
            "records_lost" | "requests_at_cut" => 20,
            "swaps_after_error" | "records_restored" | "failed_at_return" => 10,
            "revocations" | "records_closed" => 10,
            "slow_entries" => 3,
            "recoveries" | "recoveries_refused" => 5,
            _ => 0,
        }
    }

    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        vec![
            ("with_pair", &mut self.with_pair),
            ("wins", &mut self.wins),
            ("requests_failed", &mut self.requests_failed),
            ("swaps_after_error", &mut self.swaps_after_error),
            ("records_closed", &mut self.records_closed),
            ("arbiter_crashes", &mut self.arbiter_crashes),
            ("arbiter_cuts", &mut self.arbiter_cuts),
            ("records_lost", &mut self.records_lost),
            ("records_restored", &mut self.records_restored),
            ("settings_changed", &mut self.settings_changed),
            ("failovers", &mut self.failovers),
            ("over_half_a_second", &mut self.over_half_a_second),
            ("slow_entries", &mut self.slow_entries),
            ("revocations", &mut self.revocations),
            ("failed_at_return", &mut self.failed_at_return),
            ("requests_at_cut", &mut self.requests_at_cut),
            ("recoveries_refused", &mut self.recoveries_refused),
        ]
    }
}

impl Upgrades {
    /// What a hundred runs with older releases must count. The other runs answer for the rest.
    fn minimum(name: &str) -> u64 {
        match name {
            "acknowledged" | "messages_to_older" | "entries_to_older" => 5_000,
            "older_forms" | "messages_withheld" => 200,
            "features_refused" | "leases_begun" => 50,
            "upgrades_in_storm" | "upgrades_in_turn" | "features_allowed" | "images" => 20,
            _ => 0,
        }
    }

    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        vec![
            ("upgrades_in_storm", &mut self.in_storm),
            ("upgrades_in_turn", &mut self.in_turn),
            ("mixed_pair_trials", &mut self.mixed_trials),
            ("messages_to_older", &mut self.messages_checked),
            ("entries_to_older", &mut self.entries_checked),
            ("older_forms", &mut self.older_forms),
            ("messages_withheld", &mut self.withheld),
            ("features_refused", &mut self.features_refused),
            ("features_allowed", &mut self.features_allowed),
        ]
    }
}

impl Disks {
    fn fields_mut(&mut self) -> Vec<(&'static str, &mut u64)> {
        vec![
            ("with_disks", &mut self.with_disks),
            ("stored", &mut self.stored),
            ("checkpoints", &mut self.checkpoints),
            ("entries_read", &mut self.entries_read),
            ("reads_in_vain", &mut self.reads_in_vain),
            ("power_cuts", &mut self.power_cuts),
            ("blackouts", &mut self.blackouts),
            ("failed_disks", &mut self.failed_disks),
            ("full", &mut self.full),
            ("slow_syncs", &mut self.slow_syncs),
            ("hangs", &mut self.hangs),
            ("damaged", &mut self.damaged),
            ("damaged_ends", &mut self.damaged_ends),
            ("came_back_at_once", &mut self.came_back_at_once),
            ("waited_for_commits", &mut self.waited_for_commits),
            ("losses_accepted", &mut self.losses_accepted),
            ("suspect", &mut self.suspect),
            ("came_back_promised", &mut self.came_back_promised),
            ("came_back_same", &mut self.came_back_same),
            ("came_back_new", &mut self.came_back_new),
            ("came_back_bare", &mut self.came_back_bare),
            ("roll_back", &mut self.roll_back),
            ("roll_back_unseen", &mut self.roll_back_unseen),
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, count) in self.fields() {
            writeln!(f, "{count:>12}  {}", name.replace('_', " "))?;
        }
        Ok(())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {} (at {} ms)", self.seed, self.what, self.at_ms)
    }
}
