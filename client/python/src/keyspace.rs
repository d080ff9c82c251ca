//! The Python class `Keyspace`. It holds the read and write options for one keyspace, and builds requests with them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyString};
use rondo_client::limits::ANSWER_GRACE;
use rondo_client::{
    Action, BadInput, Bytes, Client, Condition, Context, Error, FeedCursor, FeedWanted, KeysWanted, Level, Operation,
    Options, Outcome, QuorumKind,
};

use crate::call::Call;
use crate::engine::{Connections, Connector};
use crate::following::Source;
use crate::reply::{Failure, Reply, invalid_argument};

type Data<'a, 'py> = &'a Bound<'py, PyAny>;
/// The kind, key, value, TTL in seconds and context of one operation of a batch.
type Step<'py> = (Bound<'py, PyString>, Bound<'py, PyAny>, Bound<'py, PyAny>, Option<f64>, Option<Vec<u8>>);
/// The TTL of a write in seconds, and whether it keeps the expiry time of the value that it replaces.
type Expiry = (Option<f64>, bool);

/// The longest timeout that the Rust client accepts.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

#[pyclass(frozen, module = "rondo._native")]
pub struct Keyspace {
    connections: Py<Connections>,
    reads: Options,
    writes: Options,
    timeout: Duration,
    is_watched: bool,
}

#[pymethods]
impl Keyspace {
    #[new]
    fn new(
        connections: Bound<'_, Connections>,
        name: &str,
        levels: (Option<String>, Option<String>, Option<bool>),
        rest: (f64, f64, bool, bool),
    ) -> PyResult<Keyspace> {
        let (py, (r, w, strict), (timeout, max_staleness, is_watched, is_repeatable)) =
            (connections.py(), levels, rest);
        let level = |name: &str, level: Option<String>| {
            let level = level.map(|level| level.parse::<Level>()).transpose();
            level.map(Option::unwrap_or_default).map_err(|why| invalid_argument(py, format!("{name}: {why}")))
        };
        let quorum =
            strict.map_or(QuorumKind::Default, |strict| if strict { QuorumKind::Strict } else { QuorumKind::Sloppy });
        let timeout = duration_of(py, timeout)?;
        let options = Options::new().keyspace(name).quorum(quorum).timeout(timeout);
        let reads =
            options.clone().level(level("r", r)?).max_staleness(duration_of(py, max_staleness)?).watched(is_watched);
        Ok(Keyspace {
            connections: connections.unbind(),
            reads,
            timeout,
            is_watched,
            writes: options.level(level("w", w)?).repeatable(is_repeatable),
        })
    }

    fn ping(&self) -> PyResult<Call> {
        let connector = Arc::clone(&self.connections.get().engine()?.connector);
        self.call(Failure::of_read, async move |client, left| {
            let time = tokio::time::timeout(left, client.ping(None)).await.map_err(|_| connector.silence())??;
            Ok(Reply::Seconds(time.as_secs_f64()))
        })
    }

    fn get(&self, key: Data<'_, '_>) -> PyResult<Call> {
        let key = bytes_of(key)?;
        self.read_call(async move |client, options| client.get(key, &options).await.map(Reply::Value))
    }

    fn read(&self, key: Data<'_, '_>) -> PyResult<Call> {
        let key = bytes_of(key)?;
        self.read_call(async move |client, options| {
            client.get(key, &options).await.map(Outcome::Get).map(Reply::Outcome)
        })
    }

    fn put(&self, key: Data<'_, '_>, value: Data<'_, '_>, ttl: Option<f64>, context: Option<&[u8]>) -> PyResult<Call> {
        let (options, key, value) = (self.write_options(key.py(), ttl, context)?, bytes_of(key)?, bytes_of(value)?);
        self.write_call(options, async move |client, options| {
            client.put(key, value, &options).await.map(Outcome::Written).map(Reply::Outcome)
        })
    }

