//! The copy of a server's figures from which reports are made. It holds no data of a znode and no
//! identity, so no report can show one. Paths are fetched only for a listing.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use quorate::{ClusterStatus, Statistics};

use super::Source;
use super::listings::{Listing, Sessions};
use crate::clients::Service;
use crate::clients::traffic::{LastReply, Traffic};
use crate::coordination::unix_ms;
use crate::ensemble::{DynamicConfig, ServerId};
use crate::error::Error;
use crate::heartbeat::Mode;
use crate::path::CONFIG_PATH;
use crate::server::event_loop::{Counts, EventLoop};
use crate::server::port::BACKLOG;
use crate::tree::Totals;
use crate::wire::op;

/// A report lists so many connections at most, the oldest first.
const LISTED_MAX: usize = 1000;

/// The figures that take constant time.
pub(in crate::server) struct Summary {
    pub(super) mode: Mode,
    pub(super) service: Service,
    pub(super) zxid: i64,
    pub(super) totals: Totals,
    pub(super) traffic: Traffic,
    pub(super) connections: usize,
    pub(super) outstanding: usize,
    pub(super) uptime_ms: u64,
    pub(super) failed_logins: u64,
    pub(super) handshakes: usize,
    pub(super) counts: Counts,
}

pub(super) struct Facts {
    pub(super) summary: Summary,
    pub(super) listed: Vec<Listed>,
    pub(super) watchers: usize,
    pub(super) watched_paths: usize,
    pub(super) watches: usize,
    pub(super) read_only_sessions: usize,
    pub(super) settings: Vec<(String, String)>,
    /// The text of `/zookeeper/config`.
    pub(super) membership: String,
    pub(super) cluster: Option<ClusterStatus>,
    pub(super) statistics: Statistics,
    pub(super) source: Arc<Source>,
    nodes: OnceCell<BTreeMap<ServerId, u32>>,
    watch_list: OnceCell<Listing>,
    sessions: OnceCell<Result<Sessions, Error>>,
}

/// One connection. Its times are milliseconds since 1970.
pub(super) struct Listed {
    pub(super) address: SocketAddr,
    pub(super) is_secure: bool,
    pub(super) is_reading: bool,
    pub(super) queued: usize,
    pub(super) traffic: Traffic,
    /// The id and the timeout.
    pub(super) session: Option<(i64, i32)>,
    pub(super) accepted_ms: u64,
    pub(super) last: LastReply,
}

impl Facts {
    /// Waits for the node's thread and for the loop. With `resets`, the counters of all connections
    /// begin anew.
    pub(super) fn gather(source: &Arc<Source>, resets: bool) -> Option<Self> {
        let (database, own) = (&source.node.database, Arc::clone(source));
        let (cluster, statistics) = (database.cluster_status(), database.statistics());
        source.ask(move |event_loop| {
            let facts = event_loop.facts(own, cluster, statistics);
            if resets {
                let connections = event_loop.clients.connections.values_mut();
                connections.for_each(|connection| connection.traffic = Traffic::default());
            }
            facts.ok()
        })?
    }

    /// The node of each server of `quorate zookeeper`. Other programs have none.
    pub(super) fn nodes(&self) -> &BTreeMap<ServerId, u32> {
        let read = || DynamicConfig::stored_in(&self.source.node.database).unwrap_or_default();
        self.nodes.get_or_init(|| read().nodes)
    }

    pub(super) fn watch_list(&self) -> &Listing {
        self.watch_list.get_or_init(|| self.source.watches())
    }

    pub(super) fn sessions(&self) -> Result<&Sessions, &Error> {
        self.sessions.get_or_init(|| self.source.sessions()).as_ref()
    }
}

impl EventLoop {
    pub(in crate::server) fn summary(&mut self) -> Result<Summary, Error> {
        let head = self.node.read(&mut self.connection, |tree| tree.head())?;
        let common = &self.clients.common;
        Ok(Summary {
            mode: self.node.mode(),
            service: common.service,
            zxid: head.zxid,
            totals: head.totals,
            traffic: common.traffic,
            connections: self.links.len(),
            outstanding: self.clients.outstanding(),
            uptime_ms: common.now_ms,
            failed_logins: common.failed_logins,
            handshakes: self.handshakes(),
            counts: self.counts,
        })
    }

