//! A node's side: it takes its guests' signs of life into its ledger, notes their claims, and tells
//! them its rules.

use std::sync::Arc;

use quorate::{Departure, ServiceRequest, UserRole};

use super::messages::{Answer, Question, SERVICE};
use crate::heartbeat::{Mode, NodeState};

/// A question that is refused gets an empty answer.
pub(crate) fn offer(node: &NodeState) {
    // The service holds no `NodeState`, which would keep the database open.
    let (timekeeper, first_rules) = (Arc::clone(&node.timekeeper), node.rules());
    let heartbeat_ms = node.options.heartbeat.as_millis() as u64;
    let is_alone = node.database.cluster().is_none();
    let answer = move |request: &ServiceRequest| {
        let Question { heard, wishes, claims } = Question::decode(request.bytes()).ok()?;
        timekeeper.claims.lock().replace(request.client().id, claims);
        let mut ledger = timekeeper.ledger.lock();
        let (mode, rules) = timekeeper.for_guests.lock().unwrap_or((Mode::CutOff, first_rules));
        let mut receipt = ledger.hear_guest(&heard, &wishes, timekeeper.now_ms())?;
        if is_alone {
            receipt.confirmed_ms = receipt.at_ms + 1; // no other ledger can end a session
        } else if matches!(mode, Mode::CutOff | Mode::Standalone) {
            // A ledger that knows no members, yet or any more, takes itself for a majority.
            (receipt.confirmed_ms, receipt.has_asked) = (0, false);
        }
        Some(Answer { rules, heartbeat_ms, receipt }.encode())
    };
    let timekeeper = Arc::clone(&node.timekeeper);
    node.database.on_departure(SERVICE, move |client, departure| {
        if departure == Departure::Ended {
            timekeeper.claims.lock().end(client);
        }
    });
    node.database.offer_deferred_service(SERVICE, UserRole::Writer, move |request| {
        let bytes = answer(&request).unwrap_or_default();
        request.answer(bytes);
    });
}