    fn delete(&self, key: Data<'_, '_>, context: Option<&[u8]>) -> PyResult<Call> {
        let (options, key) = (self.write_options(key.py(), None, context)?, bytes_of(key)?);
        self.write_call(options, async move |client, options| {
            client.delete(key, &options).await.map(Outcome::Written).map(Reply::Outcome)
        })
    }

    fn compare_and_set(
        &self,
        key: Data<'_, '_>,
        expected: Option<Data<'_, '_>>,
        value: Option<Data<'_, '_>>,
        expiry: Expiry,
    ) -> PyResult<Call> {
        let condition = expected.map(bytes_of).transpose()?.map_or(Condition::Absent, Condition::Value);
        let action = value.map(bytes_of).transpose()?.map_or(Action::Delete, Action::Put);
        self.change(key, condition, action, expiry)
    }

    fn add(&self, key: Data<'_, '_>, amount: i64, ttl: Option<f64>) -> PyResult<Call> {
        self.change(key, Condition::Always, Action::Add(amount), (ttl, false))
    }

    fn get_many(&self, keys: Data<'_, '_>) -> PyResult<Call> {
        let gets = keys.try_iter()?.map(|key| bytes_of(&key?).map(Operation::get)).collect::<PyResult<_>>()?;
        let value = |outcome| match outcome {
            Outcome::Get(found) => Reply::Value(found),
            other => Reply::Outcome(other),
        };
        self.read_call(async move |client, options| {
            let results = client.batch(gets, &options).await.into_iter();
            Ok(Reply::All(results.map(|result| result.map(value).map_err(Failure::of_read)).collect()))
        })
    }

    fn put_many(&self, items: Data<'_, '_>, ttl: Option<f64>) -> PyResult<Call> {
        let put = |item: PyResult<Bound<'_, PyAny>>| {
            let (key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item?.extract()?;
            Ok(Operation::put(bytes_of(&key)?, bytes_of(&value)?))
        };
        let (options, puts) =
            (self.write_options(items.py(), ttl, None)?, items.try_iter()?.map(put).collect::<PyResult<_>>()?);
        self.write_call(options, async move |client, options| {
            let results = client.batch(puts, &options).await.into_iter();
            Ok(Reply::All(results.map(|result| result.map(|_| Reply::Flag(true)).map_err(Failure::of_write)).collect()))
        })
    }

    /// Prepares a batch request. Gets and writes use different consistency levels, so the batch is split into one of
    /// gets and one of writes. The two are sent concurrently.
    fn batch(&self, steps: Vec<Step<'_>>) -> PyResult<Call> {
        let operations: Vec<Operation> = steps.into_iter().map(operation_of).collect::<PyResult<_>>()?;
        let is_get = |operation: &Operation| matches!(operation, Operation::Get { .. });
        let kinds: Vec<bool> = operations.iter().map(is_get).collect();
        let ((gets, writes), write_options) = (operations.into_iter().partition(is_get), self.writes.clone());
        let options = self.reads.clone();
        self.call(Failure::of_read, async move |client, left| {
            let (options, write_options) = (options.timeout(left), write_options.timeout(left));
            let (read, written) = tokio::join!(client.batch(gets, &options), client.batch(writes, &write_options));
            let mut read = read.into_iter().map(|result| result.map_err(Failure::of_read));
            let mut written = written.into_iter().map(|result| result.map_err(Failure::of_write));
            let results = kinds.into_iter().filter_map(|is_get| if is_get { read.next() } else { written.next() });
            Ok(Reply::Batch(results.map(|result| result.map(Reply::Outcome)).collect()))
        })
    }

    fn keys(&self, prefix: Data<'_, '_>, cursor: &str) -> PyResult<Call> {
        let cursor = cursor.parse().map_err(|why: &str| invalid_argument(prefix.py(), why.to_owned()))?;
        let wanted = KeysWanted::new().prefix(bytes_of(prefix)?).cursor(cursor);
        self.read_call(async move |client, options| client.keys(&wanted, &options).await.map(Reply::Keys))
    }

