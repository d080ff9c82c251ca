//! Describes the age of the cluster's last successful backup.

use std::time::Duration;

use indicatif::HumanDuration;
use rondo_protocol::topology::BackupAge;

use crate::admin_api::backups::LastBackup;
use crate::clock::unix_millis;

/// Describes the age of the last successful backup in one line, for `rondo status` and the web page. Returns `None` if
/// there is neither a backup nor a schedule.
pub fn age_line(age: BackupAge) -> Option<String> {
    let ago = HumanDuration(Duration::from_secs((unix_millis() / 1000).saturating_sub(age.good_at)));
    let last = match age.good_at {
        0 if age.overdue_at == 0 => return None,
        0 => "There is no successful backup yet.".to_owned(),
        _ => format!("The last successful backup started {ago} ago."),
    };
    Some(if is_overdue(age) { format!("{last} Backups are OVERDUE: `rondo backup schedule` shows why.") } else { last })
}

pub fn last_backup(age: BackupAge) -> LastBackup {
    LastBackup { good_unix: (0 < age.good_at).then_some(age.good_at), is_overdue: is_overdue(age), text: age_line(age) }
}

fn is_overdue(age: BackupAge) -> bool {
    (1..=unix_millis() / 1000).contains(&age.overdue_at)
}
