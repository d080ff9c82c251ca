//! `/admin/users` and `/admin/ca`: users, their rights, and the certificate authorities.

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, Text, nullable};

/// The HTTP path for user management. The node tracks which clients connect without a login, but ignores requests to
/// this path.
pub(crate) const USERS_PATH: &str = "/admin/users";

pub(crate) const USERS: Route<(), UserList> = Route::get(USERS_PATH).of_feature(FEATURE);
pub(crate) const CREATE_USER: Route<RightsOrder, CreatedUser> =
    command(|path, order| HttpRequest::post(path, &UserOrder::Create(order)));
pub(crate) const SET_USER: Route<RightsOrder, ChangedUser> =
    command(|path, order| HttpRequest::post(path, &UserOrder::Set(order)));
/// Answers with 409 and a [`NeededConfirmation`] if the request would disable anonymous access without `yes`.
pub(crate) const REMOVE_USER: Route<RemovalOrder, ChangedUser> =
    command(|path, order| HttpRequest::post(path, &UserOrder::Remove(order)));
pub(crate) const RENEW_CA: Route<(), ChangedAuthorities> =
    command(|path, ()| HttpRequest::post(path, &UserOrder::RenewCa));
pub(crate) const ADD_CA: Route<(), ChangedAuthorities> = command(|path, ()| HttpRequest::post(path, &UserOrder::AddCa));
pub(crate) const RETIRE_CA: Route<(), ChangedAuthorities> =
    command(|path, ()| HttpRequest::post(path, &UserOrder::RetireCa));
pub(crate) const CA: Route<(), Text> = Route::get("/admin/ca").of_feature(FEATURE);

const FEATURE: &str = "users";

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum UserOrder {
    /// Creates a user, and answers with the password.
    Create(RightsOrder),
    /// Replaces the rights of a user.
    Set(RightsOrder),
    /// Removes a user, or disables anonymous access.
    Remove(RemovalOrder),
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
pub(crate) struct RightsOrder {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) admin: bool,
    #[serde(default)]
    pub(crate) monitor: bool,
    /// Left out unless set, because versions up to 0.3.0 refuse the field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) standby: bool,
    /// Keyspaces whose keys the user may read.
    #[serde(default)]
    pub(crate) read: Vec<String>,
    /// Keyspaces whose keys the user may read and change.
    #[serde(default)]
    pub(crate) write: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct RemovalOrder {
    pub(crate) name: String,
    /// The confirmation that is required to disable anonymous access.
    #[serde(default)]
    pub(crate) yes: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct UserList {
    pub(crate) anonymous: bool,
    pub(crate) users: Vec<ListedUser>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ListedUser {
    pub(crate) name: String,
    pub(crate) admin: bool,
    pub(crate) monitor: bool,
    /// Since 0.4.0, and only if it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) standby: bool,
    pub(crate) read: Vec<String>,
    pub(crate) write: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct CreatedUser {
    pub(crate) name: String,
    pub(crate) password: String,
    /// Since 0.2.0.
    pub(crate) is_first: Option<bool>,
    pub(crate) epoch: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ChangedUser {
    pub(crate) name: String,
    pub(crate) epoch: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ChangedAuthorities {
    pub(crate) authorities: usize,
    pub(crate) epoch: u64,
}

/// The refusal to disable anonymous access without a confirmation.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct NeededConfirmation {
    pub(crate) error: String,
    pub(crate) needs: String,
    pub(crate) anonymous: bool,
    pub(crate) users: Vec<ListedUser>,
    pub(crate) clients_without_login: Vec<AnonymousCount>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct AnonymousCount {
    pub(crate) node: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) clients: Option<usize>,
}

const fn command<Q, A>(encode: fn(&'static str, Q) -> HttpRequest) -> Route<Q, A> {
    Route::new(USERS_PATH, encode).of_feature(FEATURE)
}
