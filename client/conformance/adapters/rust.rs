//! The adapter of the Rust client for the conformance suite. `tests/e2e/clients/native_clients.rs` compiles and runs it.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Write;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

use rondo_client::{
    Action, Bytes, Changed, Client, Condition, Context, Error, Feed, FeedEvent, FeedWanted, Get, KeysWanted, Level,
    Lock, Login, Operation, Options, Outcome, QuorumKind, Sites, Watch, WatchEvent,
};

#[derive(Default)]
struct State {
    client: Option<Client>,
    /// The earlier clients that stay open.
    kept: Vec<Client>,
    handles: HashMap<String, Handle>,
}

enum Handle {
    Lock(Lock),
    Watch(Box<Watch>),
    Feed(Box<Feed>),
}

/// The fields of an error's reply.
struct Failure(String);

struct Command {
    state: Arc<Mutex<State>>,
    fields: Vec<(String, Bytes)>,
    reply: String,
}

pub fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (tasks, state) = (runtime.handle().clone(), Arc::default());
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let state = Arc::clone(&state);
        tasks.spawn(async move {
            let words: Vec<&str> = line.split(' ').collect();
            let fields = words.iter().filter_map(|word| word.split_once('='));
            let fields = fields.map(|(name, value)| (name.to_owned(), unescape(value))).collect();
            let mut command = Command { state, fields, reply: String::new() };
            match command.run(words[1]).await {
                Ok(()) => println!("{} ok{}", words[0], command.reply),
                Err(Failure(fields)) => println!("{} error {fields}", words[0]),
            }
        });
    }
}

impl Command {
    async fn run(&mut self, name: &str) -> Result<(), Failure> {
        if name == "connect" {
            return self.connect().await;
        }
        let client = self.state().client.clone().expect("it has connected");
        let (key, options) = (self.field("key").unwrap_or_default(), self.options());
        match name {
            "get" => self.add_state(&client.get(key, &options).await?),
            "put" => {
                let written = client.put(key, self.field("value").unwrap_or_default(), &options).await?;
                self.add("context", written.context.as_bytes());
            }
            "delete" => drop(client.delete(key, &options).await?),
            "cas" => {
                let condition = self.field("expected").map_or(Condition::Absent, Condition::Value);
                let action = self.field("value").map_or(Action::Delete, Action::Put);
                let change = client.change(key, condition, action, &options).await?;
                self.add("applied", if change.is_made { "1" } else { "0" });
                change.value.iter().filter(|_| !change.is_made).for_each(|value| self.add("value", value));
            }
            "add" => {
                let action = Action::Add(self.number("amount").expect("an amount"));
                let change = client.change(key, Condition::Always, action, &options).await?;
                self.add("sum", change.value.filter(|_| change.is_made).ok_or(Failure::of("conflict"))?);
            }
            "append" if self.field("fail").is_some() => {
                let fail = |_: &[Bytes]| -> Option<Bytes> { std::panic::resume_unwind(Box::new(())) };
                let update = tokio::spawn(async move { client.update(key, &options, fail).await });
                update.await.map_err(|_| Failure::of("callback"))??;
            }
            "append" => {
                let item = self.field("item").expect("an item");
                let merge = |values: &[Bytes]| {
                    let items = values.iter().chain([&item]).flat_map(|value| value.split(|byte| *byte == b' '));
                    Some(Vec::from_iter(BTreeSet::from_iter(items)).join(&b' '))
                };
                client.update(key, &options, merge).await?;
            }
            "batch" => self.batch(&client, &options).await,
            "keys" => {
                let (wanted, mut keys) = (KeysWanted::new().prefix(self.text("prefix")), Vec::new());
                let mut next = Some(wanted.clone());
                while let Some(page) = next {
                    let page = client.keys(&page, &options).await?;
                    keys.extend(page.keys);
                    next = page.next.map(|cursor| wanted.clone().cursor(cursor));
                }
                keys.sort();
                keys.iter().for_each(|key| self.add("key", key));
            }
            "lock" => {
                let [lease, wait] = ["lease", "wait"].map(|name| self.millis(name).expect("it is given"));
                let lock = client.lock_within(key, lease, wait, &options).await?;
                let lock = lock.ok_or(Failure::of("lock_held"))?;
                self.add("fence", lock.fence().to_string());
                self.keep(Handle::Lock(lock));
            }
            "watch" => self.keep(Handle::Watch(Box::new(client.watch(self.all("key"), &options)))),
            "feed" => {
                let cursor = self.field("cursor").map(|_| self.text("cursor").parse().expect("a cursor"));
                let wanted = FeedWanted::new().prefix(self.text("prefix")).cursor(cursor);
                let wanted = wanted.part(self.number("part").unwrap_or(0), self.number("parts").unwrap_or(1));
                self.keep(Handle::Feed(Box::new(client.feed(&wanted.from_now(self.field("now").is_some()), &options))));
            }
            "lost" => {
                let Some(Handle::Lock(lock)) = self.state().handles.remove(&self.text("as")) else { panic!("no lock") };
                lock.lost().await;
                self.keep(Handle::Lock(lock));
            }
            "unlock" | "next" => return self.use_handle().await,
            other => panic!("{other} is not a command"),
        }
        Ok(())
    }

