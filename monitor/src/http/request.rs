//! Reads the head of a request and decides on its answer. No part of a request is ever echoed.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use super::reply::Reply;

pub(super) const HEAD_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 100;

/// The paths and the settings of one server.
pub struct Site<Q> {
    pub hosts: Hosts,
    /// The longest life of a connection.
    pub time_limit: Duration,
    pub route: Box<Router<Q>>,
    /// Makes the reply to a refused request from its status and its reason.
    pub refusal: fn(&'static str, &str) -> Reply,
}

type Router<Q> = dyn Fn(&Request<'_>) -> Route<Q> + Send;

/// A request that has passed the guards.
pub struct Request<'a> {
    /// Without the query.
    pub path: &'a str,
    pub accept: String,
}

pub enum Route<Q> {
    Ask(Q),
    Reply(Reply),
}

/// The host names under which a server answers.
pub struct Hosts(Vec<String>);

impl Hosts {
    pub fn new(address: &str, mut names: Vec<String>) -> Self {
        names.extend([address.to_owned(), "localhost".to_owned()]);
        Self(names.iter().map(|name| without_port(name).to_owned()).collect())
    }

    /// A page in a browser can reach loopback under a name of its own site (DNS rebinding).
    fn contains(&self, host: &str) -> bool {
        let host = without_port(host);
        let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        host.parse::<Ipv4Addr>().is_ok()
            || bracketed.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
            || self.0.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}

impl<Q> Site<Q> {
    /// The route of a request, once its head is complete or cannot become valid.
    pub(super) fn read(&self, head: &[u8]) -> Option<Route<Q>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let (status, reason) = match request.parse(head) {
            Ok(httparse::Status::Complete(_)) => match self.check(&request) {
                Ok(request) => return Some((self.route)(&request)),
                Err(refused) => refused,
            },
            Ok(httparse::Status::Partial) if head.len() < HEAD_BYTES_MAX => return None,
            Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                ("431 Request Header Fields Too Large", "the limit is 8 KiB in 100 headers")
            }
            Err(_) => ("400 Bad Request", "the request is not HTTP/1"),
        };
        Some(Route::Reply((self.refusal)(status, reason)))
    }

    /// The guards. A refusal is a status and a reason.
    fn check<'a>(
        &self,
        request: &httparse::Request<'_, 'a>,
    ) -> Result<Request<'a>, (&'static str, &'static str)> {
        let values = |name| -> Vec<_> {
            let headers = request.headers.iter().filter(|it| it.name.eq_ignore_ascii_case(name));
            headers.map(|header| String::from_utf8_lossy(header.value)).collect()
        };
        let hosts = values("host");
        let host = match &hosts[..] {
            [host] => Some(&**host),
            // Load balancers check with HTTP/1.0 and no `Host`; a browser always sends one.
            [] if request.version == Some(0) => None,
            _ => return Err(("400 Bad Request", "a request needs exactly one Host")),
        };
        // RFC 9112, 3.2.2: the host of a whole URL counts in place of `Host`.
        let (authority, path) = split_target(request.path.unwrap_or_default());
        if authority.or(host).is_some_and(|host| !self.hosts.contains(host)) {
            let rule = "Host must be an IP address, localhost or a configured name";
            return Err(("421 Misdirected Request", rule));
        }
        if !matches!(request.method, Some("GET" | "HEAD")) {
            return Err(("405 Method Not Allowed", "only GET and HEAD are supported"));
        }
        let has_length = values("content-length").iter().any(|length| length != "0");
        if has_length || !values("transfer-encoding").is_empty() {
            return Err(("413 Content Too Large", "a request cannot have a body"));
        }
        Ok(Request { path, accept: values("accept").join(",") })
    }
}

/// The host, if the target is a whole URL, and the path without the query.
fn split_target(target: &str) -> (Option<&str>, &str) {
    let target = target.split_once('?').map_or(target, |(before, _)| before);
    match target.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => {
            let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
            (Some(authority), path)
        }
        _ => (None, target),
    }
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |it| it.0)
}
