//! `/admin/users` and `/admin/ca`: users, their rights, and the certificate authorities.

use rondo_protocol::access::User;
use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, Text, nullable};

/// The HTTP path for user management. The node tracks which clients connect without a login, but ignores requests to
/// this path.
pub const USERS_PATH: &str = "/admin/users";

pub const USERS: Route<(), UserList> = Route::get(USERS_PATH);
pub const CREATE_USER: Route<RightsParams, CreatedUser> =
    command(|path, params| HttpRequest::post(path, &UserParams::Create(params)));
pub const SET_USER: Route<RightsParams, ChangedUser> =
    command(|path, params| HttpRequest::post(path, &UserParams::Set(params)));
/// Answers with 409 and a [`NeededConfirmation`] if the request would disable anonymous access without `yes`.
pub const REMOVE_USER: Route<RemovalParams, ChangedUser> =
    command(|path, params| HttpRequest::post(path, &UserParams::Remove(params)));
pub const ALLOW_SWITCH: Route<SwitchConsent, ChangedUser> =
    command(|path, params| HttpRequest::post(path, &UserParams::AllowSwitch(params)));
pub const RENEW_CA: Route<(), ChangedAuthorities> = command(|path, ()| HttpRequest::post(path, &UserParams::RenewCa));
pub const ADD_CA: Route<(), ChangedAuthorities> = command(|path, ()| HttpRequest::post(path, &UserParams::AddCa));
pub const RETIRE_CA: Route<(), ChangedAuthorities> = command(|path, ()| HttpRequest::post(path, &UserParams::RetireCa));
pub const CA: Route<(), Text> = Route::get("/admin/ca");

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum UserParams {
    /// Creates a user, and answers with the password.
    Create(RightsParams),
    /// Replaces the rights of a user.
    Set(RightsParams),
    /// Removes a user, or disables anonymous access.
    Remove(RemovalParams),
    /// Allows one switch to the standby of a user that may only copy.
    AllowSwitch(SwitchConsent),
    /// Performs the next step of a certificate authority (CA) rotation. If there is one CA, adds a second. If there are
    /// two, removes the older one, so that the newer one signs certificates from then on.
    RenewCa,
    /// Adds a second certificate authority. The existing one continues to sign certificates. Does nothing if there are
    /// already two.
    AddCa,
    /// Removes the older of the two certificate authorities. The newer one signs from then on.
    RetireCa,
}

/// A request that names a user and gives the complete list of that user's access rights.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct RightsParams {
    pub name: String,
    #[serde(default)]
    pub admin: bool,
    #[serde(default)]
    pub monitor: bool,
    #[serde(default)]
    pub standby: bool,
    /// Keyspaces that a standby of the user may copy.
    #[serde(default)]
    pub copy: Vec<String>,
    /// Keyspaces whose keys the user may read.
    #[serde(default)]
    pub read: Vec<String>,
    /// Keyspaces whose keys the user may read and change.
    #[serde(default)]
    pub write: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RemovalParams {
    pub name: String,
    /// The confirmation that is required to disable anonymous access.
    #[serde(default)]
    pub yes: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct SwitchConsent {
    /// The user of the standby's link.
    pub name: String,
    /// The standby's CA certificates as PEM.
    pub ca: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct UserList {
    pub anonymous: bool,
    pub users: Vec<ListedUser>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct ListedUser {
    pub name: String,
    pub admin: bool,
    pub monitor: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copy: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_switch: bool,
    pub read: Vec<String>,
    pub write: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CreatedUser {
    pub name: String,
    pub password: String,
    pub is_first: bool,
    pub epoch: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ChangedUser {
    pub name: String,
    pub epoch: u64,
    /// Set if a standby may not learn of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ChangedAuthorities {
    pub authorities: usize,
    pub epoch: u64,
}

/// The refusal to disable anonymous access without a confirmation.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct NeededConfirmation {
    pub error: String,
    pub needs: String,
    pub anonymous: bool,
    pub users: Vec<ListedUser>,
    pub clients_without_login: Vec<AnonymousCount>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AnonymousCount {
    pub node: String,
    #[serde(deserialize_with = "nullable")]
    pub clients: Option<usize>,
}

impl ListedUser {
    pub fn of(User { name, rights, .. }: &User) -> ListedUser {
        let keyspaces = |may_write| -> Vec<String> {
            let those = rights.keyspaces.iter().filter(|right| right.may_write == may_write);
            those.map(|right| right.keyspace.clone()).collect()
        };
        ListedUser {
            name: name.clone(),
            admin: rights.admin,
            monitor: rights.monitor,
            standby: rights.standby,
            copy: rights.copies.clone(),
            may_switch: rights.may_switch,
            read: keyspaces(false),
            write: keyspaces(true),
        }
    }
}

const fn command<Q, A>(encode: fn(&'static str, Q) -> HttpRequest) -> Route<Q, A> {
    Route::new(USERS_PATH, encode)
}
