//! The messages of the leader's locks as requests to a service, and as its answers.

use quorate_schema::bytes::{Reader, Writer};

use super::ServiceRequest;
use crate::codec::Wire;
use crate::leader_locks::{Answer, Request};
use crate::rights::UserRole;

/// The request of a client; none if it makes no sense or the client lacks the rights.
pub(crate) fn lock_request(asked: &ServiceRequest) -> Option<Request> {
    let request = Request::decode(&mut Reader::new(asked.bytes())).ok()?;
    let (class, least_role) = match &request {
        Request::Step(step) => (&step.name.class, UserRole::Writer),
        Request::Holders(class) => (class, UserRole::Reader),
    };
    let client = asked.client();
    let may_read = client.classes.as_ref().is_none_or(|classes| classes.contains(class));
    (may_read && client.role >= least_role).then_some(request)
}

pub(crate) fn send_lock_answer(answer: &Answer, to: ServiceRequest) {
    let mut writer = Writer::new();
    answer.encode(&mut writer);
    to.answer(writer.finish());
}
