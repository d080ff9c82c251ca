//! Runs valid and invalid scripts on the interpreter alone.

#[macro_use]
extern crate rondo_time_limit;

use rondo_redis::{KeyState, Moment, Protocol, Queued, Script, ScriptKey, ScriptSource, ScriptTask, ScriptTransaction};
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
        let mut key = ScriptKey { key: Some("k".into()), state: self.held.clone(), moment, ..ScriptKey::default() };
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
        ("while true do end", "-ERR the script exceeded its limit of 100000 instructions"),
        ("while true do pcall(function() while true do end end) end", "-ERR the script exceeded its limit"),
        ("while true do pcall(pcall, function() while true do end end) end", "-ERR the script exceeded its limit"),
        ("while true do xpcall(function() while true do end end, function() while true do end end) end", "-ERR"),
        ("local function f() return f() end return f()", "-ERR the script exceeded its limit"),
        ("local function f() return 1 + f() end return f()", "-ERR"),
        ("local t = {} while true do t[#t + 1] = {} end", "-ERR the script needs more than 1048576 bytes of memory"),
        ("local s = 'x' while true do s = s .. s end", "-ERR the script needs more than 1048576 bytes of memory"),
        ("return string.rep('x', 1e9)", "the result of string.rep is too long"),
        ("local s = string.rep('x', 3e4) while true do local t = s .. 'y' end", "-ERR the script exceeded its limit"),
        ("while true do redis.pcall('set', KEYS[1], 'x') end", "-ERR the script exceeded its limit"),
        ("table.insert({}, -2147483648, 1)", "bad argument #2 to 'insert'"),
        ("return unpack({}, 1, 1e8)", "-ERR"),
        ("local t = {} t[1] = t return t", "-ERR reached lua stack limit"),
        ("local t = {'x'} for i = 1, 40 do t = {t, t} end return t", "-ERR script reply exceeds the limit"),
        ("return string.match(string.rep('a', 99), string.rep('a*', 99) .. 'b')", "scripts of"),
        ("return ('a'):find('a*b')", "-ERR"),
        ("return (('a'):rep(10)):gsub('a', 'b')", "-ERR"),
    ] {
        let said = world.eval(text, &[]);
        assert!(said.starts_with("-ERR") && said.contains(error), "{text}: {said}");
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
        "table.insert(math, ARGV[1] or 1)",
        "table.insert(redis, 1, 'x')",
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

/// Without the sandbox's check, the first range ends the process if the C code of Lua is optimised.
#[test]
fn unpack_refuses_ranges_that_overflow() {
    let mut world = World::default();
    for (range, error) in [
        ("0, 2147483647", "too many results"),
        ("-2, '2147483647'", "too many results"),
        ("-2147483648, -1", "too many results"),
        ("-2147483648, 2147483647", "too many results"),
        ("0/0, 1", "too many results"),
        ("1, 1/0", "too many results"),
        ("2147483647, 2147483648", "index out of range"),
        ("-2147483649, -2147483648", "index out of range"),
        ("{}, 2147483647", "bad argument #2 to 'unpack'"),
    ] {
        let said = world.eval(&format!("return {{unpack({{}}, {range})}}"), &[]);
        assert!(said.starts_with(&format!("-ERR user_script:1: {error}")), "{range}: {said}");
    }
}

#[test]
fn wrapped_library_functions_return_what_lua_returns() {
    let mut world = World::default();
    for (text, reply) in [
        ("return {unpack({1, 2, 3})}", "*3 :1 :2 :3"),
        ("return {unpack({1, 2, 3}, '2')}", "*2 :2 :3"),
        ("return {select('#', unpack({1}, -1, 2)), select('#', unpack({1}, 2147483647, 0))}", "*2 :4 :0"),
        ("return {('abcabc'):find('bc')}", "*2 :2 :3"),
        ("return {('abcabc'):find('bc', -3)}", "*2 :5 :6"),
        ("return {('abc'):find('', 9)}", "*2 :4 :3"),
        ("return {string.find(1234, 3)}", "*2 :3 :3"),
        ("return {select('#', ('a.c'):find('.d', 1, true))}", "*1 :1"),
        ("local t = {3, 1, 2} table.sort(t) return t", "*3 :1 :2 :3"),
        ("local t = {3, 1, 2} table.sort(t, function(a, b) return a > b end) return t", "*3 :3 :2 :1"),
        ("return select(2, pcall(table.sort, {1, 'a'}))", "$37 attempt to compare string with number"),
        ("local t = {1, 2, 3} return {table.remove(t, 1), table.remove(t), #t}", "*3 :1 :3 :1"),
        ("return select('#', table.remove({1}, 4294967297))", ":0"),
        ("local t = {} for i = 1, 600 do t[i] = false end table.insert(t, 1, 7) return table.remove(t, 1)", ":7"),
        ("local t = {} for i = 1, 2000 do t[i] = i * 7919 % 2003 end table.sort(t) return t[1]", ":1"),
    ] {
        assert_eq!(world.eval(text, &[]), reply, "{text}");
    }
}

/// Without the limits each of these takes seconds or gigabytes, in far fewer instructions than a script may have.
#[test]
fn single_calls_and_instructions_obey_the_limits() {
    const TIME: &str = "the script exceeded its limit of 100 ms";
    const MEMORY: &str = "the script needs more than";
    const HOLES: &str = "a list with holes is too long";
    let copies = "local s, t = string.rep('\\0', 200000), {} for i = 1, 3000 do t[i] = s end";
    let indexes = (0..30).map(|power| format!("[{}] = 1", 1 << power)).collect::<Vec<_>>().join(", ");
    let sparse = format!("local t = {{{indexes}}} assert(#t == 2 ^ 29)");
    let mut world = World::default();
    world.set(&"x".repeat(500_000));
    for (text, expected) in [
        (format!("{copies} table.sort(t)"), TIME),
        (format!("{copies} while true do pcall(table.sort, t) end"), TIME),
        (format!("{copies} local less {}", "less = s < s ".repeat(300)), TIME),
        (format!("{sparse} table.sort(t, rawequal)"), "-ERR"),
        (format!("{sparse} table.sort(t, math.randomseed)"), "-ERR"),
        (format!("{sparse} table.insert(t, 1, 0)"), HOLES),
        (format!("{sparse} table.remove(t, 1)"), HOLES),
        (format!("{copies} redis.call('del', unpack(t))"), MEMORY),
        (format!("{copies} redis.log(redis.LOG_DEBUG, unpack(t)) return 1"), ":1"),
        ("local t = {} for i = 1, 3000 do t[i] = 'k' end redis.call('mget', unpack(t))".to_owned(), MEMORY),
    ] {
        let said = world.eval(&text, &[]);
        assert!(said.contains(expected), "{text}: {said}");
    }
    let (text, wanted) = ("a".repeat(500_000), "a".repeat(250_000) + "b");
    let said = world.eval("return ARGV[1]:find(ARGV[2], 1, true) or 0", &[&text, &wanted]);
    // Unoptimised code may need all the time for one linear search.
    assert!(said == ":0" || said.contains(TIME), "{said}");
}

#[test]
fn a_transaction_that_exceeds_its_limits_changes_nothing() {
    let mut world = World::default();
    world.set("before");
    let queued = |text: &str| {
        let source = ScriptSource::Text(text.to_owned().into());
        let script = Script { source, key: Some("k".into()), arguments: Vec::new(), is_read_only: false };
        Queued::Script(ScriptTask::Run(script).into())
    };
    for (text, limit) in [
        ("return string.rep('x', 200000)", "4194304 bytes of replies"),
        ("local s = string.rep('\\0', 100000) return s <= s", "1000 ms of CPU time"),
        ("local s = string.rep('\\0', 200000) while s <= s do end", "its limit of 100 ms"),
    ] {
        let mut commands = vec![queued(text); 100_000];
        commands.insert(0, queued("redis.call('set', KEYS[1], 'after')"));
        let transaction = ScriptTransaction { key: "k".into(), queued: commands, watched: None };
        let said = world.perform(&ScriptTask::Transaction(transaction));
        assert!(said.starts_with("-EXECABORT") && said.contains(limit), "{said:.200}");
        assert_eq!(world.held.value.as_deref(), Some(&b"before"[..]));
    }
}

/// One script for each kind of fault that `docs/spec/lua.md` lists as prevented.
#[test]
fn faults_known_from_other_servers_end_as_replies() {
    let mut world = World::default();
    let parameters = (0..150).map(|number| format!("p{number}")).collect::<Vec<_>>().join(", ");
    let varargs =
        format!("local function f(n, {parameters}, ...) return n == 0 and 0 or 1 + f(n - 1) end return f(50)");
    let bracket = "=".repeat(30_000);
    let absent = "bit cjson cmsgpack collectgarbage debug getfenv load loadstring newproxy rawset setfenv struct _G";
    for name in absent.split(' ') {
        assert!(world.eval(&format!("return {name}"), &[]).contains(&format!("have no '{name}'")), "{name}");
    }
    for (text, expected) in [
        (varargs.as_str(), ":50"),
        (&format!("return [{bracket}[x]{bracket}]"), "$1 x"),
        (&format!("return {}1", "(".repeat(30_000)), "-ERR Error compiling script"),
        ("\x1bLuaQ", "-ERR Error compiling script"),
        ("local t = {1} t[-2147483648] = 2 return t[-2147483648]", ":2"),
        ("local function f() table.sort({1, 2}, f) end f()", "-ERR"),
        ("local function f() return assert(pcall(f)) end f()", "-ERR"),
        ("return setmetatable({}, {__index = function() error('x') end})", "*0"),
        ("error(setmetatable({}, {__index = error, __tostring = error}))", "-ERR unknown error"),
        ("error({})", "-ERR unknown error"),
        ("error()", "-ERR"),
        ("setmetatable(1, {})", "-ERR"),
        ("return {getmetatable('') or 0, getmetatable(redis) or 0}", "*2 :0 :0"),
        ("local t = {} for i = 1, 7000 do t[i] = 'k' end return redis.call('exists', unpack(t))", ":0"),
        // One line each: `World::perform` would turn a line break into one blank, not two.
        ("return redis.error_reply('A b\\r\\n+OK')", "-A b  +OK"),
        ("return {ok = 'a\\r\\n+OK'}", "+a  +OK"),
        ("error('a\\r\\n+OK', 0)", "-ERR a  +OK"),
    ] {
        let said = world.eval(text, &[]);
        assert!(said.starts_with(expected), "{text:.100}: {said:.200}");
    }
}
