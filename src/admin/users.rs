//! `/admin/users`: lists the users of the cluster, and changes them.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rondo_common::admin_api::json_of;
use rondo_common::admin_api::users::{
    AnonymousCount, CREATE_USER, ChangedAuthorities, ChangedUser, CreatedUser, ListedUser, NeededConfirmation,
    RENEW_CA, RemovalParams, RightsParams, SET_USER, SwitchConsent, USERS, UserList, UserParams,
};
use rondo_common::site_connections::cluster_authorities_in;
use rondo_protocol::access::{
    ALL_KEYSPACES, ANONYMOUS, Access, Authority, KeyspaceRight, PasswordHash, Principal, Rights, User,
};
use rondo_protocol::standby::rights::LinkRight;
use rondo_protocol::topology::site::SiteError;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_shards::{Node, NodeStatus, new_authority};

use super::cluster::decide;
use super::context::Admin;
use super::params::{CommandEffects, Params};
use super::refusals::{Refusal, conflict, refusal, silent};

/// The maximum number of certificate authorities: the old and the new one, while clients switch over during a rotation.
const AUTHORITIES_MAX: usize = 2;
/// The alphabet of generated passwords. It has 32 characters, so each carries 5 bits. `l`, `o`, `0` and `1` are left
/// out because they are easily confused.
const PASSWORD_CHARACTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
/// The length of a generated password in characters, which gives 160 random bits.
const PASSWORD_LENGTH: usize = 32;

/// The effect of a command, for its response.
#[derive(PartialEq, Eq, Debug)]
enum AccessChange {
    Created {
        name: String,
        password: String,
        is_first: bool,
    },
    /// A user has other rights, or is removed.
    User {
        name: String,
    },
    Authorities {
        count: usize,
    },
}

/// Handles `GET /admin/users`: lists the users and their rights.
pub(super) async fn list(State(admin): State<Admin>) -> Response {
    let tell = |node: &Node| node.topology().map(|topology| USERS.respond(&user_list(&topology.access)));
    admin.ask_shards(move |node| tell(node).ok_or_else(silent)).await
}

/// Handles `POST /admin/users`: changes a user or the certificate authorities.
pub(super) async fn change(State(admin): State<Admin>, Params(params): Params<UserParams>) -> Response {
    admin.ask_shards(move |node| execute(node, params)).await
}

fn execute(node: &Node, params: UserParams) -> Result<Response, Refusal> {
    let topology = node.topology().ok_or_else(silent)?;
    if is_unconfirmed(&params, &topology.access) {
        let needed = needed_confirmation(&topology.access, clients_without_login(&node.status()));
        return Ok((StatusCode::CONFLICT, Json(json_of(&needed))).into_response());
    }
    if let (UserParams::Remove(RemovalParams { name, .. }), Some(link)) = (&params, topology.site.link()) {
        let error = SiteError::IsStandby { primary: link.name() };
        return Err(conflict(format!("{error}; `rondo user suspend {name}` stops that user at this standby")));
    }
    // The certificates would fill the line of the record.
    let recorded = if let UserParams::AllowSwitch(SwitchConsent { name, .. }) = &params {
        Some(CommandEffects(serde_json::json!({ "do": "allow_switch", "name": name }).to_string()))
    } else {
        None
    };
    let (wanted, effect) = changed(&topology, params)?;
    let keys = node.member_keys(&topology).map_err(conflict)?;
    let change = TopologyChange::SetAccess { known: topology.access.clone(), wanted, keys };
    let amended = topology.amended(&change).map_err(conflict)?;
    let epoch = decide(node, change)?;
    Ok(match effect {
        AccessChange::Created { name, password, is_first } => {
            CREATE_USER.respond(&CreatedUser { name, password, is_first, epoch })
        }
        AccessChange::User { name } => {
            let warning = unaware_standby(&topology, &amended.access, &name);
            (recorded.map(axum::Extension), SET_USER.respond(&ChangedUser { name, epoch, warning })).into_response()
        }
        AccessChange::Authorities { count } => RENEW_CA.respond(&ChangedAuthorities { authorities: count, epoch }),
    })
}

/// A warning if the user `name` has just lost its right as a standby. That cuts the link which would carry the change.
fn unaware_standby(before: &Topology, after: &Access, name: &str) -> Option<String> {
    let has_right = |access: &Access| {
        access.user(name).is_some_and(|user| LinkRight::of(access, Principal::User(user.id())) != LinkRight::Nothing)
    };
    (!before.site.standbys.is_empty() && has_right(&before.access) && !has_right(after)).then(|| {
        format!(
            "A standby that logs in as {name} copies nothing from now on, and still admits {name} with its former \
             rights. Run `rondo user suspend {name}` there, and `rondo standby follow` with another user."
        )
    })
}

