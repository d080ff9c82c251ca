//! Authentication on the HTTP ports: checks each request's credentials against the cluster's users.
//!
//! While the node is starting, the users are read from its data directory. A node that has not joined a cluster yet has
//! no users. It allows anonymous access, unless a cluster encryption key is configured.

use rondo_common::admin_api::users::USERS_PATH;
use rondo_storage::Keyring;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::access::{ANONYMOUS, Access, Entrance, GuardedAction, LoginError, Principal};
use rondo_shards::{AnonymousClients, Node, NodeConfig, ServerCertificate, stored_access};

use super::OwnNames;
use super::audit::RefusedLogins;
use crate::limits::STORED_ACCESS_AGE_MAX;
use crate::supervisor::Lifecycle;

/// How a connection reached the node. Each request carries it in its extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrival {
    /// Through the admin socket, whose permissions admit only the node's own user and root.
    Socket {
        /// The Unix user id of the calling process, if known.
        uid: Option<u32>,
    },
    Network {
        from: SocketAddr,
        /// True if the connection comes from this machine.
        is_local: bool,
        is_encrypted: bool,
    },
}

/// The authenticated sender of a request. Each admitted request carries it in its extensions.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// The identity whose rights apply to the request. `None` means the admin socket, which has all rights.
    pub(crate) principal: Option<Principal>,
    /// The name of the user.
    pub(crate) name: String,
    pub(crate) arrival: Arrival,
}

/// Authentication and access control for the HTTP ports.
pub(crate) struct HttpEntrance {
    pub(crate) names: OwnNames,
    pub(crate) certificate: Arc<ServerCertificate>,
    anonymous_clients: Arc<AnonymousClients>,
    lifecycle: Arc<Lifecycle>,
    data: PathBuf,
    /// True if anonymous access, where the cluster allows it, is also open to clients on other machines.
    is_open: bool,
    keyring: Keyring,
    stored: Mutex<Option<(Instant, Arc<Access>)>>,
    refused: RefusedLogins,
}

/// The `WWW-Authenticate` header of 401 responses. It makes a browser prompt for a user name and password.
pub(crate) const LOGIN_SCHEME: &str = "Basic realm=\"rondo\"";

/// The headers that mark a request as forwarded by a proxy.
const FORWARDING_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-real-ip"];

/// The user and the password from a request's Basic authentication.
pub(crate) fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    // A malformed header yields empty credentials, which match no user.
    let decoded = STANDARD.decode(encoded.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let decoded = decoded.unwrap_or_default();
    let (user, password) = decoded.split_once(':').unwrap_or_default();
    Some((user.to_owned(), password.to_owned()))
}

/// The status and the message for a failed login.
pub(crate) fn status_of(error: LoginError) -> (StatusCode, String) {
    match error {
        LoginError::Needed | LoginError::Wrong => (StatusCode::UNAUTHORIZED, error.to_string()),
        LoginError::Exposed => {
            let text = "use https: this node accepts logins from other machines over TLS only; `rondo cluster ca` \
                prints the CA file";
            (StatusCode::FORBIDDEN, text.to_owned())
        }
    }
}

impl HttpEntrance {
    pub(crate) fn new(lifecycle: Arc<Lifecycle>, names: OwnNames, node: &NodeConfig) -> HttpEntrance {
        let NodeConfig { certificate, anonymous_clients, data, is_open, .. } = node;
        HttpEntrance {
            names,
            certificate: Arc::clone(certificate),
            anonymous_clients: Arc::clone(anonymous_clients),
            lifecycle,
            data: data.clone(),
            is_open: *is_open,
            keyring: node.keyring(),
            stored: Mutex::default(),
            refused: RefusedLogins::default(),
        }
    }

    /// Authenticates an HTTP request. A refused login is written to the audit log, and a client that sends no login is
    /// added to the list of anonymous clients.
    pub(crate) fn admit(&self, head: &Parts) -> Result<Caller, LoginError> {
        let caller = self.identify(head).inspect_err(|error| self.log_refusal(head, *error))?;
        if let (Some(Principal::Anonymous), Arrival::Network { from, .. }) = (caller.principal, caller.arrival)
            && head.uri.path() != USERS_PATH
        {
            let name = head.headers.get(header::USER_AGENT).map(|name| String::from_utf8_lossy(name.as_bytes()));
            self.anonymous_clients.note(from.ip(), &name.unwrap_or_default());
        }
        Ok(caller)
    }

    /// Authenticates a health probe. Returns `None` if that fails; the probe is answered anyway. Wrong credentials are
    /// logged as a refused login. Missing credentials are not logged, because probes need no login.
    pub(crate) fn admit_probe(&self, head: &Parts) -> Option<Caller> {
        let has_login = credentials(&head.headers).is_some();
        if has_login { self.admit(head).ok() } else { self.identify(head).ok() }
    }