    /// Starts a read-modify-write update. Both the read and the write use the write consistency level, so that level
    /// alone decides how many nodes must answer.
    fn begin_update(&self, key: Data<'_, '_>, expiry: Expiry) -> PyResult<Call> {
        let (options, key) = (self.write_options(key.py(), expiry.0, None)?.keep_expiry(expiry.1), bytes_of(key)?);
        self.call(Failure::of_read, async move |client, left| {
            client.begin_update(key, &options.timeout(left)).await.map(Box::new).map(Reply::Update)
        })
    }

    fn lock(&self, name: Data<'_, '_>, lease: f64, wait: f64) -> PyResult<Call> {
        let (lease, wait) = (duration_of(name.py(), lease)?, duration_of(name.py(), wait)?);
        let (name, options) = (bytes_of(name)?, self.writes.clone());
        if wait.is_zero() {
            return self.call(Failure::of_write, async move |client, _| {
                client.try_lock(&name, lease, &options).await.map(Reply::Lock)
            });
        }
        // The wait includes connecting.
        let (engine, timeout) = (self.connections.get().engine()?, self.timeout);
        let connector = Arc::clone(&engine.connector);
        Ok(Call::new(engine, async move {
            let (began, limit) = (Instant::now(), wait.saturating_add(ANSWER_GRACE));
            let (client, _) = client_within(&connector, timeout, limit).await.map_err(Failure::of_read)?;
            // A wait of zero would allow the attempt a whole timeout.
            let wait = wait.saturating_sub(began.elapsed()).max(Duration::from_millis(1));
            client.lock_within(&name, lease, wait, &options).await.map(Reply::Lock).map_err(Failure::of_write)
        }))
    }

    fn watch(&self, keys: Data<'_, '_>) -> PyResult<Call> {
        let keys: Vec<Bytes> = keys.try_iter()?.map(|key| bytes_of(&key?)).collect::<PyResult<_>>()?;
        let options = self.reads.clone();
        self.call(Failure::of_read, async move |client, _| {
            Ok(Reply::Events(Source::Keys(Box::new(client.watch(keys, &options)))))
        })
    }

    fn feed(
        &self,
        prefix: Data<'_, '_>,
        cursor: Option<&str>,
        flags: (bool, bool),
        part: (u16, u16),
    ) -> PyResult<Call> {
        let (from_now, resumes_listing) = flags;
        let cursor = cursor.map(str::parse::<FeedCursor>).transpose();
        let cursor = cursor.map_err(|why| invalid_argument(prefix.py(), why.to_string()))?;
        if part.1 <= part.0 {
            return Err(invalid_argument(
                prefix.py(),
                "`part` must be (index, count), counted from 0: index must be less than count".to_owned(),
            ));
        }
        let wanted = FeedWanted::new().prefix(bytes_of(prefix)?).cursor(cursor).from_now(from_now).part(part.0, part.1);
        let options = self.reads.clone();
        self.call(Failure::of_read, async move |client, _| {
            Ok(Reply::Events(Source::Feed { feed: Box::new(client.feed(&wanted, &options)), resumes_listing }))
        })
    }
}

impl Keyspace {
    fn write_options(&self, py: Python<'_>, ttl: Option<f64>, context: Option<&[u8]>) -> PyResult<Options> {
        let ttl = ttl.map(|ttl| duration_of(py, ttl)).transpose()?;
        Ok(self.writes.clone().ttl(ttl).context(Context::from_bytes(context.unwrap_or_default().to_vec())))
    }

    fn change(&self, key: Data<'_, '_>, condition: Condition, action: Action, expiry: Expiry) -> PyResult<Call> {
        let (options, key) = (self.write_options(key.py(), expiry.0, None)?.keep_expiry(expiry.1), bytes_of(key)?);
        self.write_call(options, async move |client, options| {
            client.change(key, condition, action, &options).await.map(Outcome::Change).map(Reply::Outcome)
        })
    }