/// True if the command would disable anonymous access but lacks confirmation. Confirmation is required because the
/// change locks out all clients that do not log in.
fn is_unconfirmed(params: &UserParams, access: &Access) -> bool {
    matches!(params, UserParams::Remove(RemovalParams { name, yes: false }) if name == ANONYMOUS)
        && access.allows_anonymous
}

fn needed_confirmation(access: &Access, clients_without_login: Vec<AnonymousCount>) -> NeededConfirmation {
    let UserList { anonymous, users } = user_list(access);
    let remedy = if access.users.is_empty() {
        "there are no users yet, so nodes would be accessible only through their admin sockets: run `rondo user \
         create` first"
    } else {
        "make sure that each program logs in as one of these users"
    };
    let error = format!("clients without a login will be rejected: {remedy}");
    NeededConfirmation { error, needs: "yes".to_owned(), anonymous, users, clients_without_login }
}

/// The number of anonymous clients that each member has seen in the last hour.
fn clients_without_login(status: &NodeStatus) -> Vec<AnonymousCount> {
    let own = AnonymousCount { node: status.name.clone(), clients: Some(status.anonymous_clients.len()) };
    let others = status.peers.iter().map(|peer| AnonymousCount {
        node: peer.name.clone(),
        clients: peer.said.and_then(|said| said.anonymous_clients).map(|clients| clients as usize),
    });
    std::iter::once(own).chain(others).collect()
}

/// Applies a user command to a copy of the access settings. Returns the new settings and the command's effect.
fn changed(topology: &Topology, params: UserParams) -> Result<(Access, AccessChange), Refusal> {
    let mut access = topology.access.clone();
    let unknown = |name: &str| {
        refusal(StatusCode::NOT_FOUND, format!("there is no user {name}; `rondo user list` lists all users"))
    };
    let answer = match params {
        UserParams::Create(params) => {
            if access.user(&params.name).is_some() {
                let why = format!("user {} already exists: use `rondo user set` to change its rights", params.name);
                return Err(conflict(why));
            }
            let (rights, password) = (rights_of(&params, topology)?, new_password()?);
            let is_first = access.authorities.is_empty();
            let answer = AccessChange::Created { name: params.name.clone(), password: password.clone(), is_first };
            access.set(User { name: params.name, password: PasswordHash::of(password.as_bytes()), rights });
            if is_first {
                access.authorities.push(authority()?);
            }
            answer
        }
        UserParams::Set(params) => {
            let rights = rights_of(&params, topology)?;
            let known = access.user(&params.name).cloned().ok_or_else(|| unknown(&params.name))?;
            access.set(User { rights, ..known });
            AccessChange::User { name: params.name }
        }
        UserParams::Remove(RemovalParams { name, .. }) if access.remove(&name) => AccessChange::User { name },
        UserParams::Remove(RemovalParams { name, .. }) if name == ANONYMOUS => {
            return Err(refusal(StatusCode::NOT_FOUND, "anonymous access is already disabled"));
        }
        UserParams::Remove(RemovalParams { name, .. }) => return Err(unknown(&name)),
        UserParams::AllowSwitch(consent) => {
            let known = access.user(&consent.name).cloned().ok_or_else(|| unknown(&consent.name))?;
            allow_switch(&mut access, known, &consent.ca)?;
            AccessChange::User { name: consent.name }
        }
        params @ (UserParams::RenewCa | UserParams::AddCa | UserParams::RetireCa) => {
            let own = access.own_authorities().count();
            match (params, own < AUTHORITIES_MAX) {
                (UserParams::RetireCa, true) => {
                    return Err(conflict(
                        "nothing to retire: there is no second certificate authority; `rondo cluster ca --add` creates \
                         one",
                    ));
                }
                (_, true) => access.authorities.insert(own, authority()?),
                (UserParams::AddCa, false) => {}
                // Remove the older certificate authority. By this step of the rotation, clients trust the newer one.
                (_, false) => {
                    access.authorities.remove(0);
                    // A primary needs no authority of another site, which may be the one that was stolen.
                    if topology.site.is_primary() {
                        access.set_foreign_authorities([]);
                    }
                }
            }
            AccessChange::Authorities { count: access.authorities.len() }
        }
    };
    Ok((access, answer))
}

