//! S3-compatible object storage as a [`Bucket`].
//!
//! Credentials come only from the environment of the process, so they appear in no admin request, cluster topology or
//! log.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path as ObjectPath;
use object_store::{ClientConfigKey, GetOptions, MultipartId, ObjectStore, ObjectStoreExt, RetryConfig};
use rondo_storage::backup::{Bucket, ListedFile, MultipartUpload};
use tokio::runtime::Runtime;

use super::s3_failure::{KEYS, S3Failure};
use super::s3_retry::{RetryPolicy, retry_pause};
use crate::limits::{S3_COMPARED_BYTES_MAX, S3_CONNECT_WITHIN, S3_RATE_LIMIT_COUNTS_FOR, S3_REQUEST_WITHIN};

/// The environment variable that allows fetching S3 credentials from the machine's instance metadata service.
const INSTANCE_ROLE: &str = "RONDO_S3_INSTANCE_ROLE";

/// A parsed S3 location of the form `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct S3Address {
    bucket: String,
    prefix: ObjectPath,
    endpoint: Option<String>,
    region: Option<String>,
}

pub(super) struct S3Bucket {
    url: String,
    prefix: ObjectPath,
    store: AmazonS3,
    builder: AmazonS3Builder,
    /// The client that sends a checksum with each write, once the server has asked for one. It is not the default,
    /// because some servers refuse that header.
    checksummed: OnceLock<AmazonS3>,
    runtime: Runtime,
    /// Strings that are redacted from all messages.
    secrets: Vec<String>,
    /// True once the S3 server has answered a request. Until then, requests are not retried for long, so that a wrong
    /// address fails quickly.
    has_answered: AtomicBool,
    retry: RetryPolicy,
    /// The names to which the server has recently refused a write for the rate, with the time of the refusal.
    rate_limited: Mutex<BTreeMap<String, Instant>>,
}

struct S3Upload {
    bucket: Arc<S3Bucket>,
    path: ObjectPath,
    /// The client that began the upload. Either all parts have checksums, or none.
    store: AmazonS3,
    id: MultipartId,
    parts: Vec<(usize, PartId)>,
    bytes: u64,
    is_complete: bool,
}

impl S3Address {
    /// Parses what follows `s3://`.
    pub(super) fn parse(text: &str) -> Result<S3Address, String> {
        if text.contains('@') {
            return Err(format!("an s3:// URL takes no credentials; set {KEYS} in the environment"));
        }
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let is_name = |name: &str| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        };
        let prefix = ObjectPath::parse(prefix).ok().filter(|_| is_name(bucket));
        let prefix = prefix.ok_or("expected s3://BUCKET/PREFIX, with no empty, . or .. segment in the prefix")?;
        let mut address = S3Address { bucket: bucket.to_owned(), prefix, endpoint: None, region: None };
        for option in query.split('&').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("endpoint", url)) if is_endpoint(url) => address.endpoint = Some(url.to_owned()),
                Some(("region", name)) if is_name(name) => address.region = Some(name.to_owned()),
                _ => {
                    return Err(format!(
                        "an s3:// URL takes only endpoint=http(s)://HOST and region=NAME; set credentials in {KEYS}"
                    ));
                }
            }
        }
        Ok(address)
    }

    fn url(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.prefix).trim_end_matches('/').to_owned()
    }
}

impl fmt::Display for S3Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = [("endpoint", &self.endpoint), ("region", &self.region)];
        let options: Vec<_> =
            options.iter().filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?))).collect();
        write!(f, "{}{}{}", self.url(), if options.is_empty() { "" } else { "?" }, options.join("&"))
    }
}

