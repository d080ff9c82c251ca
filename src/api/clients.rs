//! The internal clients through which the HTTP port calls its own node. There is one for each user, so that the node
//! checks each request against that user's rights.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::request::Parts;
use rondo_client::{Client, Error, Login, Routing};
use rondo_common::pem::pem_of_all;
use rondo_protocol::access::{Access, Authority, Principal};
use rondo_protocol::node::NodeId;
use rondo_protocol::wire::hello::REST_CLIENT_NAME;
use tokio::sync::OnceCell;

use crate::http_server::{Caller, HttpEntrance, credentials};
use crate::limits::REST_CLIENTS_MAX;
use crate::supervisor::Lifecycle;

#[derive(Default)]
pub(crate) struct Clients(Mutex<ClientCache>);

#[derive(Default)]
struct ClientCache {
    /// The certificate authorities that the cached clients trust.
    authorities: Vec<Authority>,
    /// The cached clients, least recently used first. There are at most [`REST_CLIENTS_MAX`].
    clients: Vec<UserClient>,
}

struct UserClient {
    principal: Principal,
    /// The user's database client, which is connected lazily by the first request that needs it. Concurrent requests
    /// wait for that connection.
    client: Arc<OnceCell<Client>>,
}

impl Clients {
    /// Returns the internal database client for the user who sent this request, and connects it if needed. Returns
    /// `Err(None)` if the node is starting or stopping.
    pub(crate) async fn for_request(
        &self,
        head: &Parts,
        entrance: &Arc<HttpEntrance>,
        lifecycle: &Lifecycle,
    ) -> Result<Client, Option<Error>> {
        let principal = principal_of(head);
        let connect = async || {
            let node = lifecycle.with_node(|node| node.status()).ok_or(None)?;
            let login = credentials(&head.headers).filter(|_| principal != Principal::Anonymous);
            Box::pin(connect((node.node, node.listen), login, entrance)).await.map_err(Some)
        };
        let client = entrance.with_access(|access| self.of(principal, access));
        client.get_or_try_init(connect).await.cloned()
    }

    /// Returns the cache entry that holds the client of the user `principal`, creating an empty entry if there is none.
    ///
    /// It first drops outdated clients, which closes their connections. A client is outdated if its user is missing
    /// from `access`. All clients are outdated when the certificate authorities change, because the node then has a new
    /// certificate.
    fn of(&self, principal: Principal, access: &Access) -> Arc<OnceCell<Client>> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let ClientCache { authorities, clients } = &mut *cache;
        if *authorities != access.authorities {
            authorities.clone_from(&access.authorities);
            clients.clear();
        }
        clients.retain(|known| access.knows(known.principal));
        let place = clients.iter().position(|known| known.principal == principal);
        let known = place.map(|place| clients.remove(place));
        if REST_CLIENTS_MAX <= clients.len() {
            clients.remove(0);
        }
        let known = known.unwrap_or_else(|| UserClient { principal, client: Arc::default() });
        let client = Arc::clone(&known.client);
        clients.push(known);
        client
    }

    /// The routing table of a user's client. `None` if the user has no client yet.
    pub(super) fn routing(&self, principal: Principal) -> Option<Arc<Routing>> {
        let cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cache.clients.iter().find(|known| known.principal == principal)?.client.get().map(Client::routing)
    }
}

/// Returns the identity of the user who sent this request. The request must already be authenticated.
pub(super) fn principal_of(head: &Parts) -> Principal {
    head.extensions.get::<Caller>().and_then(|caller| caller.principal).unwrap_or_default()
}

/// Connects to the node of this process.
async fn connect(
    (node, listen): (NodeId, SocketAddr),
    login: Option<(String, String)>,
    entrance: &Arc<HttpEntrance>,
) -> Result<Client, Error> {
    let address = reachable(listen).to_string();
    let login = match login {
        // If the cluster has no CA, this connection is unencrypted. That is safe, because the password never leaves
        // this machine.
        Some((user, password)) => {
            // An open stream keeps its client, which must then trust the authorities of later connections.
            let following = Arc::clone(entrance);
            let login = Login::new(user, password).follow_authorities(move || following.with_access(pem_of_all));
            login.clone().trust_pem(entrance.with_access(pem_of_all)).map_or(login, Login::request_cluster_certificate)
        }
        None => Login::anonymous(),
    };
    Client::connect_beside_as(login.client_name(REST_CLIENT_NAME), node, &address).await
}

/// Returns the address at which to connect to this node. A wildcard listen address such as `0.0.0.0` is replaced with
/// loopback, which the node's TLS certificate can name.
fn reachable(listen: SocketAddr) -> SocketAddr {
    let ip = match listen.ip() {
        ip if !ip.is_unspecified() => ip,
        ip if ip.is_ipv4() => Ipv4Addr::LOCALHOST.into(),
        _ => Ipv6Addr::LOCALHOST.into(),
    };
    SocketAddr::new(ip, listen.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::access::{ANONYMOUS, PasswordHash, Rights, User};

    #[test]
    fn each_user_has_one_client_until_the_user_or_the_room_is_gone() {
        let (clients, mut access) = (Clients::default(), Access::default());
        for number in 0..REST_CLIENTS_MAX {
            let password = PasswordHash::of(&number.to_le_bytes());
            access.set(User { name: number.to_string(), password, rights: Rights::default() });
        }
        let anonymous = clients.of(Principal::Anonymous, &access);
        assert!(Arc::ptr_eq(&anonymous, &clients.of(Principal::Anonymous, &access)));
        let users: Vec<Principal> = access.users.iter().map(|user| Principal::User(user.id())).collect();
        let first = clients.of(users[0], &access);
        for user in &users[1..] {
            clients.of(*user, &access);
        }
        // The limit is exceeded by one, so the least recently used client was evicted.
        assert!(Arc::ptr_eq(&first, &clients.of(users[0], &access)));
        assert!(!Arc::ptr_eq(&anonymous, &clients.of(Principal::Anonymous, &access)));
        let removed = access.users[0].name.clone();
        assert!(access.remove(&removed) && access.remove(ANONYMOUS));
        let left = users.len() - 1;
        clients.of(users[2], &access);
        let cache = clients.0.lock().expect("nobody panics");
        assert!(cache.clients.len() <= left && cache.clients.iter().all(|known| access.knows(known.principal)));
    }

    #[test]
    fn clients_that_trust_former_authorities_are_replaced() {
        let (clients, mut access) = (Clients::default(), Access::default());
        let former = clients.of(Principal::Anonymous, &access);
        access.authorities.push(Authority { certificate: "a".into(), private_key: "b".into() });
        let present = clients.of(Principal::Anonymous, &access);
        assert!(!Arc::ptr_eq(&former, &present));
        assert!(Arc::ptr_eq(&present, &clients.of(Principal::Anonymous, &access)));
    }
}