    fn identify(&self, head: &Parts) -> Result<Caller, LoginError> {
        let arrival = arrival_of(head);
        let Arrival::Network { is_local, is_encrypted, .. } = arrival else {
            return Ok(Caller { principal: None, name: "admin socket".to_owned(), arrival });
        };
        let login = credentials(&head.headers);
        let is_forwarded = FORWARDING_HEADERS.iter().any(|name| head.headers.contains_key(*name));
        self.with_access(|access| {
            // Ignore credentials if the cluster has no users. A reverse proxy may forward a login that was meant for
            // the proxy itself.
            let has_users = !access.allows_anonymous || !access.users.is_empty();
            let login = login.as_ref().filter(|_| has_users).map(|(user, password)| (user.as_str(), password.as_str()));
            // A request forwarded by a local proxy counts as local only if it has credentials. The proxy can then pass
            // on a password without TLS, but its anonymous callers are treated as remote.
            let is_trusted = is_local && (login.is_some() || !is_forwarded);
            let entrance = Entrance { is_local: is_trusted, is_encrypted, is_open: self.is_open };
            let principal = access.admit(entrance, login).map_err(|error| match error {
                // Do not ask a remote client without TLS to log in. A 401 would prompt it to send its password
                // unencrypted, so refuse it outright.
                LoginError::Needed if !is_local && !is_encrypted => LoginError::Exposed,
                LoginError::Needed | LoginError::Wrong | LoginError::Exposed => error,
            })?;
            let name = login.map_or(ANONYMOUS, |(name, _)| name).to_owned();
            Ok(Caller { principal: Some(principal), name, arrival })
        })
    }

    fn log_refusal(&self, head: &Parts, why: LoginError) {
        let login = credentials(&head.headers);
        let name = login.as_ref().map_or(ANONYMOUS, |(name, _)| name);
        let is_known = login.is_none() || self.with_access(|access| access.user(name).is_some());
        self.refused.log(is_known.then_some(name), arrival_of(head), why);
    }

    pub(crate) fn allows(&self, caller: &Caller, action: GuardedAction<'_>) -> bool {
        caller.principal.is_none_or(|principal| self.with_access(|access| access.allows(principal, action)))
    }

    pub(crate) fn is_suspended(&self, caller: &Caller) -> bool {
        let view = self.lifecycle.with_node(Node::view).filter(|_| caller.principal.is_some());
        view.is_some_and(|view| view.quotas.user(&caller.name).is_some_and(|quota| quota.is_suspended))
    }

    /// Passes the cluster's current users and their permissions to the callback `look`.
    pub(crate) fn with_access<T>(&self, look: impl FnOnce(&Access) -> T) -> T {
        match self.lifecycle.with_node(Node::view) {
            Some(view) => look(&view.access),
            None => look(&self.stored_access()),
        }
    }

    /// True if clients on other machines are accepted without a login.
    pub(crate) fn is_open_to_all(&self) -> bool {
        self.is_open && self.with_access(|access| access.allows_anonymous)
    }

    /// Logs how many refused logins the rate limit has kept out of the audit log. Call it every few seconds.
    pub(crate) fn log_suppressed_refusals(&self) {
        self.refused.log_suppressed();
    }

    /// Reads the cluster's users from the data directory, for use while the node is not serving. The result is cached
    /// briefly.
    fn stored_access(&self) -> Arc<Access> {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((read_at, access)) = &*stored
            && read_at.elapsed() < STORED_ACCESS_AGE_MAX
        {
            return Arc::clone(access);
        }
        let of_new_cluster = || if self.keyring.encrypts() { Access::closed() } else { Access::default() };
        let access = Arc::new(stored_access(&self.data, &self.keyring).unwrap_or_else(of_new_cluster));
        *stored = Some((Instant::now(), Arc::clone(&access)));
        access
    }
}

/// Returns how a request reached the node. A request without the `Arrival` extension counts as remote and unencrypted.
fn arrival_of(head: &Parts) -> Arrival {
    let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
    let unknown = Arrival::Network { from: nowhere, is_local: false, is_encrypted: false };
    head.extensions.get().copied().unwrap_or(unknown)
}

