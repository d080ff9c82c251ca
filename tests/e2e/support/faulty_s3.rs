//! A small S3 server in memory, for which a test decides at each request what goes wrong.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::addresses::own_loopback_address;

pub type Objects = BTreeMap<String, Vec<u8>>;
type Rule = Box<dyn FnMut(&S3Request) -> Option<S3Fault> + Send>;
/// The status, further header lines, and the body.
type Response = (u16, String, Vec<u8>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum S3Fault {
    /// The request has no effect, and gets this status and error code. A gateway's answer has no code.
    Error(u16, &'static str),
    /// The request takes effect, and the connection is closed without an answer.
    LostAnswer,
    /// A listing has no entries. Other requests are not affected.
    EmptyListing,
}

pub struct S3Request {
    pub method: String,
    pub key: String,
    pub query: BTreeMap<String, String>,
    pub headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

pub struct FaultyS3 {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    objects: Objects,
    /// The parts of each upload by number. The index is the upload's ID.
    uploads: Vec<Option<BTreeMap<u32, Vec<u8>>>>,
    rule: Option<Rule>,
}

impl FaultyS3 {
    pub fn start() -> FaultyS3 {
        let listener = TcpListener::bind((own_loopback_address(), 0)).expect("a port");
        let server = FaultyS3 { address: listener.local_addr().expect("bound"), state: Arc::default() };
        let state = Arc::clone(&server.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
        server
    }

    /// The endpoint and the keys, so that clients query no other source for them.
    pub fn environment(&self) -> [String; 3] {
        let endpoint = format!("AWS_ENDPOINT_URL=http://{}", self.address);
        [endpoint, "AWS_ACCESS_KEY_ID=KEYIDOFTHETEST".to_owned(), "AWS_SECRET_ACCESS_KEY=secret-of-the-test".to_owned()]
    }

    /// Lets `rule` decide on the fault of each later request.
    pub fn set_rule(&self, rule: impl FnMut(&S3Request) -> Option<S3Fault> + Send + 'static) {
        self.state().rule = Some(Box::new(rule));
    }

    /// Sets a rule that refuses a request with 429 if it writes or deletes an object within a second of the last change
    /// of that object, as Google Cloud Storage does.
    pub fn limit_changes_of_each_name(&self) {
        let mut changed = BTreeMap::<String, Instant>::new();
        self.set_rule(move |request| {
            let is_of_upload = request.query.contains_key("uploadId");
            if !matches!((&*request.method, is_of_upload), ("PUT" | "DELETE", false) | ("POST", true)) {
                return None;
            }
            if changed.get(&request.key).is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
                return Some(S3Fault::Error(429, "SlowDown"));
            }
            changed.insert(request.key.clone(), Instant::now());
            None
        });
    }

    /// The number of multipart uploads that are neither complete nor aborted.
    pub fn open_uploads(&self) -> usize {
        self.state().uploads.iter().flatten().count()
    }

    pub fn objects(&self) -> Objects {
        self.state().objects.clone()
    }

    pub fn set_objects(&self, objects: &Objects) {
        self.state().objects.clone_from(objects);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no rule panics")
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = BufReader::new(stream);
    while let Some(request) = read_request(&mut input) {
        let mut state = state.lock().expect("no rule panics");
        let (status, headers, body) = match state.rule.as_mut().and_then(|rule| rule(&request)) {
            Some(S3Fault::Error(status, code)) => error(status, code),
            Some(S3Fault::LostAnswer) => {
                state.answer(request);
                return Ok(());
            }
            Some(S3Fault::EmptyListing) if request.query.contains_key("list-type") => list(&Objects::new(), ""),
            Some(S3Fault::EmptyListing) | None => state.answer(request),
        };
        drop(state);
        let head = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\netag: \"1\"\r\n{headers}\r\n", body.len());
        stream.write_all(&[head.as_bytes(), &body].concat())?;
    }
    Ok(())
}

fn read_request(input: &mut BufReader<&TcpStream>) -> Option<S3Request> {
    let lines: Vec<String> = input.lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut words = lines.first()?.split(' ');
    let (method, target) = (words.next()?.to_owned(), words.next()?.replace("%2F", "/"));
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let pair =
        |text: &str, by: &str| text.split_once(by).map_or((text.into(), String::new()), |(a, b)| (a.into(), b.into()));
    let headers: BTreeMap<String, String> = lines[1..].iter().map(|line| pair(line, ": ")).collect();
    let mut body = vec![0; headers.get("content-length").map_or(Some(0), |bytes| bytes.parse().ok())?];
    input.read_exact(&mut body).ok()?;
    let (key, query) = (pair(&path[1..], "/").1, query.split('&').map(|option| pair(option, "=")).collect());
    Some(S3Request { method, key, query, headers, body })
}

impl State {
    fn answer(&mut self, S3Request { method, key, query, headers, body }: S3Request) -> Response {
        let done = |body: String| (200, String::new(), body.into_bytes());
        if query.contains_key("list-type") {
            return list(&self.objects, query.get("prefix").map_or("", String::as_str));
        }
        if query.contains_key("uploads") {
            let id = self.uploads.len();
            self.uploads.push(Some(BTreeMap::new()));
            return done(format!(
                "<InitiateMultipartUploadResult><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
            ));
        }
        let upload = query.get("uploadId").map(|id| &mut self.uploads[id.parse::<usize>().expect("an upload's ID")]);
        match (&*method, upload) {
            (_, Some(None)) => return error(404, "NoSuchUpload"),
            ("PUT", Some(Some(parts))) => drop(parts.insert(query["partNumber"].parse().expect("a number"), body)),
            ("DELETE", Some(upload)) => *upload = None,
            (_, Some(upload)) => {
                self.objects.insert(key, upload.take().unwrap_or_default().into_values().collect::<Vec<_>>().concat());
                return done(
                    "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>".to_owned(),
                );
            }
            ("PUT", None) => drop(self.objects.insert(key, body)),
            ("DELETE", None) => drop(self.objects.remove(&key)),
            (_, None) => {
                return self.objects.get(&key).map_or(error(404, "NoSuchKey"), |found| read(found, &headers["range"]));
            }
        }
        done(String::new())
    }
}

fn read(object: &[u8], range: &str) -> Response {
    let (first, last) = range.trim_start_matches("bytes=").split_once('-').expect("a closed range");
    let [first, last] = [first, last].map(|number| number.parse::<usize>().expect("a number"));
    if object.len() <= first {
        return error(416, "InvalidRange");
    }
    let last = last.min(object.len() - 1);
    (206, format!("content-range: bytes {first}-{last}/{}\r\n", object.len()), object[first..=last].to_vec())
}

fn list(objects: &Objects, prefix: &str) -> Response {
    let row = |(key, object): (&String, &Vec<u8>)| {
        Some(match key.strip_prefix(prefix)?.split_once('/') {
            Some((name, _)) => format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"),
            None => format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                object.len()
            ),
        })
    };
    let mut rows: Vec<String> = objects.iter().filter_map(row).collect();
    rows.sort();
    rows.dedup();
    (200, String::new(), format!("<ListBucketResult>{}</ListBucketResult>", rows.concat()).into_bytes())
}

fn error(status: u16, code: &str) -> Response {
    let body = if code.is_empty() { "no route".to_owned() } else { format!("<Error><Code>{code}</Code></Error>") };
    (status, String::new(), body.into_bytes())
}
