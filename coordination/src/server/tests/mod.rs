//! Tests of servers over real sockets on loopback. Each test starts its own servers.

mod admin;
mod client;
mod flood;
mod guards;
mod stores;
mod tls;
mod words;

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};

use quorate::{Database, Options};
use quorate_kit::{PATIENCE, until};

use self::client::Client;
use crate::{
    AdminOptions, Coordination, Error, Port, Server, ServerOptions, TreeOptions, tree_dictionary,
};

const ANY_PORT: &str = "127.0.0.1:0";

/// All words and the AdminServer are on, and no connection ends because the machine is slow.
fn options() -> ServerOptions {
    let words = vec!["*".to_owned()];
    ServerOptions {
        words,
        admin: Some(AdminOptions::new(ANY_PORT)),
        handshake_limit_ms: 600_000,
        ..ServerOptions::default()
    }
}

fn try_serve(ports: &[Port], options: ServerOptions) -> Result<Server, Error> {
    let database = Database::open("ports", tree_dictionary(), Options::default()).unwrap();
    Coordination::attach(&database, TreeOptions::default())?.serve(ports, options)
}

fn serve(options: ServerOptions) -> Server {
    try_serve(&[ANY_PORT.into()], options).unwrap()
}

fn session(server: &Server) -> Client<TcpStream> {
    Client::open(dial(server.address())).unwrap()
}

fn dial(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// All that the server sends until it closes the connection.
#[track_caller]
fn rest(mut stream: impl Read) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = stream.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "the connection stayed open");
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[track_caller]
fn ask(address: SocketAddr, text: &str) -> String {
    let mut stream = dial(address);
    let _ = stream.write_all(text.as_bytes()); // the server may have refused the connection
    rest(stream)
}