    fn facts(
        &mut self,
        source: Arc<Source>,
        cluster: Option<ClusterStatus>,
        statistics: Statistics,
    ) -> Result<Facts, Error> {
        let config = self.node.read(&mut self.connection, |tree| tree.get(CONFIG_PATH));
        let config = config.ok().and_then(|(data, _)| data).unwrap_or_default();
        let (watchers, watched_paths, watches) = self.clients.common.watches.counts();
        let read_only_sessions = match self.clients.common.service {
            Service::ReadOnly => self.clients.all().filter(|it| it.session().is_some()).count(),
            Service::Full | Service::None => 0,
        };
        Ok(Facts {
            summary: self.summary()?,
            listed: self.listed(),
            watchers,
            watched_paths,
            watches,
            read_only_sessions,
            settings: self.settings(),
            membership: String::from_utf8_lossy(&config).into_owned(),
            cluster,
            statistics,
            source,
            nodes: OnceCell::new(),
            watch_list: OnceCell::new(),
            sessions: OnceCell::new(),
        })
    }

    fn listed(&self) -> Vec<Listed> {
        let started_ms = (unix_ms() as u64).saturating_sub(self.clients.common.now_ms);
        let connections = self.clients.connections.iter().take(LISTED_MAX);
        let listed = connections.map(|(id, it)| Listed {
            address: it.address,
            is_secure: self.links.get(id).is_some_and(|link| link.tls.is_some()),
            is_reading: it.wants_input(),
            queued: it.queued(),
            traffic: it.traffic,
            session: it.session(),
            accepted_ms: started_ms + it.accepted_ms,
            last: LastReply { at_ms: started_ms + it.last.at_ms.max(it.accepted_ms), ..it.last },
        });
        listed.collect()
    }

    fn settings(&self) -> Vec<(String, String)> {
        let port = |is_secure| {
            let acceptor = self.acceptors.iter().find(|it| it.port.tls.is_some() == is_secure);
            acceptor.map_or(-1, |it| i32::from(it.listener.address.port())).to_string()
        };
        let options = &self.clients.common.options;
        let own = [
            ("clientPort", port(false)),
            ("secureClientPort", port(true)),
            ("maxClientCnxns", options.max_connections_per_address.to_string()),
            ("minSessionTimeout", options.min_session_timeout_ms.to_string()),
            ("maxSessionTimeout", options.max_session_timeout_ms.to_string()),
            ("clientPortListenBacklog", BACKLOG.to_string()),
            ("serverId", options.server_id.unwrap_or_default().to_string()),
        ];
        let own = own.map(|(name, value)| (name.to_owned(), value));
        let more = options.shown_settings.iter();
        own.iter()
            .chain(more.filter(|(name, _)| own.iter().all(|it| it.0 != *name)))
            .cloned()
            .collect()
    }
}

impl Summary {
    pub(super) fn state(&self) -> &'static str {
        match self.mode {
            Mode::Standalone => "standalone",
            Mode::Leader => "leader",
            Mode::Follower => "follower",
            Mode::Observer => "observer",
            Mode::CutOff => "read-only",
        }
    }

    /// With four decimals, as ZooKeeper has it since 3.6.
    pub(super) fn average_ms(&self) -> f64 {
        (self.traffic.total_ms as f64 / self.traffic.replies.max(1) as f64 * 1e4).round() / 1e4
    }
}

impl Listed {
    /// ZooKeeper's abbreviation of the last operation.
    pub(super) fn operation(&self) -> &'static str {
        match self.last.op {
            0 if self.session.is_some() => "SESS",
            op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => "CREA",
            op::DELETE => "DELE",
            op::EXISTS => "EXIS",
            op::GET_DATA => "GETD",
            op::SET_DATA => "SETD",
            op::GET_ACL => "GETA",
            op::SET_ACL => "SETA",
            op::GET_CHILDREN | op::GET_CHILDREN2 => "GETC",
            op::SYNC => "SYNC",
            op::PING => "PING",
            op::CHECK => "CHEC",
            op::MULTI => "MULT",
            op::MULTI_READ => "MLTR",
            op::RECONFIG => "RECO",
            op::SET_WATCHES | op::SET_WATCHES2 => "SETW",
            op::ADD_WATCH | op::WATCH_SINCE => "ADDW",
            op::CHECK_WATCHES => "CHKW",
            op::REMOVE_WATCHES => "REMW",
            op::CLOSE => "CLOS",
            _ => "NA",
        }
    }
}
