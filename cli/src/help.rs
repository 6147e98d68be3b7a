//! The texts below the help of each subcommand: users of an installed command have no other page.
//!
//! Each paragraph is one line, however long, and is wrapped when it is shown.

/// Both texts: `-h` shows the first, `--help` all.
pub(crate) fn whole(first: &str, more: &str) -> String {
    format!("{first}\n\n{more}")
}

pub(crate) const STATUS: &str = "\
Each option can also be set by the environment variable shown next to it.

Exit status:
  0    the node responded and can commit
  1    the node did not respond
  2    invalid arguments
  4    the node responded, but cannot commit now
  5    with --check: the node can commit, but some node has a problem";

pub(crate) const STATUS_MORE: &str = "\
--json prints one object:
  version             the Quorate version that the node runs
  node                the node's id
  cluster_id          null until the node belongs to a cluster
  epoch               counter (how often the cluster was recovered) and bits
  phase               forming, joining, member, stopping or ended
  role, term, leader  leader, candidate or follower; the current term; the leader's id or null
  quorum              whether the node and its connected peers form a quorum
  ready               whether the node has the latest state and its votes, and can commit
  waiting_for         the reasons why the node is not ready, each with node and why
  index               log index of the latest transaction that is readable on the node
  log_entries         number of log entries that the node keeps in memory
  members             for each node: node, address, rank, wanted_rank, joined, connected, refusal
  counters            see below
  callback_panics     how often an application callback panicked
  insecure            true if only the network protects the node from unauthorised access
On failure, the object has error and may_still_happen instead.

The last line of the status counts events on this node since it started, and omits counters that \
are zero:
  elections_won       times the node became the leader
  truncations         times it dropped log entries that another leader had replaced
  early_commits       entries that it knew were committed before the leader reported it
  images_begun, images_installed, images_sent  state snapshots received from or sent to a node
  transfers_resumed, pieces_sent, pieces_received  resumed snapshot transfers, and snapshot pieces
  conflicts           transactions that it rejected for a conflict, as the leader
  duplicates, resubmissions, repeats  requests that were received or sent again
  in_doubt, no_quorum the node's own commits with that outcome
  windows             batches of transactions that it logged as the leader
  applied             transactions applied
  configs, joint_configs  membership changes
  reads_asked, read_rounds  requests for fresh reads
  fences              transactions abandoned because a client queried their outcome
  calls, batches_lost procedure calls, and batches of calls that ran again after a conflict
  digests_compared    comparisons of its state with that of other nodes, all of which matched
  dictionaries        schema changes";

pub(crate) const CHANGE: &str = "\
Each option can also be set by the environment variable shown next to it.

Exit status:
  0    success
  1    the request was refused or the node was unreachable; nothing was changed
  2    invalid arguments
  3    the outcome is unknown; the change may still take effect";

pub(crate) const MEMBER_MORE: &str = "\
--json prints one value. For list, it is an array of objects with:
  node, address       the node's id and address
  rank, wanted_rank   its current and its requested number of votes
  joined              whether it currently counts as a member
  connected           whether the queried node is connected to it
  refusal             why the last connection attempt between the two was refused, or null
For a change, it is an object with:
  done                added, removed, rank, address, leads or clock
  node                the node's id
  index               log index of the last transaction before the change, or null
On failure, it is an object with error and may_still_happen.";

pub(crate) const RECOVER_MORE: &str = "\
--json prints one object:
  epoch_counter, epoch_bits  the new epoch
  index               new transactions follow this log index
  survivor_index      the highest log index that the survivor had
  may_be_lost         the later transactions that other nodes may have acknowledged
On failure, the object has error and may_still_happen instead.";

pub(crate) const COMPILE: &str = "\
The generated files are named after the database. Their paths are printed, one per line.

Exit status:
  0    the files are up to date
  1    a file could not be written
  2    invalid arguments, an invalid schema, or names that the language does not allow";

pub(crate) const DIFF: &str = "\
An option can also be set by the environment variable shown next to it.

In the output, + marks an added line and - a removed line. ! explains why existing records cannot \
be converted, ? states a condition that they must meet, and x marks data that is lost.

Exit status:
  0    data of the old schema can be opened with the new schema
  1    it cannot be opened with the new schema
  2    invalid arguments or an invalid schema";

pub(crate) const DIFF_MORE: &str = "\
--json prints one object:
  can_open            whether existing data can be opened with the new schema
  changes             for each change: within (such as class Airport, or null), old and new (the \
declaration, or null), if_unique, refused (the reason, or null), lost (the dropped data, or null)";

pub(crate) const APPLY: &str = "\
Examples:
  quorate schema apply shop.ddl --node 127.0.0.1:7000
  quorate schema apply app.models:schema --attach shop --dry-run

It adds, widens and renames, and deletes only what a `drop` names. What the schema leaves out \
stays. Commits continue meanwhile. The changes are shown first, marked as by `quorate schema diff`.

Exit status:
  0    the database has the schema now, or with --dry-run can get it
  1    the change was refused or the node was unreachable; nothing was changed
  2    invalid arguments or an invalid schema
  3    the outcome is unknown; run the command again
  4    the cluster cannot make the change now; nothing was changed";

pub(crate) const DOCTOR: &str = "\
Each option can also be set by the environment variable shown next to it.

Exit status:
  0    no damage was found, or the intact part was salvaged
  1    the data directory could not be examined, or nothing could be salvaged
  2    invalid arguments
  4    the database cannot be opened
  5    the database can be opened, but a part that it does not need is damaged";

pub(crate) const DOCTOR_MORE: &str = "\
--json prints one object:
  verdict             the state before any salvage: whole, usable, salvageable, lost, or \
unfinished (an incomplete restore)
  index               the log index up to which the state is intact or can be salvaged, or null
  log_damage          the damage in the log, or null
  logged              first and last transaction of each readable part of the log
  checkpoints         for each checkpoint: index (the log index of its state) and damage; both are \
null if it does not exist
  given_up            with --salvage: readable transactions that were discarded
  aside               with --salvage: where the damaged parts were moved
If the check or the salvage fails, the object has only error.";

pub(crate) const SNAPSHOT: &str = "\
Options can also be set by the environment variables shown next to them.

Exit status:
  0    success
  1    the command failed, or the backup is damaged
  2    invalid arguments";

pub(crate) const CERT: &str = "\
Examples:
  quorate cert user certs ann --role reader
  quorate cert renew certs node-0 node-1 node-2
  quorate cert revoke --user ann --node db0:7000

Exit status:
  0    success
  1    the command failed; only renew changes existing files
  2    invalid arguments
  3    the revocation may still take effect; run the command again";

pub(crate) const COMPLETIONS: &str = "\
The script is printed to standard output. For bash, in this session and in all later ones:
  source <(quorate completions bash)
  echo 'source <(quorate completions bash)' >> ~/.bashrc
For zsh, after compinit in ~/.zshrc:
  source <(quorate completions zsh)
For fish:
  quorate completions fish > ~/.config/fish/completions/quorate.fish";
