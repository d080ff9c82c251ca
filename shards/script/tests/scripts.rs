//! Scripts against the interpreter alone, good ones and bad ones.

use std::time::{Duration, Instant};

use rondo_redis::{KeyState, Moment, Protocol, Script, ScriptKey, ScriptSource, ScriptTask};
use rondo_script::Interpreter;
use rondo_script::limits::{MEMORY_BYTES_MAX, SCRIPTS_MAX};

/// An interpreter, and the key `k`.
#[derive(Default)]
struct World {
    interpreter: Interpreter,
    held: KeyState,
}

impl World {
    fn perform(&mut self, task: &ScriptTask) -> String {
        let moment = Moment { now: 1_000_000, ..Moment::default() };
        let mut key = ScriptKey { key: Some("k".into()), state: self.held.clone(), moment, write_error: None };
        let reply = self.interpreter.perform(task, &mut key, Protocol::Resp2);
        self.held = key.state;
        String::from_utf8_lossy(&reply).trim_end().replace("\r\n", " ")
    }

    fn run(&mut self, source: ScriptSource, arguments: &[&str]) -> String {
        let arguments = arguments.iter().map(|argument| argument.to_string().into()).collect();
        self.perform(&ScriptTask::Run(Script { source, key: Some("k".into()), arguments, is_read_only: false }))
    }

    fn eval(&mut self, text: &str, arguments: &[&str]) -> String {
        self.run(ScriptSource::Text(text.to_owned().into()), arguments)
    }

    fn set(&mut self, value: &str) {
        self.held.value = Some(value.to_owned().into());
    }
}

const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

#[test]
fn a_lock_is_released_by_its_owner_alone() {
    let mut world = World::default();
    world.set("ada");
    assert_eq!(world.eval(RELEASE, &["bob"]), ":0");
    assert_eq!(world.held.value.as_deref(), Some(&b"ada"[..]));
    assert_eq!(world.eval(RELEASE, &["ada"]), ":1");
    assert_eq!(world.held, KeyState::default());
}

#[test]
fn a_script_that_fails_has_changed_nothing() {
    let mut world = World::default();
    world.set("before");
    let said = world.eval("redis.call('set', KEYS[1], 'after') error('boo')", &[]);
    assert!(said.starts_with("-ERR user_script:1: boo script: ") && said.ends_with(", on @user_script:1."), "{said}");
    assert_eq!(world.held.value.as_deref(), Some(&b"before"[..]));
    // An error that the script returns is a reply like others.
    assert_eq!(world.eval("redis.call('set', KEYS[1], 'after') return redis.error_reply('no')", &[]), "-ERR no");
    assert_eq!(world.held.value.as_deref(), Some(&b"after"[..]));
}

#[test]
fn scripts_end_at_their_limits_whatever_they_catch() {
    let mut world = World::default();
    world.set("kept");
    for (text, error) in [
        ("while true do end", "-ERR the script runs for more than 100000 instructions"),
        ("while true do pcall(function() while true do end end) end", "-ERR the script runs for more than"),
        ("while true do pcall(pcall, function() while true do end end) end", "-ERR the script runs for more than"),
        ("while true do xpcall(function() while true do end end, function() while true do end end) end", "-ERR"),
        ("local function f() return f() end return f()", "-ERR the script runs for more than"),
        ("local function f() return 1 + f() end return f()", "-ERR"),
        ("local t = {} while true do t[#t + 1] = {} end", "-ERR the script needs more than 1048576 bytes of memory"),
        ("local s = 'x' while true do s = s .. s end", "-ERR the script needs more than 1048576 bytes of memory"),
        ("return string.rep('x', 1e9)", "the result of string.rep is too long"),
        ("local s = string.rep('x', 3e4) while true do local t = s .. 'y' end", "-ERR the script runs for more than"),
        ("while true do redis.pcall('set', KEYS[1], 'x') end", "-ERR the script runs for more than"),
        ("table.insert({}, -2147483648, 1)", "bad argument #2 to 'insert'"),
        ("return unpack({}, 1, 1e8)", "-ERR"),
        ("local t = {} t[1] = t return t", "-ERR reached lua stack limit"),
        ("local t = {'x'} for i = 1, 40 do t = {t, t} end return t", "-ERR the reply of a script has at most"),
        ("return string.match(string.rep('a', 99), string.rep('a*', 99) .. 'b')", "scripts of"),
        ("return ('a'):find('a*b')", "-ERR"),
        ("return (('a'):rep(10)):gsub('a', 'b')", "-ERR"),
    ] {
        let began = Instant::now();
        let said = world.eval(text, &[]);
        assert!(said.starts_with("-ERR") && said.contains(error), "{text}: {said}");
        assert!(began.elapsed() < Duration::from_secs(5), "{text}: {:?}", began.elapsed());
        assert_eq!(world.held.value.as_deref(), Some(&b"kept"[..]), "{text}");
    }
    assert_eq!(world.eval("return redis.call('get', KEYS[1])", &[]), "$4 kept", "others run as before");
}