    async fn connect(&mut self) -> Result<(), Failure> {
        let State { client, mut kept, .. } = std::mem::take(&mut *self.state());
        kept.extend(client);
        self.state().kept = self.field("keep").map_or(Vec::new(), |_| kept);
        let mut login = match (self.field("user"), self.field("password_file")) {
            (None, _) => Login::anonymous(),
            (Some(_), None) => Login::new(self.text("user"), self.text("password")),
            (Some(_), Some(_)) => Login::with_password_file(self.text("user"), self.text("password_file")),
        };
        if self.field("ca").is_some() {
            login = login.trust_pem(std::fs::read(self.text("ca")).expect("a file")).expect("a certificate");
            login = login.follow_ca_file(self.text("ca"));
        }
        let addresses = Vec::from_iter(self.all("address").map(|address| address.escape_ascii().to_string()));
        let sites = Vec::from_iter(self.all("site").map(|site| site.escape_ascii().to_string())).join(";");
        let client = match sites.parse::<Sites>() {
            Ok(sites) => Client::connect_to_sites(login, &sites).await?,
            Err(_) => Client::connect_as(login, &addresses).await?,
        };
        client.set_rack(self.text("rack"));
        client.set_max_connections(self.number("max_connections").unwrap_or(0));
        self.state().client = Some(client);
        ["keep_expiry", "max_connections", "stalls"].into_iter().for_each(|feature| self.add("feature", feature));
        Ok(())
    }

    fn options(&self) -> Options {
        let level = match &*self.text("level") {
            "" => Level::Default,
            "one" => Level::One,
            "quorum" => Level::Quorum,
            "all" => Level::All,
            count => Level::Count(count.parse().expect("a level")),
        };
        Options::new()
            .keyspace(self.field("keyspace").unwrap_or("default".into()))
            .level(level)
            .quorum(self.field("strict").map_or(QuorumKind::Default, |_| QuorumKind::Strict))
            .timeout(self.millis("timeout").unwrap_or(Duration::from_secs(5)))
            .ttl(self.millis("ttl"))
            .context(Context::from_bytes(self.field("context").unwrap_or_default()))
            .keep_expiry(self.field("keep_expiry").is_some())
            .repeatable(self.field("repeatable").is_some())
    }

    async fn batch(&mut self, client: &Client, options: &Options) {
        let operations = match &*self.text("op") {
            "get" => self.all("key").map(Operation::get).collect(),
            "put" => self.all("key").zip(self.all("value")).map(|(key, value)| Operation::put(key, value)).collect(),
            _ => self.all("key").map(Operation::delete).collect(),
        };
        for result in client.batch(operations, options).await {
            match result {
                Ok(Outcome::Get(get)) => self.add("result", get.value().map_or(&b"absent"[..], |value| value)),
                Ok(Outcome::Written(_) | Outcome::Change(_)) => self.add("result", "stored"),
                Err(error) if error.changed() == Changed::Perhaps => self.add("result", format!("?{}", error.kind())),
                Err(error) => self.add("result", format!("!{}", error.kind())),
            }
        }
    }