impl fmt::Display for Arrival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Arrival::Socket { uid: Some(uid) } => write!(f, "admin.sock(uid {uid})"),
            Arrival::Socket { uid: None } => f.write_str("admin.sock"),
            Arrival::Network { from, .. } => write!(f, "{from}"),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use axum::http::Request;
    use rondo_protocol::access::{NodeKey, PasswordHash, Rights, User};
    use rondo_protocol::ring::VNodeBits;
    use rondo_protocol::topology::{DurableState, Member, Topology};
    use rondo_protocol::view::Keyspace;
    use rondo_storage::write_topology;
    use tempfile::TempDir;

    pub(crate) const LOCAL: Arrival = network(true, false);

    pub(crate) const fn network(is_local: bool, is_encrypted: bool) -> Arrival {
        let from = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)), 9);
        Arrival::Network { from, is_local, is_encrypted }
    }

    /// The topology of a cluster whose only member is `n1`.
    pub(crate) fn topology(keyspaces: Vec<Keyspace>, access: Access) -> Topology {
        let member = Member {
            name: "n1".to_owned(),
            disk: 1,
            rack: "r".to_owned(),
            peer_addr: "127.0.0.1:7601".to_owned(),
            weight: 1,
            since: 0,
            key: Some(NodeKey([1; 32])),
        };
        let bits = VNodeBits::new(4).expect("a size");
        Topology::found((7, "test"), bits, vec![member], keyspaces, access).expect("it fits")
    }

    /// Creates the `HttpEntrance` of a node that has not started yet, in a cluster with the users and rights in
    /// `access`. With `None`, the node belongs to no cluster.
    pub(crate) fn entrance(access: Option<Access>) -> (Arc<HttpEntrance>, TempDir) {
        let data = tempfile::tempdir().expect("a directory");
        if let Some(access) = access {
            let kept = DurableState::new(1, "n1", topology(Vec::new(), access)).encode();
            write_topology(data.path(), &Keyring::PLAIN, &kept).expect("written");
        }
        let entrance = HttpEntrance {
            names: OwnNames(Vec::new()),
            certificate: Arc::new(ServerCertificate::new(["localhost".to_owned()]).expect("a certificate")),
            anonymous_clients: Arc::default(),
            lifecycle: Arc::new(Lifecycle::starting()),
            data: data.path().to_owned(),
            is_open: false,
            keyring: Keyring::PLAIN,
            stored: Mutex::default(),
            refused: RefusedLogins::default(),
        };
        (Arc::new(entrance), data)
    }

    /// A cluster without anonymous access and with these users. Each has its name as the password.
    pub(crate) fn closed(users: &[(&str, Rights)]) -> Access {
        let mut access = Access::closed();
        for (name, rights) in users {
            let password = PasswordHash::of(name.as_bytes());
            access.set(User { name: (*name).to_owned(), password, rights: rights.clone() });
        }
        access
    }

    pub(crate) fn basic(user: &str, password: &str) -> String {
        format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
    }

    fn admit(entrance: &HttpEntrance, arrival: Arrival, login: Option<&str>) -> Result<String, LoginError> {
        let request = Request::builder().extension(arrival);
        let request = login.into_iter().fold(request, |request, login| request.header(header::AUTHORIZATION, login));
        let (head, ()) = request.body(()).expect("a request").into_parts();
        entrance.admit(&head).map(|caller| caller.name)
    }

    #[test]
    fn a_closed_cluster_asks_for_a_login_and_takes_it_from_other_machines_over_tls_only() {
        let (entrance, _data) = entrance(Some(closed(&[("shop", Rights::default())])));
        let (shop, wrong) = (basic("shop", "shop"), basic("shop", "pig"));
        let admit = |arrival, login| admit(&entrance, arrival, login);
        assert_eq!(admit(LOCAL, Some(&shop)).as_deref(), Ok("shop"));
        assert_eq!(admit(LOCAL, None), Err(LoginError::Needed));
        for login in [&wrong, "Basic ?", "basic c2hvcA=="] {
            assert_eq!(admit(LOCAL, Some(login)), Err(LoginError::Wrong), "{login}");
        }
        assert_eq!(admit(network(false, true), Some(&shop)).as_deref(), Ok("shop"));
        assert_eq!(admit(network(false, true), None), Err(LoginError::Needed));
        for login in [Some(&*shop), None] {
            assert_eq!(admit(network(false, false), login), Err(LoginError::Exposed));
        }
        assert_eq!(admit(Arrival::Socket { uid: None }, None).as_deref(), Ok("admin socket"));
        assert_eq!(status_of(LoginError::Needed).0, StatusCode::UNAUTHORIZED);
        assert_eq!(status_of(LoginError::Exposed).0, StatusCode::FORBIDDEN);
    }

    #[test]
    fn the_callers_of_a_proxy_on_this_machine_need_a_login() {
        let mut access = closed(&[("shop", Rights::default())]);
        access.allows_anonymous = true;
        let (entrance, _data) = entrance(Some(access));
        for name in FORWARDING_HEADERS {
            let admit = |login: Option<String>| {
                let request = Request::builder().extension(LOCAL).header(name, "192.0.2.7");
                let request = login.into_iter().fold(request, |request, login| request.header("authorization", login));
                entrance.admit(&request.body(()).expect("a request").into_parts().0).map(|caller| caller.name)
            };
            assert_eq!(admit(None), Err(LoginError::Needed), "{name}");
            assert_eq!(admit(Some(basic("shop", "shop"))).as_deref(), Ok("shop"), "{name}");
        }
    }

    #[test]
    fn a_cluster_without_users_is_open_to_this_machine_and_passes_over_logins() {
        let (entrance, _data) = entrance(None);
        for login in [None, Some("Bearer x"), Some(&*basic("of a proxy", "x"))] {
            assert_eq!(admit(&entrance, LOCAL, login).as_deref(), Ok(ANONYMOUS));
            assert_eq!(admit(&entrance, network(false, true), login), Err(LoginError::Needed));
        }
    }
}
