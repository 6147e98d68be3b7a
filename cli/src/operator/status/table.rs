//! The tables of nodes and guests. No column is left out: a table that is too wide goes on below.

use quorate::{
    ClusterMember, ClusterStatus, GuestInfo, NodeHealth, Phase, StorageState, printable,
};
use unicode_width::UnicodeWidthStr as _;

use super::{role, words};

const GAP: &str = "  ";

/// A table that is too wide is broken before this column, so that `--watch` keeps its shape.
const BREAK_BEFORE: &str = "round trip";

/// The columns whose cells are aligned at the right.
const NUMBERS: [&str; 6] = ["node", "rank", "index", "lag", "round trip", "commits/s"];

struct Column {
    title: &'static str,
    /// The title and the cells, all of one width.
    lines: Vec<String>,
}

impl Column {
    fn new(title: &'static str, cells: impl Iterator<Item = String>) -> Self {
        let cells = cells.map(|cell| printable(&cell).into_owned());
        let mut lines: Vec<_> = [title.to_owned()].into_iter().chain(cells).collect();
        let width = lines.iter().map(|line| line.width()).max().unwrap_or(0);
        for line in &mut lines {
            let place = if NUMBERS.contains(&title) { 0 } else { line.len() };
            line.insert_str(place, &" ".repeat(width - line.width()));
        }
        Self { title, lines }
    }

    fn width(&self) -> usize {
        self.lines[0].len()
    }
}

/// The table of `quorate member list`.
pub(in crate::operator) fn listed(status: &ClusterStatus) -> String {
    let state = |member: &ClusterMember| {
        let leads = if status.leader == Some(member.info.node_id) { "leader, " } else { "" };
        let refusal = member.refusal.filter(|_| !member.connected);
        let refusal = refusal.map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("{leads}{}{refusal}", state(status, member))
    };
    let mut columns = first_columns(status);
    columns.push(Column::new("state", status.members.iter().map(state)));
    lay_out(&columns, usize::MAX)
}

/// The table of `quorate status`. A node that does not answer shows no old figures.
pub(super) fn figures(status: &ClusterStatus, width: usize) -> String {
    let column = |title, cell: &dyn Fn(&ClusterMember) -> Option<String>| {
        let answers = |member: &&ClusterMember| member.connected && !member.is_silent();
        let cell = |member| Some(member).filter(answers).and_then(cell).unwrap_or("-".to_owned());
        Column::new(title, status.members.iter().map(cell))
    };
    let reported = |title, cell: fn(&NodeHealth) -> Option<String>| {
        column(title, &|member| cell(member.health.as_ref()?))
    };
    let mut columns = first_columns(status);
    columns.extend([
        Column::new("state", status.members.iter().map(|member| state(status, member))),
        column("role", &|member| match &member.health {
            // The asked node's knowledge is newer than a report.
            _ if status.leader == Some(member.info.node_id) => Some("leader".to_owned()),
            Some(health) if health.phase != Phase::Member => Some(health.phase.to_string()),
            Some(health) => Some(role(health.role).to_owned()),
            None => None,
        }),
        reported("index", |health| Some(health.index.0.to_string())),
        column("lag", &|member| member.lag.map(|lag| lag.to_string())),
        column("round trip", &|member| member.round_trip.map(words::milliseconds)),
        reported("commits/s", |health| health.commits_per_second.map(|rate| rate.to_string())),
        reported("storage", storage),
        reported("memory", |health| {
            let [used, allowed] = [health.used_bytes, health.allowed_bytes].map(words::bytes);
            Some(format!("{used} / {allowed}"))
        }),
        reported("version", |health| Some(health.version.clone())),
    ]);
    lay_out(&columns, width)
}

