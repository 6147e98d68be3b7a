//! The answers to four-letter words, in the format that old clients parse.

use quorate::printable;
use serde_json::Value;

use super::VERSION;
use super::facts::{Facts, Listed, Summary};
use super::listings::Sessions;
use super::metrics::metrics;

/// The words that the reporter answers.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::server) enum Word {
    Conf,
    Cons,
    Crst,
    Dirs,
    Dump,
    Mntr,
    Stat,
    Wchc,
    Wchp,
    Wchs,
}

impl Word {
    pub(in crate::server) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "conf" => Self::Conf,
            "cons" => Self::Cons,
            "crst" => Self::Crst,
            "dirs" => Self::Dirs,
            "dump" => Self::Dump,
            "mntr" => Self::Mntr,
            "stat" => Self::Stat,
            "wchc" => Self::Wchc,
            "wchp" => Self::Wchp,
            "wchs" => Self::Wchs,
            _ => return None,
        })
    }

    pub(super) fn answer(self, facts: &Facts) -> String {
        match self {
            Self::Conf => conf(facts),
            Self::Cons => lines(facts.listed.iter().filter_map(with_session)) + "\n",
            Self::Crst => "Connection stats reset.\n".to_owned(),
            Self::Dirs => {
                let (checkpoint_bytes, log_bytes) = facts.source.folder_bytes();
                format!("datadir_size: {checkpoint_bytes}\nlogdir_size: {log_bytes}\n")
            }
            Self::Dump => facts.sessions().map_or_else(|error| format!("{error}\n"), dump),
            Self::Mntr => lines(metrics(facts).into_iter().map(|(key, value)| match value {
                Value::String(text) => format!("zk_{key}\t{text}"),
                number => format!("zk_{key}\t{number}"),
            })),
            Self::Stat => {
                let clients = lines(facts.listed.iter().map(|listed| connection(listed, "")));
                facts.summary.text(&format!("Clients:\n{clients}\n"))
            }
            Self::Wchc => {
                let groups = facts.watch_list().by_session().into_iter();
                let groups = groups.map(|(id, paths)| group(&hex(id), paths.into_iter()));
                groups.collect::<String>() + &left_out(facts.watch_list().left_out) + "\n"
            }
            Self::Wchp => {
                let groups = facts.watch_list().by_path().into_iter();
                let groups = groups.map(|(path, ids)| group(path, ids.into_iter().map(hex)));
                groups.collect::<String>() + &left_out(facts.watch_list().left_out) + "\n"
            }
            Self::Wchs => format!(
                "{} connections watching {} paths\nTotal watches:{}\n",
                facts.watchers, facts.watched_paths, facts.watches
            ),
        }
    }
}

impl Summary {
    /// The answer to `srvr`, or with a list of clients to `stat`.
    pub(in crate::server) fn text(&self, clients: &str) -> String {
        format!(
            "Zookeeper version: {VERSION}\n{clients}Latency min/avg/max: {}/{}/{}\nReceived: {}\n\
             Sent: {}\nConnections: {}\nOutstanding: {}\nZxid: {:#x}\nMode: {}\nNode count: {}\n",
            self.traffic.min_ms,
            self.traffic.average_ms(),
            self.traffic.max_ms,
            self.traffic.received,
            self.traffic.sent(),
            self.connections,
            self.outstanding,
            self.zxid,
            self.state(),
            self.totals.znodes,
        )
    }
}

fn lines(lines: impl Iterator<Item = String>) -> String {
    lines.map(|line| line + "\n").collect()
}

fn hex(session: i64) -> String {
    format!("{session:#x}")
}

/// A heading with indented items. A client can watch a path that no znode could have.
fn group(heading: &str, items: impl Iterator<Item = impl AsRef<str>>) -> String {
    let shown = |text: &str| printable(text).replace('\t', "\\t");
    shown(heading) + "\n" + &lines(items.map(|item| format!("\t{}", shown(item.as_ref()))))
}

fn left_out(count: usize) -> String {
    if count == 0 { String::new() } else { format!("{count} more are left out\n") }
}

/// In the form of ZooKeeper's followers.
fn dump(sessions: &Sessions) -> String {
    let Sessions { count, timeouts_ms, ephemerals } = sessions;
    let owners = ephemerals.by_session();
    let paths = owners.iter().map(|(id, paths)| group(&format!("{id:#x}:"), paths.iter()));
    format!(
        "SessionTracker dump:\nGlobal Sessions({count}):\n{}{}ephemeral nodes dump:\n\
         Sessions with Ephemerals ({}):\n{}{}",
        lines(timeouts_ms.iter().map(|(id, timeout_ms)| format!("{id:#x}\t{timeout_ms}ms"))),
        left_out((*count as usize).saturating_sub(timeouts_ms.len())),
        owners.len(),
        paths.collect::<String>(),
        left_out(ephemerals.left_out),
    )
}

fn conf(facts: &Facts) -> String {
    let settings = facts.settings.iter().map(|(name, value)| format!("{name}={value}"));
    let heading = (!facts.membership.is_empty()).then_some("membership: ");
    let membership = heading.into_iter().chain(facts.membership.lines()).map(String::from);
    lines(settings.chain(membership).map(|line| printable(&line).replace('\n', "\\n")))
}

fn connection(listed: &Listed, more: &str) -> String {
    let Listed { address, queued, traffic, .. } = listed;
    let (reads, received, sent) = (u8::from(listed.is_reading), traffic.received, traffic.sent());
    format!(" /{address}[{reads}](queued={queued},recved={received},sent={sent}{more})")
}

/// The Go clients take a line without a session for an error, so `cons` has none.
fn with_session(listed: &Listed) -> Option<String> {
    let ((id, timeout_ms), Listed { last, traffic, .. }) = (listed.session?, listed);
    let more = format!(
        ",sid={id:#x},lop={},est={},to={timeout_ms},lcxid={:#x},lzxid={:#x},lresp={},llat={},\
         minlat={},avglat={},maxlat={}",
        listed.operation(),
        listed.accepted_ms,
        i64::from(last.xid),
        last.zxid,
        last.at_ms,
        last.latency_ms,
        traffic.min_ms,
        traffic.average_ms(),
        traffic.max_ms,
    );
    Some(connection(listed, &more))
}