impl S3Bucket {
    /// Builds the client without sending a request. `has_answered` is true if the server is known to have answered before.
    pub(super) fn connect(address: &S3Address, retry: RetryPolicy, has_answered: bool) -> Result<S3Bucket, String> {
        let time = |time: std::time::Duration| format!("{}s", time.as_secs());
        let mut builder = AmazonS3Builder::from_env()
            .with_bucket_name(&address.bucket)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_config(Key::Client(ClientConfigKey::ConnectTimeout), time(S3_CONNECT_WITHIN))
            .with_config(Key::Client(ClientConfigKey::Timeout), time(S3_REQUEST_WITHIN))
            .with_disable_bulk_delete(true);
        if let Some(region) = &address.region {
            builder = builder.with_region(region);
        }
        if let Some(endpoint) = &address.endpoint {
            builder = builder.with_config(Key::S3Endpoint, endpoint);
        }
        if let Some(endpoint) = [Key::S3Endpoint, Key::Endpoint].iter().find_map(|key| builder.get_config_value(key)) {
            if !is_endpoint(&endpoint) {
                return Err("the S3 endpoint in the environment is not a valid URL; use http(s)://HOST:PORT".to_owned());
            }
            builder = builder.with_allow_http(endpoint.starts_with("http://"));
        }
        check_credentials(&builder)?;
        let secrets = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token];
        let secrets =
            secrets.iter().filter_map(|key| builder.get_config_value(key)).filter(|secret| !secret.is_empty());
        let (url, secrets) = (address.url(), secrets.collect());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot connect to {url}: {error}"))?;
        let store = builder.clone().build().map_err(|error| format!("cannot connect to {url}: {error}"))?;
        let (prefix, has_answered) = (address.prefix.clone(), AtomicBool::new(has_answered));
        let (checksummed, rate_limited) = (OnceLock::new(), Mutex::default());
        Ok(S3Bucket { url, prefix, store, builder, checksummed, runtime, secrets, has_answered, retry, rate_limited })
    }

    fn path_of(&self, name: &str) -> ObjectPath {
        self.prefix.parts().chain(name.split('/').filter(|part| !part.is_empty()).map(Into::into)).collect()
    }

    /// Sends a request to the S3 server, and retries it as the bucket's policy allows.
    fn send<T>(&self, request: impl AsyncFn() -> object_store::Result<T>) -> Result<T, S3Failure> {
        self.send_with(&self.retry, request)
    }

    fn send_with<T>(
        &self,
        retry: &RetryPolicy,
        request: impl AsyncFn() -> object_store::Result<T>,
    ) -> Result<T, S3Failure> {
        let (began, mut retries) = (Instant::now(), 0);
        loop {
            let answer = self.runtime.block_on(request()).map_err(|error| S3Failure::of(&error, &self.secrets));
            self.has_answered.fetch_or(answer.as_ref().err().is_none_or(S3Failure::is_answer), Ordering::Relaxed);
            let Err(failure) = answer else { return answer };
            if !retry.allows(&failure, self.has_answered.load(Ordering::Relaxed), began, retries) {
                return Err(failure);
            }
            if retries == 0 && failure.is_rate_limit() {
                tracing::info!(target: "rondo::backups::s3", url = self.url, "object storage limits the rate of requests; retrying");
            } else if retries == 0 {
                let error = io::Error::from(failure);
                tracing::warn!(target: "rondo::backups::s3", url = self.url, %error, "a request to object storage failed; retrying");
            }
            std::thread::sleep(retry_pause(retries));
            retries += 1;
        }
    }

    /// Makes one attempt to write an object. A write that is refused for the rate succeeds if the object has this content
    /// already. So the members need not take turns to write the same marker file into a new repository.
    async fn put(&self, name: &str, bytes: &Bytes) -> object_store::Result<()> {
        let path = self.path_of(name);
        let Err(error) = self.writer().put(&path, bytes.clone().into()).await else { return Ok(()) };
        if !S3Failure::of(&error, &self.secrets).is_rate_limit() {
            return Err(error);
        }
        self.rate_limited().insert(name.to_owned(), Instant::now());
        let stored = async {
            let one_more = GetOptions::default().with_range(Some(0..bytes.len() as u64 + 1));
            self.store.get_opts(&path, one_more).await?.bytes().await
        };
        let is_stored = bytes.len() <= S3_COMPARED_BYTES_MAX && stored.await.is_ok_and(|stored| stored == *bytes);
        if is_stored { Ok(()) } else { Err(error) }
    }

    fn rate_limited(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        let mut names = self.rate_limited.lock().unwrap_or_else(PoisonError::into_inner);
        names.retain(|_, refused| refused.elapsed() < S3_RATE_LIMIT_COUNTS_FOR);
        names
    }

    /// The client for new writes.
    fn writer(&self) -> &AmazonS3 {
        self.checksummed.get().unwrap_or(&self.store)
    }

    /// Makes all later writes carry a checksum.
    fn use_checksums(&self) -> io::Result<()> {
        if self.checksummed.get().is_none() {
            let store = self.builder.clone().with_checksum_algorithm(Checksum::SHA256).build();
            let store = store.map_err(|error| S3Failure::of(&error, &self.secrets))?;
            self.checksummed.get_or_init(|| store);
        }
        Ok(())
    }
}

