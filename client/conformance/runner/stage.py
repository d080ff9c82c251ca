"""Performs the steps of one scenario. README.md describes them."""

import re
import signal
import time
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from urllib.parse import quote, unquote, unquote_to_bytes

import sites
from adapter import Adapter, Failure, Reply, Unsupported, eventually, fields_of, require, result_of
from frames import NAMES, change_id_offset, golden, token_vectors, without_choices
from ledger import Ledger
from real import FOUNDERS, RealCluster
from resources import Resources, check_connections, connections_by_node
from scripted import OTHER_CLUSTER, OWN_CLUSTER, VNODE_BITS, Request, ScriptedCluster
from scripted_registers import ScriptedRegisters
from shop import Shop

SCENARIOS = Path(__file__).resolve().parent.parent / "scenarios"
# Milliseconds, for commands without a timeout of their own: a busy machine must not make them fail.
TIMEOUT = 30_000
# Seconds. It is half of the longest timeout, which a step with `early` must not wait for.
EARLY = 30


class Stage:
    def __init__(self, adapter: Adapter, real: RealCluster) -> None:
        self._adapter, self._real = adapter, real
        self._scripted: ScriptedCluster | None = None
        self._scripted_sites: list[ScriptedCluster] = []
        self._real_sites: list[RealCluster] = []
        self._shop: Shop | None = None
        self._ledger: Ledger | None = None
        self._resources = Resources(adapter)
        self._rack = ""
        self._features: list[bytes] = []
        self._variables = {"scenarios": quote(str(SCENARIOS))}
        self._started: dict[str, list[Future[Reply]]] = {}

    def play(self, steps: list[tuple[int, str]]) -> None:
        try:
            for number, line in steps:
                try:
                    self._step(self._expand(line).split())
                    violations = [violation for nodes in self._scripted_sites for violation in nodes.violations]
                    require(not violations, "; ".join(violations))
                except Failure as failure:
                    clusters = [] if self._scripted else self._real_sites or [self._real]
                    logs = "".join(cluster.logs() for cluster in clusters)
                    raise Failure(f"{number}: {line}\n       {str(failure)[:8000]}{logs}") from None
        finally:
            self._resources.restore()
            if self._shop:
                self._shop.stop()
            if self._ledger:
                self._ledger.stop()
            for cluster in self._real_sites:
                cluster.close()
            for nodes in self._scripted_sites:
                for node in range(len(nodes.nodes)):
                    nodes.kill(node)
                nodes.has_ended.set()

    def _expand(self, line: str) -> str:
        line = re.sub(r"\$(\w+)", lambda name: self._variables[name[1]], line)
        line = re.sub(r"(\S+)\^(\d+)", lambda repeated: " ".join([repeated[1]] * int(repeated[2])), line)
        return re.sub(r"(\w)\*(\d+)", lambda repeated: repeated[1] * int(repeated[2]), line)

    def _step(self, words: list[str]) -> None:
        match words:
            case ["eventually", *step]:
                eventually(lambda: self._step(step))
            case ["repeat", count, *step]:
                for _ in range(int(count)):
                    self._step(step)
            case _ if ";" in words:
                for joined in " ".join(words).split(";"):
                    self._step(joined.split())
            case ["early", *step]:
                began = time.monotonic()
                self._step(step)
                require(time.monotonic() - began < EARLY, f"it took {time.monotonic() - began:.0f} s")
            case ["start", name, "many", count, *command]:
                numbered = [[word.replace("#", str(number)) for word in command] for number in range(int(count))]
                self._started[name] = [self._start(command) for command in numbered]
            case ["start", name, *command]:
                self._started[name] = [self._start(command)]
            case ["finish", name, "->", *expected]:
                for reply in [result_of(future) for future in self._started.pop(name)]:
                    self._compare(reply, expected)
            case ["until", name, "->", *expected]:
                eventually(lambda: self._compare(self._call(["next", f"as={name}"]), expected), pause=0)
            case _ if "->" in words:
                arrow = words.index("->")
                self._compare(self._call(words[:arrow]), words[arrow + 1 :])
            case ["increasing", *numbers]:
                require(list(map(int, numbers)) == sorted(set(map(int, numbers))), f"they are {numbers}")
            case ["scripted", *settings]:
                numbers_of = {"nodes": 1, "shards": 1, "replicas": 3, "policy": 1}
                numbers_of |= {name: int(value[0]) for name, value in fields_of(settings).items()}
                if "sites" in numbers_of:
                    site_count = numbers_of.pop("sites")
                    self._scripted_sites = sites.scripted_sites(site_count, **numbers_of)
                    self._name_sites([[node.address for node in nodes.nodes] for nodes in self._scripted_sites])
                else:
                    self._scripted_sites = [ScriptedCluster(cluster=OWN_CLUSTER, **numbers_of)]
                self._step(["site", "0"])
            case ["site", site] if self._scripted_sites:
                self._scripted = self._scripted_sites[int(site)]
                self._name_nodes([node.address for node in self._scripted.nodes])
            case ["site", site]:
                self._real = self._real_sites[int(site)]
            case ["real", "sites"]:
                self._real_sites = [self._real.new_site(site) for site in range(2)]
                for cluster in self._real_sites:
                    cluster.ensure_healthy()
                self._name_sites([list(map(cluster.address, range(FOUNDERS))) for cluster in self._real_sites])
                self._step(["site", "0"])
            case ["real"]:
                self._real.ensure_healthy()
                self._real.warm_up()
                self._name_nodes([self._real.address(node) for node in range(FOUNDERS)])
                self._variables["directory"] = quote(str(self._real.path))
            case ["connect", *settings]:
                self._rack = fields_of(settings).get("rack", [b""])[0].decode()
                listed = "$sites" if "sites" in self._variables else "$all"
                self._step(self._expand(f"eventually connect {listed} {' '.join(settings)} -> ok").split())
            case ["fresh"]:
                self._adapter.restart()
                # Go and the JVM raise their limit while they start, which would undo an earlier `files`.
                self._step(["connect"])
            case ["files", count]:
                self._resources.limit_files(int(count))
            case ["open", "files", most]:
                self._resources.check_files(int(most))
            case ["scatter", operation, count, "until", *step]:
                self._resources.scatter_until(operation, int(count), lambda: self._step(step))
            case ["scatter", operation, count]:
                self._resources.scatter(operation, int(count))
            case ["needs", feature]:
                if feature.encode() not in self._features:
                    raise Unsupported(feature)
            case _ if self._scripted:
                self._scripted_step(self._scripted, words)
            case _:
                self._real_step(words)

    def _scripted_step(self, nodes: ScriptedCluster, words: list[str]) -> None:
        match words:
            case ["reply", name, *behaviour]:
                nodes.next.setdefault(name, []).append(behaviour)
            case ["always", name, *behaviour]:
                nodes.always[name] = behaviour
            case ["release"]:
                nodes.release()
            case ["kill", node]:
                nodes.kill(int(node))
            case ["hang" | "resume" as verb, node]:
                nodes.nodes[int(node)].is_hung = verb == "hang"
            case ["refusing", node, *code]:
                nodes.nodes[int(node)].refusal = code
            case ["leave", node]:
                nodes.leave(int(node))
            case ["create", keyspace]:
                nodes.create_registers(keyspace)
            case ["epoch", epoch]:
                nodes.epoch = int(epoch)
            case ["undo", cursor]:
                nodes.feeds.undo(cursor)
            case ["replace", *indices]:
                nodes.replace(list(map(int, indices)) or nodes.members, OTHER_CLUSTER)
            case ["rejoin", node]:
                nodes.replace([int(node)], OWN_CLUSTER)
            case ["strangers", "are", "unused"]:
                names = {request.name for request in nodes.requests if request.cluster == OTHER_CLUSTER}
                require(names == {"HELLO"}, f"the other cluster has received {names or 'no HELLO'}")
            case ["role", role, term, *related]:
                sites.set_role(nodes, role, int(term), [self._scripted_sites[int(site)] for site in related])
            case ["facts", *facts]:
                sites.set_facts(nodes, dict(fact.split("=") for fact in facts), self._scripted_sites)
            case ["switch", site]:
                sites.switch(self._scripted_sites, self._scripted_sites[int(site)])
                self._step(["site", site])
            case ["is", "unused"]:
                require(not sites.requests_for_keys(nodes), f"it has received {sites.requests_for_keys(nodes)}")
            case ["served", *command]:
                before = len(sites.requests_for_keys(nodes))
                self._compare(self._call(command), ["ok"])
                require(before < len(sites.requests_for_keys(nodes)), "another site has served it")
            case ["since", term, epoch]:
                sites.check_since(nodes, int(term), int(epoch))
            case ["store"]:
                nodes.registers = ScriptedRegisters()
            case ["forget"]:
                nodes.requests.clear()
            case ["rate", name, burst, per_second]:
                requests = self._requests(name)
                millis = requests[-1].clock - requests[0].clock
                allowed = int(burst) + int(per_second) * millis / 1000
                require(len(requests) <= allowed, f"the nodes have received {len(requests)} in {millis} ms")
            case ["move", node]:
                nodes.kill(int(node))
                nodes.nodes[int(node)] = nodes.listen(int(node))
            case ["received", name, count]:
                received = len(self._requests(name))
                least, _, most = count.replace("+", f"..{received}").partition("..")
                require(int(least) <= received <= int(most or least), f"the nodes have received {received}")
            case ["items", count]:
                batches = [request.body[8 + 8 * request.body[2] :] for request in self._requests("BATCH_PUT")]
                items = len(self._requests("PUT")) + sum(int.from_bytes(body[:4], "little") for body in batches)
                require(items == int(count), f"the nodes have received {items} puts")
            case ["sent", name]:
                opcode, body = golden(name)
                sent = [without_choices(NAMES[opcode], request.body) for request in self._requests(NAMES[opcode])]
                require(without_choices(NAMES[opcode], body) in sent, f"they were {[body.hex(' ') for body in sent]}")
            case ["changes", count]:
                requests = [request for site in self._scripted_sites for request in site.requests]
                bodies = [request.body for request in requests if request.name == "CHANGE"]
                ids = {body[change_id_offset(body) :][:16] for body in bodies}
                require(len(ids) == int(count), f"the changes have {len(ids)} different ids")
            case ["copies", name]:
                requests = self._requests(name)
                contents = {request.body[8:] for request in requests}
                asked = {request.node for request in requests}
                require(len(contents) == 1 < len(asked), f"{len(contents)} different ones went to the nodes {asked}")
            case ["apart", name, millis]:
                first, second = self._requests(name)[-2:]
                require(second.clock - first.clock >= int(millis) - 1, f"{second.clock - first.clock} ms apart")
            case ["expiry", name, kind, millis]:
                body = self._requests(name)[-1].body
                expiry = body[2], int.from_bytes(body[8:16], "little")
                require(expiry == (int(kind), int(millis)), f"its kind and its milliseconds were {expiry}")
            case ["deadline", name, millis]:
                left = time_left(self._requests(name)[-1])
                require(int(millis) // 2 < left <= int(millis) + 1, f"the deadline was {left} ms ahead")
            case ["leaves", name, millis]:
                left = min(map(time_left, self._requests(name)))
                require(int(millis) <= left, f"a deadline was only {left} ms ahead")
            case ["connections", least, most]:
                check_connections([sum(connections_by_node(nodes))], int(least), int(most))
            case ["connections", "of", "each", "node", least, most]:
                check_connections(connections_by_node(nodes), int(least), int(most))
            case ["connections", "of", "node", node, least, most]:
                check_connections([connections_by_node(nodes)[int(node)]], int(least), int(most))
            case ["routes", *settings]:
                for keyspace, key, token in token_vectors():
                    eventually(partial(self._check_route, settings, keyspace, key, token >> 128 - VNODE_BITS))
            case ["only", node, *command]:
                before = len(nodes.requests)
                self._compare(self._call(command), ["ok"])
                asked = {request.node for request in nodes.requests[before:]}
                require(asked == {int(node)}, f"the requests went to the nodes {asked}")
            case ["spread", name, *command]:
                for number in range(20):
                    self._step([name, f"key=spread-{number}", *command, "->", "ok"])
            case _:
                raise Failure("unknown step")

    def _real_step(self, words: list[str]) -> None:
        match words:
            case ["kill", node]:
                self._real.signal(int(node), signal.SIGKILL)
            case ["hang", node]:
                self._real.signal(int(node), signal.SIGSTOP)
            case ["resume", node]:
                self._real.start(int(node))
                self._real.await_health(int(node))
            case ["rondo", *arguments, ">", file]:
                (self._real.path / file).write_bytes(self._real.command(arguments))
            case ["rondo", *arguments]:
                self._real.command(arguments)
            case ["ended", node]:
                self._real.await_end(int(node))
            case ["load", file]:
                self._variables[file] = quote((self._real.path / file).read_bytes().strip())
            case ["save", file, value]:
                (self._real.path / file).write_text(value)
            case ["copy", source, file]:
                (self._real.path / file).write_bytes((self._real.path / unquote(source)).read_bytes())
            case ["restart"]:
                self._real.ensure_healthy()
            case ["switches", times] if self._ledger:
                others = [cluster for cluster in self._real_sites if cluster is not self._real]
                sites.switch_back_and_forth([self._real, *others], int(times), self._ledger)
            case ["ledger", "open", name, *settings]:
                self._ledger = Ledger(self._adapter, name, "lossy" in settings)
            case ["ledger", "advances"] if self._ledger:
                self._ledger.advance()
            case ["ledger", "balances"] if self._ledger:
                self._ledger.verify()
            case ["shop", "open", cart]:
                self._shop = Shop(self._adapter, cart)
            case ["shop", "advances"] if self._shop:
                self._shop.advance()
            case ["shop", "has", "lost", "nothing"] if self._shop:
                self._shop.verify()
            case _:
                raise Failure("unknown step")

    def _check_route(self, settings: list[str], keyspace: str, key: bytes, vnode: int) -> None:
        name, is_retry = "GET" if "get" in settings else "PUT", "retry" in settings
        nodes, before = self._nodes(), len(self._requests(name))
        nodes.next[name] = [["refuse", "14"]] * is_retry
        self._compare(
            self._call([name.lower(), f"keyspace={keyspace}", f"key={quote(key, safe='')}", "value="]), ["ok"]
        )
        arrivals = [(request.node, request.shard) for request in self._requests(name)[before:]]
        route = nodes.route_of_get(keyspace, vnode, self._rack) if name == "GET" else nodes.preference_list(vnode)
        expected = [(node, vnode % nodes.shards) for node in route if not nodes.nodes[node].is_hung][: 1 + is_retry]
        if "nodes" in settings:
            arrivals = [(node, vnode % nodes.shards) for node, _ in arrivals]
        require(arrivals == expected, f"{keyspace}/{key[:20]!r} went to (node, shard) {arrivals}, not {expected}")

    def _start(self, command: list[str]) -> Future[Reply]:
        has_timeout = any(word.startswith("timeout=") for word in command)
        return self._adapter.start(" ".join(command if has_timeout else [*command, f"timeout={TIMEOUT}"]))

    def _call(self, command: list[str]) -> Reply:
        reply = result_of(self._start(command))
        if command[0] == "connect":
            self._features = reply["feature"]
        return reply

    def _compare(self, reply: Reply, expected: list[str]) -> None:
        said = f"the adapter replied: {reply.line}"
        require(reply.status == expected[0], said)
        for name, _, text in [word.partition("~") for word in expected if "~" in word]:
            values = reply[name.removeprefix("!")]
            require(values and (unquote_to_bytes(text) in values[0]) != name.startswith("!"), said)
        for name, values in fields_of([word for word in expected[1:] if "~" not in word]).items():
            if name.startswith("!"):
                require(not reply[name[1:]], said)
            elif values[0].startswith(b"@"):
                require(reply[name], said)
                self._variables[values[0][1:].decode()] = quote(reply[name][0], safe="")
            else:
                require(len(values) == len(reply[name]), said)
                require(all(got in value.split(b"|") for got, value in zip(reply[name], values, strict=True)), said)

    def _name_nodes(self, addresses: list[str]) -> None:
        self._variables |= {f"n{index}": address for index, address in enumerate(addresses)}
        self._variables["all"] = " ".join(f"address={address}" for address in addresses)

    def _name_sites(self, listed: list[list[str]]) -> None:
        for site, addresses in enumerate(listed):
            self._variables |= {f"site{site}": ",".join(addresses), f"first{site}": addresses[0]}
        self._variables["sites"] = " ".join(f"site={','.join(addresses)}" for addresses in listed)

    def _nodes(self) -> ScriptedCluster:
        assert self._scripted
        return self._scripted

    def _requests(self, name: str) -> list[Request]:
        return [request for request in self._nodes().requests if request.name == name]


def time_left(request: Request) -> int:
    """The milliseconds from the arrival of a request to its deadline, which are negative if that has passed."""
    return (int.from_bytes(request.body[4:8], "little") - request.clock + 2**31) % 2**32 - 2**31