    /// Releases a lock, or takes the next event of a watch or feed.
    async fn use_handle(&mut self) -> Result<(), Failure> {
        let mut handle = self.state().handles.remove(&self.text("as")).expect("a handle");
        while self.reply.is_empty() {
            let outcome = match handle {
                Handle::Lock(lock) if self.field("cancelled").is_some() => {
                    drop(lock.release());
                    return Ok(());
                }
                Handle::Lock(lock) => {
                    return lock.release().await?.then_some(()).ok_or(Failure::of("lock_lost"));
                }
                Handle::Watch(ref mut watch) => watch.next().await.map(|event| {
                    if let WatchEvent::Key { key, get } = event {
                        self.add_event(&key, &get);
                    }
                }),
                Handle::Feed(ref mut feed) => feed.next().await.map(|event| match event {
                    FeedEvent::Key { key, get } => self.add_event(&key, &get),
                    FeedEvent::Reset => self.add("event", "reset"),
                    FeedEvent::Loaded { cursor } => self.reply = format!(" event=loaded cursor={cursor}"),
                    FeedEvent::Progress { cursor, .. } => self.reply = format!(" event=progress cursor={cursor}"),
                    _ => {}
                }),
            };
            if let Some(error) = outcome.err().filter(|error| !error.is_retryable() || self.field("stalls").is_some()) {
                self.keep(handle);
                return Err(error.into());
            }
        }
        self.keep(handle);
        Ok(())
    }

    fn keep(&self, handle: Handle) {
        self.state().handles.insert(self.text("as"), handle);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no command has panicked")
    }

    fn add_event(&mut self, key: &[u8], get: &Get) {
        self.add("event", "key");
        self.add("key", key);
        self.add_state(get);
    }

    fn add_state(&mut self, get: &Get) {
        get.values.iter().for_each(|value| self.add("value", value));
        self.add("context", get.context.as_bytes());
        if let Some(time) = get.expires_at {
            self.add("expires", time.duration_since(UNIX_EPOCH).expect("after 1970").as_millis().to_string());
        }
    }

    fn add(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.reply += &format!(" {name}={}", escape(value));
    }

    fn all(&self, name: &str) -> impl Iterator<Item = Bytes> {
        self.fields.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.clone())
    }

    fn field(&self, name: &str) -> Option<Bytes> {
        self.all(name).next()
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.field(name).unwrap_or_default()).into_owned()
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).parse().ok()
    }

    fn millis(&self, name: &str) -> Option<Duration> {
        self.number(name).map(Duration::from_millis)
    }
}

impl Failure {
    fn of(kind: &str) -> Failure {
        Failure(format!("kind={kind} changed=nothing"))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let changed = if error.changed() == Changed::Perhaps { "perhaps" } else { "nothing" };
        let mut fields = format!("kind={} changed={changed} message={}", error.kind(), escape(error.to_string()));
        if let Error::Refused { retry_after: Some(delay), .. } = error {
            fields += &format!(" retry_after={}", delay.as_millis());
        }
        if error.is_standby() {
            fields += " standby=1";
        }
        Failure(fields)
    }
}

fn escape(value: impl AsRef<[u8]>) -> String {
    let mut text = String::new();
    for byte in value.as_ref() {
        match byte.is_ascii_alphanumeric() {
            true => text.push(char::from(*byte)),
            false => write!(text, "%{byte:02x}").expect("a string takes all"),
        }
    }
    text
}

fn unescape(text: &str) -> Bytes {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).expect("two digits"));
        bytes.extend(&part.as_bytes()[2..]);
    }
    bytes.into()
}
