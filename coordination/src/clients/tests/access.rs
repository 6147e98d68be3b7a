//! Permissions for every operation and event, and the demand to log in.

use super::rig::*;
use crate::acl::{Acl, Id};
use crate::error::ErrorCode::{self, *};
use crate::wire::jute::Reader;
use crate::wire::request::Request;
use crate::wire::tests::requests;
use crate::znode::CreateMode;

fn login(credentials: &[u8]) -> Request<'_> {
    Request::Auth { scheme: "digest", credentials }
}

fn grant(perms: i32) -> Request<'static> {
    let acl = vec![Acl::new(perms, Id::digest(b"ann:pw"))].into();
    Request::SetAcl { path: "/n", acl, version: -1 }
}

/// The super user, and the user that [`grant`] names. `/n` and `/n/child` exist.
fn root_and_user() -> (Rig, Client, Client) {
    let mut rig = Rig::new(|options| options.super_users = vec![Id::digest(b"root:pw")]);
    let (root, user) = (rig.connect(0), rig.connect(1));
    rig.must(root, &[login(b"root:pw"), create("/n"), create("/n/child")]);
    rig.must(user, &[login(b"ann:pw")]);
    (rig, root, user)
}

/// The code of the reply, or of the first part of a multi.
fn code(rig: &mut Rig, client: Client, request: &Request<'_>) -> Option<ErrorCode> {
    match (rig.ask(client, request), request) {
        (Ok(body), Request::Multi(_) | Request::MultiRead(_)) => {
            ErrorCode::from_number(Reader(&body[5..]).int().unwrap())
        }
        (result, _) => result.err(),
    }
}

#[test]
fn every_operation_needs_its_permission_and_no_other() {
    let path = "/n";
    let list = Request::GetChildren { path, watch: true, with_stat: false };
    let writes = [
        (Acl::CREATE, create("/n/new")),
        (Acl::CREATE, create_as("/n/new", CreateMode::CONTAINER)),
        (Acl::DELETE, delete("/n/child")),
        (Acl::WRITE, set(path, b"")),
        (Acl::READ, Request::Check { path, version: -1 }),
    ];
    let multis = writes.clone().map(|(perms, write)| (perms, Request::Multi(vec![write])));
    let others = [
        (Acl::ADMIN, grant(0)),
        (Acl::READ | Acl::ADMIN, Request::GetAcl { path }),
        (Acl::READ, get(path)),
        (Acl::READ, Request::Exists { path, watch: true }),
        (Acl::READ, Request::CountDescendants { path }),
        (Acl::READ, Request::GetSubtree { path: "/" }),
        (Acl::READ, Request::MultiRead(vec![get(path)])),
        (Acl::READ, Request::MultiRead(vec![list.clone()])),
        (Acl::READ, list),
    ];
    for (needed, request) in writes.into_iter().chain(multis).chain(others) {
        for perms in [0, Acl::READ, Acl::WRITE, Acl::CREATE, Acl::DELETE, Acl::ADMIN] {
            let (mut rig, root, user) = root_and_user();
            let stranger = rig.connect(0);
            rig.must(root, &[grant(perms)]);
            rig.must(stranger, &[login(b"ann:wrong")]);
            assert_eq!(code(&mut rig, stranger, &request), Some(NoAuth), "{request:?}");
            let expected = (perms & needed == 0).then_some(NoAuth);
            assert_eq!(code(&mut rig, user, &request), expected, "{request:?} with {perms}");
        }
    }
}

#[test]
fn creates_that_share_a_call_do_not_share_a_permission() {
    let (mut rig, root, _) = root_and_user();
    let stranger = rig.connect(root.server);
    rig.must(root, &[grant(Acl::CREATE)]);
    rig.send(root, &create("/n/first"));
    assert_eq!(rig.ask(stranger, &create("/n/second")), Err(NoAuth));
    assert!(rig.has("/n/first"));
}

#[test]
fn only_an_administrator_sees_the_hash_of_a_password() {
    let (mut rig, root, user) = root_and_user();
    let hash = Id::digest(b"ann:pw").name;
    for (perms, is_shown) in [(Acl::READ, false), (Acl::READ | Acl::ADMIN, true)] {
        rig.must(root, &[grant(perms)]);
        for request in [Request::GetAcl { path: "/n" }, Request::GetSubtree { path: "/n" }] {
            let body = rig.ask(user, &request).unwrap();
            assert_eq!(String::from_utf8_lossy(&body).contains(&*hash), is_shown);
        }
    }
}

