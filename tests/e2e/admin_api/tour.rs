//! Takes a new cluster through the routes of the admin port, and collects the answers of its first node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_protocol::topology::ClusterSettings;
use serde_json::{Value, json};

use crate::support::{TestCluster, TestNode, eventually, http};

const CLUSTER: &str = "/admin/cluster";

/// The JSON answers by name (see [`super::spec`]).
pub struct Tour {
    admin: SocketAddr,
    answers: BTreeMap<String, Value>,
    /// The status and the body of the last response; `None` if the node did not answer.
    last: Option<(u16, String)>,
}

impl Tour {
    /// Starts the three nodes of `cluster`, and asks all that can be asked while they are up.
    pub fn start(cluster: &mut TestCluster) -> Tour {
        let mut tour = Tour { admin: cluster.nodes()[0].admin, answers: BTreeMap::new(), last: None };
        (0..3).for_each(|node| cluster.node(node).launch());
        tour.command("/admin/cluster/init", &Value::Null);
        cluster.nodes().iter().for_each(TestNode::wait_until_ready);
        cluster.wait_until_in_sync();
        cluster.put("key", "value");
        tour.run_jobs(&cluster.directory.path().join("backups").display().to_string());
        for command in [
            json!({ "do": "rebalance", "weights": { "n2": 0 } }),
            json!({ "do": "set-rack", "name": "n2", "rack": "r0" }),
            json!({ "do": "advise" }),
            json!({ "do": "create-keyspace", "name": "toured", "ttl": "1h" }),
            json!({ "do": "alter-keyspace", "name": "toured", "read": "one" }),
        ] {
            tour.command(CLUSTER, &command);
        }
        tour.command("/admin/log-levels", &json!({ "levels": "info" }));
        tour.command("/admin/backup/schedule", &json!({ "do": "off" }));
        tour.command("/admin/retime", &json!({}));
        let settings = STANDARD.encode(ClusterSettings::default().encode());
        tour.command("/admin/restore", &json!({ "settings": settings }));
        tour.get_until("/overview", |overview| overview["history"]["reads"] != json!([]));
        tour.get_until("/status", |status| status["peers"][0]["said"].is_object());
        let others = "/ring /key?key=key /keys /values?key=key /hotkeys /admin/backup/schedule /admin/cluster \
                      /admin/damage /admin/log-levels /cluster/space /admin/retime";
        for target in others.split(' ') {
            tour.get_until(target, |_| true);
        }
        tour
    }

    /// Drops a keyspace, loses and removes a member, creates a user, and loses another member.
    pub fn finish(mut self, cluster: &mut TestCluster) -> BTreeMap<String, Value> {
        self.command(CLUSTER, &json!({ "do": "drop-keyspace", "name": "toured" }));
        cluster.node(2).kill();
        self.command(CLUSTER, &json!({ "do": "rebalance", "weights": { "n2": 0 }, "commit": true }));
        self.command(CLUSTER, &json!({ "do": "remove", "name": "n2" }));
        for command in [
            json!({ "do": "create", "name": "shop", "write": ["carts"] }),
            json!({ "do": "set", "name": "shop", "read": ["*"], "monitor": true }),
            json!({ "do": "renew_ca" }),
            json!({ "do": "remove", "name": "anonymous" }),
        ] {
            self.get_until("/admin/users", |_| true);
            self.command("/admin/users", &command);
        }
        cluster.node(1).kill();
        self.command(CLUSTER, &json!({ "do": "recover", "lost": ["n1"], "force": true, "write_off": true }));
        self.answers
    }

    fn run_jobs(&mut self, backups: &str) {
        for (path, order) in [
            ("/admin/backup", json!({ "to": backups })),
            ("/admin/backup", json!({ "to": backups, "cluster": true })),
            ("/admin/scrub", json!({ "share_percent": 100 })),
            ("/admin/repair", json!({})),
        ] {
            self.command(path, &order);
            let have_ended = |jobs: &Vec<Value>| jobs.iter().all(|job| job["state"] != "running");
            self.get_until("/admin/jobs", |list| list["jobs"].as_array().is_some_and(have_ended));
        }
        self.command("/admin/jobs/{id}/cancel", &Value::Null);
    }

    /// Repeats a command until the node accepts it, for example after it has noticed that a member is down.
    fn command(&mut self, path: &str, command: &Value) {
        assert!(eventually(|| self.post(path, command).is_some()), "{path} {command}: {:?}", self.last);
    }

    fn get_until(&mut self, target: &str, is_ready: impl Fn(&Value) -> bool) {
        assert!(eventually(|| self.get(target).is_some_and(|answer| is_ready(&answer))), "{target}: {:?}", self.last);
    }

    fn get(&mut self, target: &str) -> Option<Value> {
        let answer = http(self.admin, &format!("GET {target}"), "", "");
        self.keep(format!("GET {}", target.split('?').next()?), answer)
    }

    fn post(&mut self, path: &str, body: &Value) -> Option<Value> {
        let request = format!("POST {}", path.replace("{id}", "1"));
        let answer = http(self.admin, &request, "content-type: application/json", &body.to_string());
        let command = body["do"].as_str().map(|command| format!(" {command}")).unwrap_or_default();
        self.keep(format!("POST {path}{command}"), answer)
    }

    fn keep(&mut self, name: String, response: Option<(u16, String)>) -> Option<Value> {
        self.last = response;
        let (status, body) = self.last.as_ref()?;
        let answer: Value = serde_json::from_str(body).ok()?;
        self.answers.insert(if *status < 300 { name } else { format!("{name} {status}") }, answer.clone());
        Some(answer)
    }
}
