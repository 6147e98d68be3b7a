//! The texts below the help of each subcommand: users of an installed command have no other page.
//!
//! Each paragraph is one line, however long, and is wrapped when it is shown.

/// Both texts: `-h` shows the first, `--help` all.
pub(crate) fn whole(first: &str, more: &str) -> String {
    format!("{first}\n\n{more}")
}

pub(crate) const DEMO: &str = "Each flag can be given as the environment variable shown beside it.";

pub(crate) const DEMO_MORE: &str = "\
QUORATE_LOG=debug makes the nodes log; a node's log is shown if it fails.

Exit status:
  0    all checks held; with --stay, Ctrl-C then ended the cluster
  1    a check failed, a node died or the time limit passed
  2    wrong arguments
  130  interrupted; the nodes are gone by then

--json prints one object, also of a run that did not come to its end:
  ok                  true if the run came to its end and all checks held
  error               why it did not come to its end, or null
  version             of the program
  elapsed_s           how long the run took, seconds
  nodes               for each: node (its id), restarted (it was the one killed), commits, \
commits_per_second, p50_us and p99_us (latency with retries), retries, failover_gap_ms (longest \
time without a commit around the kill), records, state_hash
  commits, commits_per_second  of all nodes together
  in_doubt            operations that the killed process had open
  refused             operations without effect
  failover            killed_node, was_leader, term, loaded_percent, gap_ms, rejoin_ms, or null
  failover_skipped    why no node was killed, or null
  records             of each class at the end
  index, state_hash   the log index that all nodes reached, and the hash of the state there
  checks              for each: name, ok, detail";

pub(crate) const STATUS: &str = "\
Each flag can be given as the environment variable shown beside it.

Exit status:
  0    the node answered, and can commit
  1    there was no answer
  2    wrong arguments
  4    the node answered, and cannot commit now";

pub(crate) const STATUS_MORE: &str = "\
--json prints one object:
  version             of the program that the node runs
  node                the node's id
  cluster_id          null while it belongs to no cluster
  epoch               counter (how often the cluster was formed again) and bits
  phase               forming, joining, member, stopping or ended
  role, term, leader  leader, candidate or follower; its term; the leader's id or null
  quorum              whether the node and those it is connected to are a quorum
  ready               whether it holds the newest state, has its rank, and can commit
  waiting_for         the reasons why it is not ready: node and why
  index               the log index of the newest transaction that can be read there
  log_entries         entries of the log that it keeps in memory
  members             for each: node, address, rank, wanted_rank, joined, connected, refusal
  counters            see below
  callback_panics     how often a callback of the program panicked
  insecure            whether only the network keeps strangers out of the node
After a failure the object has error and may_still_happen instead.

The last line counts events at this node since it was opened, and leaves out those that did not \
happen:
  elections_won       it became leader
  truncations         it dropped entries of its log that another leader had replaced
  early_commits       entries that it knew to be committed before it was told
  images_begun, images_installed, images_sent  the whole state, taken from or sent to a node
  transfers_resumed, pieces_sent, pieces_received  the same in pieces
  conflicts           transactions that lost to others, refused as the leader
  duplicates, resubmissions, repeats  requests that came or were sent again
  in_doubt, no_quorum own commits with that outcome
  windows             groups of transactions, logged as the leader
  applied             transactions
  configs, joint_configs  membership changes
  reads_asked, read_rounds  requests for fresh reads
  fences              transactions given up because a client asked for their outcome
  calls, batches_lost procedures, and how often some of them ran again
  digests_compared    comparisons of its state with that of others, all equal
  dictionaries        schema changes";

pub(crate) const CHANGE: &str = "\
Each flag can be given as the environment variable shown beside it.

Exit status:
  0    done
  1    refused or not reached: nothing was changed
  2    wrong arguments
  3    not known to be done: it may still happen";

pub(crate) const MEMBER_MORE: &str = "\
--json prints one value. For list it is an array:
  node, address       its id, and where it listens
  rank, wanted_rank   the rank it has now, and the one it is to have
  joined              whether it counts as a member now
  connected           whether the node that was asked is connected to it
  refusal             why the last attempt to connect them was refused, or null
For a change it is an object:
  done                added, removed, rank, address or leads
  node                the id
  index               the log index of the newest transaction before it, or null
A failure is an object with error and may_still_happen.";

pub(crate) const RECOVER_MORE: &str = "\
--json prints one object:
  epoch_counter, epoch_bits  the new epoch
  index               new transactions follow this log index
  survivor_index      the newest log index that the survivor held
  may_be_lost         the later transactions that other nodes may have acknowledged
After a failure the object has error and may_still_happen instead.";

pub(crate) const COMPILE: &str = "\
The files are named after the database. Their paths are printed, one on each line.

Exit status:
  0    the files are up to date
  1    a file could not be written
  2    wrong arguments, a file that is no schema, or names that the language cannot have";

pub(crate) const DIFF: &str = "\
The flag can be given as the environment variable shown beside it.

A line with + is new, one with - is gone. ! says why existing records cannot be converted, \
? names a condition that they must meet, and x marks data that is lost.

Exit status:
  0    the new schema can be opened on data of the old one
  1    it cannot
  2    wrong arguments, or a file that is no schema";

pub(crate) const DIFF_MORE: &str = "\
--json prints one object:
  can_open            whether the new schema can be opened
  changes             for each: within (such as class Airport, or null), old and new (the \
declaration, or null), if_unique, refused (why, or null), lost (the dropped data, or null)";

pub(crate) const DOCTOR: &str = "\
Each flag can be given as the environment variable shown beside it.

Exit status:
  0    no damage, or the intact part was saved
  1    the folder could not be looked at, or nothing could be saved
  2    wrong arguments
  4    it cannot be opened
  5    a part is damaged that is not needed: it can be opened";

pub(crate) const DOCTOR_MORE: &str = "\
--json prints one object:
  verdict             whole, usable, salvageable, lost, or unfinished (a restore that did not \
end), before anything was saved
  index               the log index up to which the state is intact or can be saved, or null
  log_damage          the damage in the log, or null
  logged              first and last transaction of each part of the log that can be read
  checkpoints         for each: the log index of the state in it, and damage; both null if there \
is none
  given_up            with --salvage: transactions that could be read and are given up
  aside               with --salvage: where the damaged parts are now
If nothing could be looked at or saved it has error only.";

pub(crate) const SNAPSHOT: &str = "\
Flags can be given as the environment variables shown beside them.

Exit status:
  0    done
  1    not done, or the backup is no good
  2    wrong arguments";

pub(crate) const CERT: &str = "\
Examples:
  quorate cert user certs ann --role reader
  quorate cert renew certs node-0 node-1 node-2
  quorate cert revoke --user ann --node db0:7000

Exit status:
  0    done
  1    not done; only renew changes files that exist
  2    wrong arguments
  3    the revocation may still happen; run it again";

pub(crate) const COMPLETIONS: &str = "\
The script goes to standard output. For bash, in this shell and in all later ones:
  source <(quorate completions bash)
  echo 'source <(quorate completions bash)' >> ~/.bashrc
For zsh, after compinit in ~/.zshrc:
  source <(quorate completions zsh)
For fish:
  quorate completions fish > ~/.config/fish/completions/quorate.fish";
