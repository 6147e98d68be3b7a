//! A web service with axum: handlers await their transactions, and a task awaits the changes.
//!
//! ```text
//! cargo run -p quorate-samples --bin 06_web_service -- 8080 visits-data
//! curl -X POST http://127.0.0.1:8080/visits/LOWW
//! curl -X POST http://127.0.0.1:8080/stop
//! ```

#![allow(clippy::print_stdout, reason = "a sample shows its results")]

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use quorate::{
    Class, Database, Dictionary, Durability, Error, EventStream, Interest, Isolation, Options,
};
use tokio::net::TcpListener;
use tokio::sync::Notify;

#[derive(Class)]
#[class(index(unique, hash(icao)))]
struct Airport {
    icao: String,
    visits: u64,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [port, folder] = &arguments[..] else {
        return Err("usage: 06_web_service <port> <folder>".into());
    };
    // Opening and the last drop block, so both happen outside of the runtime.
    let dictionary = Dictionary::builder("air").class::<Airport>().build()?;
    let options = Options::default().durable(Durability::sync(folder));
    let database = Database::open("air", dictionary, options)?;

    // One thread is enough: no handler keeps it while the disk works.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(&database, port.parse()?))
}

async fn serve(database: &Database, port: u16) -> Result<(), Box<dyn std::error::Error>> {
    let new_airports = database.subscribe(Interest::of::<Airport>().inserts())?;
    let announcer = tokio::spawn(announce(new_airports.into_stream()));

    let stop = Arc::new(Notify::new());
    let stopped = Arc::clone(&stop);
    let routes = Router::new()
        .route("/visits/{icao}", post(visit))
        .route("/stop", post(move || async move { stop.notify_one() }))
        .with_state(database.clone());
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening at http://{}", listener.local_addr()?);
    let stopped = async move { stopped.notified().await };
    axum::serve(listener, routes).with_graceful_shutdown(stopped).await?;

    database.close()?; // ends the stream, after its last event
    Ok(announcer.await??)
}

/// Counts a visit, and answers with the count once that is on the disk.
async fn visit(State(database): State<Database>, Path(icao): Path<String>) -> (StatusCode, String) {
    let counted = database.transact_async(Isolation::Serializable, move |tx| {
        let found = tx.find::<Airport>("by_icao", &[icao.as_str().into()])?;
        let visits = found.as_ref().map_or(1, |(_, airport)| airport.visits + 1);
        let airport = Airport { icao: icao.clone(), visits };
        match found {
            Some((handle, _)) => tx.update(handle, &airport).map(|()| visits),
            None => tx.insert(&airport).map(|_| visits),
        }
    });
    match counted.await {
        Ok(visits) => (StatusCode::OK, format!("{visits}\n")),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

async fn announce(mut new_airports: EventStream) -> Result<(), Error> {
    while let Some(event) = new_airports.next().await {
        match event {
            Ok(event) => println!("first visit to {:?}", event.record().to::<Airport>()?.icao),
            Err(gap) => println!("missed the commits {} to {}", gap.from, gap.to),
        }
    }
    Ok(())
}
