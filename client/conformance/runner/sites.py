"""The steps of a scenario that concern several sites."""

from dataclasses import replace

from adapter import eventually, require
from frames import change_id_offset
from ledger import Ledger
from real import RealCluster
from scripted import OWN_CLUSTER, ScriptedCluster
from scripted_site import READS, WRITES, since_offset


def scripted_sites(count: int, **settings: int) -> list[ScriptedCluster]:
    """A primary, and its standbys."""
    sites = [ScriptedCluster(cluster=OWN_CLUSTER + 10 * index, **settings) for index in range(count)]
    for nodes in sites:
        set_role(nodes, "standby", 0, sites[:1])
    set_role(sites[0], "primary", 0, sites[1:])
    return sites


def set_role(nodes: ScriptedCluster, role: str, term: int, related: list[ScriptedCluster]) -> None:
    clusters = [other.cluster for other in related]
    nodes.change_site(replace(nodes.site, role=role, term=term, related=clusters))


def set_facts(nodes: ScriptedCluster, facts: dict[str, str], sites: list[ScriptedCluster]) -> None:
    former = sites[int(facts["feeds"])].cluster if "feeds" in facts else None
    nodes.change_site(replace(nodes.site, facts=(int(facts.get("began", 0)), "separate" in facts, former)))


def switch(sites: list[ScriptedCluster], to: ScriptedCluster) -> None:
    former = next(nodes for nodes in sites if nodes.site.role == "primary")
    term, to.registers = former.site.term + 1, former.registers
    set_role(former, "standby", term, [to])
    set_role(to, "primary", term, [former])


def requests_for_keys(nodes: ScriptedCluster) -> list[str]:
    return [request.name for request in nodes.requests if request.name in READS + WRITES]


def check_since(nodes: ScriptedCluster, term: int, epoch: int) -> None:
    body = [request.body for request in nodes.requests if request.name == "CHANGE"][-1]
    since = int.from_bytes(body[change_id_offset(body) + 16 :][:8], "little")
    require(since == since_offset(term) + epoch, f"it was {since:#x}")


def switch_back_and_forth(sites: list[RealCluster], times: int, ledger: Ledger) -> None:
    """Begins at `sites[0]`, which is the standby."""
    for turn in range(times):
        standby = sites[turn % 2]
        eventually(lambda: standby.command(["standby", "status"]), pause=0.2)  # noqa: B023
        standby.command(["standby", "switch"])
        ledger.advance()
