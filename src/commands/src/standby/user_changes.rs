//! The changes of users that `rejoin` undoes, because the former primary takes the users of the new one.

use std::collections::BTreeSet;

use rondo_common::admin_api::users::ListedUser;
use rondo_protocol::access::{ANONYMOUS, User};
use rondo_protocol::topology::{Topology, UserQuota};

use crate::cluster::users::rights_of;

/// A sentence for each difference between the users of the two clusters. Either site may have caused it.
pub(super) fn user_changes(former: &Topology, primary: &Topology) -> Vec<String> {
    let users = former.access.users.iter().chain(&primary.access.users);
    let names: BTreeSet<&str> = users.map(|user| user.name.as_str()).chain([ANONYMOUS]).collect();
    let mut changes = Vec::new();
    for name in names {
        match (former.access.user(name), primary.access.user(name)) {
            (Some(_), None) => {
                changes.push(format!("The new primary has no user {name}."));
                continue;
            }
            (None, Some(user)) => changes.push(format!(
                "The new primary has the user {name}, which this cluster has removed or never had. It may {}.",
                rights_in_words(user)
            )),
            (Some(own), Some(other)) => changes.extend(differences(own, other)),
            (None, None) => {}
        }
        let [own, other] = [former, primary].map(|site| site.quotas.user(name).cloned().unwrap_or_default());
        changes.extend(quota_differences(name, &own, &other));
    }
    changes
}

fn differences(own: &User, other: &User) -> impl Iterator<Item = String> {
    let (name, here, there) = (&own.name, rights_in_words(own), rights_in_words(other));
    let password =
        (own.password != other.password).then(|| format!("At the new primary, {name} has another password."));
    let rights = (here != there).then(|| format!("At the new primary, {name} may {there}. Here it could {here}."));
    password.into_iter().chain(rights)
}

fn quota_differences(name: &str, own: &UserQuota, other: &UserQuota) -> impl Iterator<Item = String> {
    let suspension = (own.is_suspended != other.is_suspended).then(|| match own.is_suspended {
        true => format!("The new primary serves {name}, which was suspended here."),
        false => format!("The new primary has suspended {name}, which was served here."),
    });
    let rates = |quota: &UserQuota| (quota.requests_per_second, quota.bytes_per_second);
    let rate = (rates(own) != rates(other)).then(|| format!("At the new primary, {name} has another quota."));
    suspension.into_iter().chain(rate)
}

/// Leaves out the consent to a switch, which ends with the promotion anyway.
fn rights_in_words(user: &User) -> String {
    rights_of(&ListedUser { may_switch: false, ..ListedUser::of(user) })
}