#[test]
fn rights_are_checked_again_when_a_watch_fires() {
    let (mut rig, root, user) = root_and_user();
    let path = "/n";
    rig.must(root, &[delete("/n/child"), grant(Acl::READ)]);
    rig.must(user, &[WATCH_ALL, Request::AddWatch { path, mode: 0, since: None }]);
    rig.must(root, &[set(path, b"")]);
    assert_eq!(rig.events(user), ["DataChanged /n"]);

    let since = rig.read(|tree| tree.zxid());
    rig.must(user, &[Request::GetData { path, watch: true }]);
    rig.must(root, &[grant(Acl::WRITE), set(path, b"")]);
    rig.send(user, &Request::SetWatches { since, lists: Box::new([(); 5].map(|()| vec![path])) });
    assert_eq!(rig.events(user), [""; 0]);
    rig.must(root, &[delete(path)]);
    assert_eq!(rig.events(user), [""; 0]);
    let replay = Request::AddWatch { path, mode: 1, since: Some(since) };
    assert_eq!(rig.ask(user, &replay), Ok(vec![0; 4]));
}

#[test]
fn a_session_ends_although_it_may_not_delete_its_ephemerals() {
    let (mut rig, root, user) = root_and_user();
    rig.must(root, &[grant(Acl::CREATE)]);
    rig.must(user, &[create_as("/n/e", CreateMode::EPHEMERAL), Request::Close]);
    assert!(!rig.has("/n/e"));
}

#[test]
fn nothing_is_answered_or_stored_before_a_demanded_login() {
    let mut rig = Rig::new(|options| options.required_schemes = vec!["digest".into()]);
    let is_login = |it: &Request<'_>| matches!(it, Request::Auth { .. } | Request::Sasl { .. });
    for request in requests("/a", None, Acl::OPEN, 0).into_iter().filter(|it| !is_login(it)) {
        let stranger = rig.connect(0);
        assert_eq!(rig.ask(stranger, &request), Err(AuthRequired), "{request:?}");
        assert!(rig.is_closed(stranger));
    }
    assert_eq!(rig.read(|tree| tree.zxid()), 0);

    let user = rig.connect(0);
    rig.send(user, &login(b"ann:pw"));
    rig.send(user, &set("/", &[0; 100_000]));
    rig.must(user, &[create_as("/e", CreateMode::EPHEMERAL)]);
    let resumed = rig.connect_as(1, user.session).unwrap();
    assert_eq!(rig.ask(resumed, &delete("/e")), Err(AuthRequired));
}

#[test]
fn a_client_cannot_claim_an_identity_by_naming_it() {
    let mut rig = Rig::new(|_| {});
    for scheme in ["x509", "sasl", "super", "world"] {
        let client = rig.connect(0);
        let claim = Request::Auth { scheme, credentials: b"CN=admin" };
        assert_eq!(rig.ask(client, &claim), Err(AuthFailed));
        assert!(rig.is_closed(client));
    }
}

#[test]
fn a_failed_sasl_login_is_told_after_a_pause() {
    let (mut rig, client) = Rig::with_client();
    rig.must(client, &[Request::Sasl { token: b"" }]);
    rig.send(client, &Request::Sasl { token: b"wrong" });
    assert!(rig.drain(client).is_empty() && !rig.is_closed(client));
    rig.wait(HEARTBEAT_MS);
    assert_eq!(rig.drain(client)[0].code, Some(AuthFailed));
    assert!(rig.is_closed(client));
}

#[test]
fn a_failed_sasl_login_can_be_forgiven_unless_sasl_is_demanded() {
    for is_demanded in [false, true] {
        let mut rig = Rig::new(|options| {
            options.allows_failed_sasl = true;
            options.required_schemes = Vec::from_iter(is_demanded.then(|| "sasl".into()));
        });
        let client = rig.connect(0);
        rig.must(client, &[Request::Sasl { token: b"" }]);
        rig.send(client, &Request::Sasl { token: b"wrong" });
        let mut replies = rig.drain(client);
        rig.wait(HEARTBEAT_MS);
        replies.extend(rig.drain(client));
        assert_eq!(replies[0].code, is_demanded.then_some(AuthRequired));
        assert_eq!(rig.is_closed(client), is_demanded);
    }
}

#[test]
fn the_sasl_user_super_passes_for_sasl_users_only() {
    let passes = |user, owner| {
        crate::acl::permits(&[Acl::new(Acl::READ, owner)], Acl::READ, &[Id::new("sasl", user)])
    };
    assert!(passes("super", Id::new("sasl", "ann")));
    assert!(!passes("super", Id::digest(b"ann:pw")) && !passes("ann", Id::new("sasl", "super")));
}