impl Bucket for S3Bucket {
    fn url(&self) -> &str {
        &self.url
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<ListedFile>> {
        let path = self.path_of(prefix);
        let listed = self.send(async || self.store.list_with_delimiter(Some(&path)).await)?;
        let file = |path: &ObjectPath, bytes| Some(ListedFile { name: path.filename()?.to_owned(), bytes });
        // Skip the empty placeholder object that S3 web consoles create to represent a folder.
        let objects = listed.objects.iter().filter(|object| object.location != path);
        let objects = objects.filter_map(|object| file(&object.location, Some(object.size)));
        Ok(listed.common_prefixes.iter().filter_map(|prefix| file(prefix, None)).chain(objects).collect())
    }

    fn read(&self, name: &str, range: Range<u64>) -> io::Result<(Bytes, u64)> {
        let path = self.path_of(name);
        let read = self.send(async || {
            let object = self.store.get_opts(&path, GetOptions::default().with_range(Some(range.clone()))).await?;
            let length = object.meta.size;
            Ok((object.bytes().await?, length))
        });
        match read.map_err(io::Error::from) {
            // S3 rejects any byte range on an empty object, so treat that error at offset 0 as an empty file.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && range.start == 0 => Ok((Bytes::new(), 0)),
            read => read,
        }
    }

    fn write(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let put = || self.send(async || self.put(name, &bytes).await);
        match put() {
            Err(failure) if failure.may_need_checksum() => {
                self.use_checksums()?;
                Ok(put()?)
            }
            written => Ok(written?),
        }
    }

    fn begin_upload(self: Arc<Self>, name: &str) -> io::Result<Box<dyn MultipartUpload>> {
        let path = self.path_of(name);
        Ok(Box::new(S3Upload::begin(self, path)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path_of(name);
        Ok(self.send(async || self.store.delete(&path).await)?)
    }

    fn is_rate_limited(&self, name: &str) -> bool {
        self.rate_limited().contains_key(name)
    }
}

impl fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl S3Upload {
    fn begin(bucket: Arc<S3Bucket>, path: ObjectPath) -> Result<S3Upload, S3Failure> {
        let store = bucket.writer().clone();
        let id = bucket.send(async || store.create_multipart(&path).await)?;
        Ok(S3Upload { bucket, path, store, id, parts: Vec::new(), bytes: 0, is_complete: false })
    }

    fn send_part(&self, index: usize, bytes: &Bytes) -> Result<PartId, S3Failure> {
        self.bucket.send(async || self.store.put_part(&self.path, &self.id, index, bytes.clone().into()).await)
    }

    /// True if the object exists with the length of this upload. No other upload uses its name.
    fn has_arrived(&self) -> bool {
        let first_byte = || GetOptions::default().with_range(Some(0..1_u64));
        let found = self.bucket.send(async || self.store.get_opts(&self.path, first_byte()).await);
        found.is_ok_and(|object| object.meta.size == self.bytes)
    }
}

impl MultipartUpload for S3Upload {
    fn write_part(&mut self, index: usize, bytes: Bytes) -> io::Result<()> {
        let part = match self.send_part(index, &bytes) {
            // An upload declares its checksum algorithm when it begins.
            Err(failure) if failure.may_need_checksum() && self.parts.is_empty() => {
                self.bucket.use_checksums()?;
                *self = S3Upload::begin(Arc::clone(&self.bucket), self.path.clone())?;
                self.send_part(index, &bytes)?
            }
            part => part?,
        };
        self.parts.push((index, part));
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    fn complete(&mut self) -> io::Result<()> {
        self.parts.sort_by_key(|(index, _)| *index);
        let parts = || self.parts.iter().map(|(_, part)| part.clone()).collect();
        // This request is not idempotent: if the response to a successful attempt is lost, the next attempt is refused.
        if let Err(failure) =
            self.bucket.send(async || self.store.complete_multipart(&self.path, &self.id, parts()).await)
            && (failure.may_pass() || !self.has_arrived())
        {
            return Err(failure.into());
        }
        self.is_complete = true;
        Ok(())
    }
}

impl Drop for S3Upload {
    fn drop(&mut self) {
        let S3Upload { bucket, path, store, id, is_complete, .. } = self;
        // Only a rate limit is waited out, also by a cancelled job. An outage has usually caused the abort.
        let abort = async || match store.abort_multipart(path, id).await {
            Err(error) if S3Failure::of(&error, &bucket.secrets).is_rate_limit() => Err(error),
            aborted => Ok(aborted.map_err(|error| S3Failure::of(&error, &bucket.secrets))),
        };
        if !*is_complete && let Err(failure) | Ok(Err(failure)) = bucket.send_with(&RetryPolicy::brief(), abort) {
            let error = io::Error::from(failure);
            tracing::warn!(target: "rondo::backups::s3", url = bucket.url, %error, "cannot abort a multipart upload; use a bucket lifecycle rule to remove its parts");
        }
    }
}

fn is_endpoint(url: &str) -> bool {
    let has_host = |uri: hyper::Uri| uri.host().is_some_and(|host| !host.is_empty());
    (url.starts_with("http://") || url.starts_with("https://")) && url.parse().is_ok_and(has_host)
}

/// Checks that the environment provides S3 access keys or an IAM role. Without either, the S3 library would fall back
/// to the instance metadata service. That fallback requires the user's explicit opt-in.
fn check_credentials(builder: &AmazonS3Builder) -> Result<(), String> {
    let has = |key| builder.get_config_value(&key).is_some_and(|value| !value.is_empty());
    let has_keys = has(Key::AccessKeyId) && has(Key::SecretAccessKey);
    let has_role = has(Key::WebIdentityTokenFile) && has(Key::RoleArn)
        || has(Key::ContainerCredentialsRelativeUri)
        || has(Key::ContainerCredentialsFullUri) && has(Key::ContainerAuthorizationTokenFile)
        || std::env::var(INSTANCE_ROLE).is_ok_and(|value| value == "1");
    if !has_keys && !has_role {
        return Err(format!(
            "there are no credentials for S3; set {KEYS} (for an installed node in /etc/rondo/s3.env), or {INSTANCE_ROLE}=1"
        ));
    }
    // Validate the access key, token and region. The S3 library puts them into an HTTP header, and panics on invalid
    // characters.
    let values = [Key::AccessKeyId, Key::Token, Key::Region].map(|key| builder.get_config_value(&key));
    if values.iter().flatten().any(|value| !value.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err("the S3 access key ID, session token or region is invalid: an AWS_ variable contains a space, a \
            line break or another invalid character"
            .to_owned());
    }
    Ok(())
}