/// The guests of all nodes; empty if there are none.
pub(super) fn guests(status: &ClusterStatus, width: usize) -> String {
    let guests = status.guest_list();
    if guests.is_empty() {
        return String::new();
    }
    let column = |title, cell: fn(&GuestInfo) -> String| {
        Column::new(title, guests.iter().map(|(_, guest)| cell(guest)))
    };
    let columns = [
        column("guest", |guest| guest.name.clone()),
        column("role", |guest| guest.role.clone()),
        Column::new("node", guests.iter().map(|(node, _)| node.to_string())),
        column("from", |guest| guest.address.clone()),
        column("connected", |guest| words::since(guest.since_unix_ms, words::now_unix_ms())),
        column("serial", |guest| guest.serial.clone().unwrap_or("-".to_owned())),
    ];
    lay_out(&columns, width)
}

fn first_columns(status: &ClusterStatus) -> Vec<Column> {
    let rank = |member: &ClusterMember| match member.info.qrank {
        wanted if wanted == member.rank => wanted.to_string(),
        wanted => format!("{} ({wanted} wanted)", member.rank),
    };
    let members = || status.members.iter();
    vec![
        Column::new("node", members().map(|member| member.info.node_id.to_string())),
        Column::new("address", members().map(|member| member.info.addr.clone())),
        Column::new("rank", members().map(rank)),
    ]
}

fn state(status: &ClusterStatus, member: &ClusterMember) -> String {
    let state = match member.connected {
        _ if member.info.node_id == status.node_id => "this node",
        true if member.is_silent() => "connected, silent",
        true => "connected",
        false if status.is_set_aside(member) => "waiting",
        false => "not connected",
    };
    format!("{state}{}", if member.joined { "" } else { ", not joined" })
}

fn storage(health: &NodeHealth) -> Option<String> {
    Some(match &health.storage {
        StorageState::Memory => "no disk".to_owned(),
        StorageState::Ok => "ok".to_owned(),
        stuck @ StorageState::Stuck { since_unix_ms, .. } => {
            let since = since_unix_ms.map(|since| words::since(since, words::now_unix_ms()));
            let trouble = if stuck.is_full() { "no room" } else { "failing" };
            format!("{trouble}{}", since.map(|since| format!(" {since}")).unwrap_or_default())
        }
        _ => return None,
    })
}

/// Each part of the table begins with the first column.
fn lay_out(columns: &[Column], width: usize) -> String {
    let span = |part: &[&Column]| part.iter().map(|it| it.width() + GAP.len()).sum::<usize>();
    let is_too_wide = span(&columns.iter().collect::<Vec<_>>()) - GAP.len() > width;
    let (mut parts, mut part) = (Vec::new(), vec![&columns[0]]);
    for column in &columns[1..] {
        let prefers_break = is_too_wide && column.title == BREAK_BEFORE && parts.is_empty();
        if part.len() > 1 && (prefers_break || span(&part) + column.width() > width) {
            parts.push(std::mem::replace(&mut part, vec![&columns[0]]));
        }
        part.push(column);
    }
    parts.push(part);
    let text = |part: &Vec<&Column>| {
        let line = |row: usize| {
            let cells: Vec<_> = part.iter().map(|column| column.lines[row].as_str()).collect();
            cells.join(GAP).trim_end().to_owned()
        };
        (0..columns[0].lines.len()).map(line).collect::<Vec<_>>().join("\n")
    };
    parts.iter().map(text).collect::<Vec<_>>().join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_keeps_every_column_at_every_width() {
        let column = |title, cell: &str| Column::new(title, [cell.to_owned()].into_iter());
        let columns = [
            column("node", "0"),
            column("address", "\u{4e2d}\n:1"),
            column("round trip", "1 ms"),
            column("storage", "ok"),
        ];
        let whole = "node  address  round trip  storage\n   0  \u{4e2d}\\n:1         1 ms  ok";
        assert_eq!(lay_out(&columns, 34), whole);
        let broken = "node  address\n   0  \u{4e2d}\\n:1\n\nnode  round trip  storage\n";
        assert_eq!(lay_out(&columns, 33), format!("{broken}   0        1 ms  ok"));
        for width in 0..34 {
            let table = lay_out(&columns, width);
            assert!(table.lines().all(|line| line.width() <= width.max(16)), "{table}");
            assert!(columns.iter().all(|column| table.contains(column.title)), "{table}");
        }
    }
}