    fn read_call<F: Future<Output = Result<Reply, Error>> + Send>(
        &self,
        request: impl FnOnce(Client, Options) -> F + Send + 'static,
    ) -> PyResult<Call> {
        if self.is_watched {
            self.connections.get().engine()?.keep_running();
        }
        let options = self.reads.clone();
        self.call(Failure::of_read, |client, left| request(client, options.timeout(left)))
    }

    fn write_call<F: Future<Output = Result<Reply, Error>> + Send>(
        &self,
        options: Options,
        request: impl FnOnce(Client, Options) -> F + Send + 'static,
    ) -> PyResult<Call> {
        self.call(Failure::of_write, |client, left| request(client, options.timeout(left)))
    }

    /// Prepares a call that connects if necessary. `request` gets the part of the timeout that is left then.
    fn call<F: Future<Output = Result<Reply, Error>> + Send>(
        &self,
        failure_of: fn(Error) -> Failure,
        request: impl FnOnce(Client, Duration) -> F + Send + 'static,
    ) -> PyResult<Call> {
        let engine = self.connections.get().engine()?;
        let (connector, timeout) = (Arc::clone(&engine.connector), self.timeout);
        Ok(Call::new(engine, async move {
            let (client, left) = client_within(&connector, timeout, timeout).await.map_err(Failure::of_read)?;
            request(client, left).await.map_err(failure_of)
        }))
    }
}

/// Returns the client, and the part of `timeout` that is left. If it must connect, that also ends after `limit`.
async fn client_within(connector: &Connector, timeout: Duration, limit: Duration) -> Result<(Client, Duration), Error> {
    if timeout.is_zero() || TIMEOUT_MAX < timeout {
        return Err(Error::BadInput(BadInput::Timeout { timeout }));
    }
    if let Some(client) = connector.connected() {
        return Ok((client.clone(), timeout));
    }
    let began = Instant::now();
    let client = connector.connect(timeout.min(limit)).await?;
    let left = timeout.checked_sub(began.elapsed()).filter(|left| !left.is_zero());
    Ok((client.clone(), left.ok_or(Error::NotSent)?))
}

fn operation_of((kind, key, value, ttl, context): Step<'_>) -> PyResult<Operation> {
    let (key, ttl) = (bytes_of(&key)?, ttl.map(|ttl| duration_of(kind.py(), ttl)).transpose()?);
    let operation = match kind.to_str()? {
        "get" => Operation::get(key),
        "put" => Operation::put(key, bytes_of(&value)?).ttl(ttl),
        _ => Operation::delete(key),
    };
    Ok(operation.seen(Context::from_bytes(context.unwrap_or_default())))
}

/// Copies a key or value. Text is encoded as UTF-8.
pub fn bytes_of(data: Data<'_, '_>) -> PyResult<Bytes> {
    if let Ok(text) = data.cast::<PyString>() {
        Ok(Bytes::copy_from_slice(text.to_str()?.as_bytes()))
    } else if let Ok(bytes) = data.cast::<PyBytes>() {
        Ok(Bytes::copy_from_slice(bytes.as_bytes()))
    } else if let Ok(bytes) = data.cast::<PyByteArray>() {
        Ok(bytes.to_vec().into())
    } else {
        Err(PyTypeError::new_err(format!("keys and values must be str or bytes, not {}", data.get_type().name()?)))
    }
}

/// Converts seconds to a duration. Infinity becomes [`Duration::MAX`], which as a TTL means no expiry.
fn duration_of(py: Python<'_>, seconds: f64) -> PyResult<Duration> {
    if seconds == f64::INFINITY {
        return Ok(Duration::MAX);
    }
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| invalid_argument(py, format!("{seconds} is not a valid number of seconds")))
}