#[test]
fn a_script_leaves_nothing_behind_for_the_next_run() {
    let mut world = World::default();
    for text in [
        "x = 1",
        "string.len = 1",
        "redis.call = 1",
        "getmetatable('').__index = nil",
        "setmetatable(string, {})",
        "setmetatable(redis, {})",
    ] {
        assert!(world.eval(text, &[]).starts_with("-ERR"), "{text}");
    }
    assert_eq!(world.eval("KEYS[1] = nil ARGV[3] = 'x' return #ARGV", &["a", "b"]), ":3");
    assert_eq!(world.eval("KEYS[1] = nil ARGV[3] = 'x' return #ARGV", &["a"]), ":1");
    assert_eq!(world.eval("return {KEYS[1], ('abc'):upper()}", &[]), "*2 $1 k $3 ABC");
}

#[test]
fn what_is_missing_is_named() {
    let mut world = World::default();
    for (text, error) in [
        ("return cjson.encode({})", "scripts of rondo have no 'cjson'"),
        ("return load('return 1')", "scripts of rondo have no 'load'"),
        ("return os.time()", "scripts of rondo have no 'os'"),
        ("return ('a'):match('a')", "scripts of rondo have no patterns: string.match is missing"),
        ("return missing", "Script attempted to access nonexistent global variable 'missing'"),
        ("return redis.call('lpush', KEYS[1], 1)", "ERR unknown command 'lpush': rondo has no lists"),
        ("return redis.call('get', 'other')", "CROSSSLOT a script may use one key in rondo"),
    ] {
        let said = world.eval(text, &[]);
        assert!(said.contains(error), "{text}: {said}");
    }
}

#[test]
fn scripts_are_kept_by_their_hash_until_others_need_the_room() {
    let mut world = World::default();
    let hash = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let by_hash = || ScriptSource::Hash(hash.to_uppercase().into());
    assert_eq!(world.run(by_hash(), &[]), "-NOSCRIPT No matching script. Please use EVAL.");
    assert_eq!(world.perform(&ScriptTask::Load("return 1".into())), format!("$40 {hash}"));
    assert_eq!(world.run(by_hash(), &[]), ":1");
    for number in 0..SCRIPTS_MAX {
        assert_eq!(world.eval(&format!("return {number}"), &[]), format!(":{number}"));
        if number == SCRIPTS_MAX / 2 {
            assert_eq!(world.run(by_hash(), &[]), ":1");
        }
    }
    assert_eq!(world.run(by_hash(), &[]), ":1", "it was used later than others");
    let first = "5a9f6fdd3c6ac3dd0b3ab1a7ecb5b4cb0a4e5f3c";
    let exists = ScriptTask::Exists(vec![hash.into(), first.into(), "short".into()]);
    assert_eq!(world.perform(&exists), "*3 :1 :0 :0");
    assert_eq!(world.perform(&ScriptTask::Flush), "+OK");
    assert_eq!(world.perform(&exists), "*3 :0 :0 :0");
}

#[test]
fn arguments_count_as_memory() {
    let mut world = World::default();
    let long = "x".repeat(MEMORY_BYTES_MAX);
    assert!(world.eval("return #ARGV[1]", &[&long]).starts_with("-ERR the script needs more than"));
    assert_eq!(world.eval("return #ARGV[1]", &[&long[..MEMORY_BYTES_MAX / 2]]), format!(":{}", MEMORY_BYTES_MAX / 2));
}