/// Allows a switch to `user` alone, and trusts the authority of its standby, which this cluster will follow.
fn allow_switch(access: &mut Access, user: User, ca: &str) -> Result<(), Refusal> {
    if !user.rights.copies_all() {
        let name = &user.name;
        return Err(conflict(match user.rights.admin || user.rights.standby {
            true => format!("{name} has full trust, and may switch without this command"),
            false => format!("{name} lacks the right --copy '*', which a switch needs: `rondo user set` gives it"),
        }));
    }
    let certificates = cluster_authorities_in(ca);
    if !(1..=2 * AUTHORITIES_MAX).contains(&certificates.len()) {
        let why = "this is not the CA file of a standby: give the file that `rondo cluster ca` prints there";
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    access.set_foreign_authorities(certificates);
    access.disallow_switches();
    access.set(User { rights: Rights { may_switch: true, ..user.rights }, ..user });
    Ok(())
}

pub(super) fn authority() -> Result<Authority, Refusal> {
    new_authority().map_err(|error| refusal(StatusCode::INTERNAL_SERVER_ERROR, error))
}

fn rights_of(params: &RightsParams, topology: &Topology) -> Result<Rights, Refusal> {
    // Also accept the keyspace of a Redis database that does not exist yet. The first Redis command creates that
    // keyspace, so the user must be granted the right beforehand.
    let is_known = |name: &String| {
        name == ALL_KEYSPACES
            || rondo_shards::database_of(name).is_some()
            || topology.keyspaces.iter().any(|known| known.name == *name)
    };
    if let Some(name) = params.read.iter().chain(&params.write).chain(&params.copy).find(|name| !is_known(name)) {
        let known: Vec<&str> = topology.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        let why = format!("there is no keyspace {name}; keyspaces are {}", known.join(", "));
        return Err(refusal(StatusCode::BAD_REQUEST, why));
    }
    let right = |may_write| move |keyspace: &String| KeyspaceRight { keyspace: keyspace.clone(), may_write };
    let mut keyspaces: Vec<KeyspaceRight> = params.write.iter().map(right(true)).collect();
    keyspaces.extend(params.read.iter().filter(|name| !params.write.contains(name)).map(right(false)));
    keyspaces.sort();
    keyspaces.dedup();
    let mut copies = params.copy.clone();
    copies.sort();
    copies.dedup();
    let RightsParams { admin, monitor, standby, .. } = *params;
    Ok(Rights { admin, monitor, standby, copies, may_switch: false, keyspaces })
}

/// Generates a random password that is easy to type and can be selected with a double click.
fn new_password() -> Result<String, Refusal> {
    let mut random = [0; PASSWORD_LENGTH];
    getrandom::fill(&mut random).map_err(|error| refusal(StatusCode::INTERNAL_SERVER_ERROR, error))?;
    Ok(random.iter().map(|byte| char::from(PASSWORD_CHARACTERS[usize::from(byte % 32)])).collect())
}

fn user_list(access: &Access) -> UserList {
    let mut users: Vec<&User> = access.users.iter().collect();
    users.sort_by_key(|user| &user.name);
    UserList { anonymous: access.allows_anonymous, users: users.into_iter().map(ListedUser::of).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::access::{Entrance, GuardedAction, LoginError};
    use serde_json::{Value, json};

    use crate::http_server::entrance_tests;
    use rondo_common::config::keyspaces::with_defaults;

    const LOCAL: Entrance = Entrance { is_local: true, is_encrypted: false, is_open: false };

    fn topology() -> Topology {
        entrance_tests::topology(["carts", "prices"].map(with_defaults).to_vec(), Access::default())
    }

    /// Executes a command as the members do.
    fn give(topology: &mut Topology, params: Value) -> Result<AccessChange, u16> {
        let params: UserParams = serde_json::from_value(params).expect("a command");
        if is_unconfirmed(&params, &topology.access) {
            return Err(409);
        }
        let (wanted, answer) = changed(topology, params).map_err(|(status, _)| status.as_u16())?;
        let change = TopologyChange::SetAccess { known: topology.access.clone(), wanted, keys: Vec::new() };
        *topology = topology.amended(&change).map_err(|_| 409_u16)?;
        Ok(answer)
    }

    #[test]
    fn a_new_user_logs_in_with_the_password_and_has_the_rights() {
        let mut topology = topology();
        let shop = json!({ "do": "create", "name": "shop", "read": ["prices", "carts"], "write": ["carts"] });
        let created = give(&mut topology, shop.clone()).expect("there is none yet");
        let AccessChange::Created { password, .. } = &created else { panic!("{created:?}") };
        let password = password.as_str();
        assert!(password.len() == PASSWORD_LENGTH && password.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let principal = topology.access.admit(LOCAL, Some(("shop", password))).expect("it is right");
        let may = |access: &Access, action| access.allows(principal, action);
        assert!(
            may(&topology.access, GuardedAction::Write(b"carts"))
                && !may(&topology.access, GuardedAction::Write(b"prices"))
        );
        assert_eq!(give(&mut topology, shop), Err(409));
        let set = json!({ "do": "set", "name": "shop", "write": ["*"], "monitor": true });
        give(&mut topology, set).expect("there is one");
        assert!(
            may(&topology.access, GuardedAction::Write(b"prices")) && may(&topology.access, GuardedAction::Monitor)
        );
        let listed = json!({ "name": "shop", "admin": false, "monitor": true, "read": [], "write": ["*"] });
        assert_eq!(json_of(&user_list(&topology.access)), json!({ "anonymous": true, "users": [listed] }));
        give(&mut topology, json!({ "do": "remove", "name": "shop" })).expect("there is one");
        assert_eq!(topology.access.admit(LOCAL, Some(("shop", password))), Err(LoginError::Wrong));
    }

    #[test]
    fn a_right_ends_with_its_keyspace() {
        let mut topology = topology();
        give(&mut topology, json!({ "do": "create", "name": "shop", "write": ["carts"], "read": ["prices", "*"] }))
            .expect("there is none yet");
        assert_eq!(topology.access.users_of("carts"), ["shop"]);
        let topology = topology.amended(&TopologyChange::DropKeyspace { name: "carts".into() }).expect("it exists");
        let user = &user_list(&topology.access).users[0];
        assert!(user.write.is_empty() && user.read == ["*", "prices"], "{user:?}");
    }

    #[test]
    fn commands_for_unknown_users_keyspaces_and_fields_change_nothing() {
        let mut topology = topology();
        for (params, status) in [
            (json!({ "do": "create", "name": "shop", "read": ["cart"] }), 400),
            (json!({ "do": "create", "name": "anonymous" }), 409),
            (json!({ "do": "create", "name": "a:b" }), 409),
            (json!({ "do": "set", "name": "shop" }), 404),
            (json!({ "do": "remove", "name": "shop" }), 404),
            (json!({ "do": "remove", "name": "anonymous" }), 409),
        ] {
            assert_eq!(give(&mut topology, params.clone()), Err(status), "{params}");
        }
        assert_eq!(topology.access, Access::default());
        assert!(serde_json::from_value::<UserParams>(json!({ "do": "create", "name": "x", "password": "y" })).is_err());
    }

    #[test]
    fn closing_a_cluster_has_to_be_confirmed_once() {
        let mut topology = topology();
        let confirmation = needed_confirmation(&topology.access, Vec::new());
        assert!(confirmation.needs == "yes" && confirmation.users.is_empty(), "{confirmation:?}");
        let close = json!({ "do": "remove", "name": "anonymous", "yes": true });
        give(&mut topology, close.clone()).expect("it is open");
        assert!(!topology.access.allows_anonymous);
        assert_eq!(give(&mut topology, close), Err(404));
    }

    #[test]
    fn adding_an_authority_twice_keeps_the_one_that_clients_know() {
        let mut topology = topology();
        give(&mut topology, json!({ "do": "create", "name": "a" })).expect("there is none yet");
        assert_eq!(give(&mut topology, json!({ "do": "retire_ca" })), Err(409));
        give(&mut topology, json!({ "do": "add_ca" })).expect("always possible");
        let both = topology.access.authorities.clone();
        give(&mut topology, json!({ "do": "add_ca" })).expect("always possible");
        assert!(both.len() == 2 && topology.access.authorities == both);
        give(&mut topology, json!({ "do": "retire_ca" })).expect("there are two");
        assert_eq!(give(&mut topology, json!({ "do": "retire_ca" })), Err(409));
        assert_eq!(topology.access.authorities, both[1..]);
    }

    #[test]
    fn the_first_user_brings_an_authority_and_a_renewal_passes_through_two() {
        let mut topology = topology();
        for name in ["a", "b"] {
            give(&mut topology, json!({ "do": "create", "name": name })).expect("there is none yet");
            assert_eq!(topology.access.authorities.len(), 1);
        }
        let first = topology.access.authorities[0].clone();
        give(&mut topology, json!({ "do": "renew_ca" })).expect("always possible");
        let both = topology.access.authorities.clone();
        assert!(both.len() == 2 && both[0] == first && both[1] != first, "clients that know the first one go on");
        give(&mut topology, json!({ "do": "renew_ca" })).expect("always possible");
        assert_eq!(topology.access.authorities, both[1..]);
    }
}
