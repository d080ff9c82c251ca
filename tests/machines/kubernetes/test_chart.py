"""Tests of the Helm chart and the manifests. check-chart runs them against an API server without controllers."""

import base64
import itertools
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
import tomllib
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Object = dict[str, Any]

HERE = Path(__file__).resolve().parent
PACKAGING = HERE.parents[2] / "packaging"
CHART = PACKAGING / "helm/rondo"
MANIFEST = PACKAGING / "kubernetes.yaml"
MANUAL = PACKAGING.parent / "docs/kubernetes.md"
RELEASED = HERE / "released/0.6.0.yaml"
# The API server is older than 1.35.
LABELLED = "--set=zones.podsAreLabelled=true"
KINDS = "statefulsets,services,networkpolicies,poddisruptionbudgets,configmaps,podmonitors"
S3 = "s3://bucket/rondo?endpoint=https://s3.test:9000&region=one"
PEER = {"ipBlock": {"cidr": "10.1.0.0/16"}}
TOLERATION = {"key": "database", "operator": "Exists"}
EVERY_VALUE: Object = {
    "name": "db",
    "image": "registry.test:5000/rondo@sha256:" + "0" * 64,
    "imagePullSecrets": ["login"],
    "replicas": 5,
    "cores": 1,
    "cpuRequest": "500m",
    "memory": "3Gi",
    "storage": {"size": "2Ti", "className": "fast"},
    "zones": {"count": 5, "racks": False, "podsAreLabelled": True},
    "oneNodePerMachine": False,
    "nodeSelector": {"disk": "nvme"},
    "tolerations": [TOLERATION],
    "clusterKey": {"secretName": "own-key"},
    "tls": {"secretName": "own-certificate", "extraHosts": ["db.shop.test"]},
    "backups": {"s3": S3, "credentialsSecret": "s3-login", "every": "6h", "keep": "30d"},
    "monitoring": {"annotations": False, "podMonitor": {"secretName": "scraper", "labels": {"team": "a"}}, "from": []},
    "networkPolicy": {"clients": [PEER]},
    "clusterDomain": "inside.test",
    "serviceAccountName": "role",
    "seccompProfile": "rondo.json",
    "settings": 'connections-max = 1000000\n\n[[keyspace]]\nname = "carts"\n',
    "extraArgs": ["--log-format=json"],
}

namespaces = (f"test-{number}" for number in itertools.count())


def run(*words: str | Path, stdin: str = "", status: int = 0) -> str:
    """Returns the standard output, or the standard error of an expected failure."""
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=300)
    if done.returncode != status:
        raise AssertionError(f"{words} exited with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr}")
    return done.stderr if status else done.stdout


def setUpModule() -> None:
    """Registers PodMonitor, without the schema of the Prometheus operator."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "podmonitors.monitoring.coreos.com"},
        "spec": {
            "group": "monitoring.coreos.com",
            "scope": "Namespaced",
            "names": {"kind": "PodMonitor", "plural": "podmonitors"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }
    run("kubectl", "create", "-f-", stdin=json.dumps(definition))
    run("kubectl", "wait", "--for=condition=Established", "--timeout=2m", "crd/podmonitors.monitoring.coreos.com")


class InNamespace(unittest.TestCase):
    """Gives each test a namespace that enforces the strictest standard of pod security."""

    def setUp(self) -> None:
        self.namespace = next(namespaces)
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.create(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace, "labels": labels}},
            *({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": it}} for it in ("default", "role")),
        )

    def kubectl(self, *words: str | Path, stdin: str = "", status: int = 0) -> str:
        return run("kubectl", "--namespace", self.namespace, *words, stdin=stdin, status=status)

    def create(self, *objects: Object) -> None:
        self.kubectl("create", "-f-", stdin="\n".join(map(json.dumps, objects)))

    def get(self, *words: str) -> Any:
        return json.loads(self.kubectl("get", *words, "-ojson"))

    def objects(self) -> dict[str, Object]:
        return {f"{it['kind']}/{it['metadata']['name']}": it for it in self.get(KINDS)["items"]}

    def helm(
        self, verb: str, *flags: str, values: Object | None = None, release: str = "rondo", status: int = 0
    ) -> str:
        words = ("helm", verb, release, str(CHART), "--namespace", self.namespace, "--values=-", *flags)
        return run(*words, stdin=json.dumps(values or {}), status=status)

    def install(self, *flags: str, release: str = "rondo") -> str:
        """Installs without the Job, which would never finish here."""
        return self.helm("install", LABELLED, "--set=setupJob=false", *flags, release=release)

    def upgrade(self, *flags: str, status: int = 0) -> str:
        return self.helm("upgrade", LABELLED, "--set=setupJob=false", *flags, status=status)

    def hooks(self, verb: str, values: Object | None = None, release: str = "rondo") -> dict[str, Object]:
        """The hooks that Helm would run, by kind, as the API server accepts them."""
        plan = json.loads(self.helm(verb, LABELLED, "--dry-run=server", "-ojson", values=values, release=release))
        accept = ("create", "--dry-run=server", "-ojson", "-f-")
        return {it["kind"]: json.loads(self.kubectl(*accept, stdin=it["manifest"])) for it in plan.get("hooks") or []}

    def create_first_pod(self, name: str = "rondo") -> None:
        """Creates a claim and a pod as the controller of StatefulSets does."""
        spec = self.get(f"statefulset/{name}")["spec"]
        pod, claim = spec["template"], spec["volumeClaimTemplates"][0]
        claim["metadata"]["name"] = f"data-{name}-0"
        pod["metadata"]["name"] = pod["spec"]["hostname"] = f"{name}-0"
        pod["metadata"]["labels"]["controller-revision-hash"] = f"{name}-0123456789"
        pod["spec"]["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}-0"}})
        self.create(claim, {"apiVersion": "v1", "kind": "Pod", **pod})

    def key(self) -> str:
        return base64.b64decode(self.get("secret/rondo")["data"]["cluster.key"]).decode()

    def node_settings(self, name: str) -> Object:
        """The settings that rondo derives from the first pod's arguments and configuration file."""
        objects = self.objects()
        arguments = "\n".join(objects[f"StatefulSet/{name}"]["spec"]["template"]["spec"]["containers"][0]["args"])
        for variable, value in {"POD": f"{name}-0", "NAMESPACE": self.namespace, "ZONE": "a", "CORES": "1"}.items():
            arguments = arguments.replace(f"$({variable})", value)
        if settings := objects.get(f"ConfigMap/{name}"):
            # rondo reads the certificate, so the API server's stands in for it.
            certificate = str(Path(os.environ["KUBECONFIG"]).with_name("server"))
            text = settings["data"]["rondo.toml"].replace("/run/secrets/rondo-tls/tls", certificate)
            (self.directory / "rondo.toml").write_text(text.replace(".crt", ".pem"))
            arguments = arguments.replace("/etc/rondo/settings", str(self.directory))
        key = self.directory / "cluster.key"
        key.touch(0o600)
        key.write_text("ab" * 32)
        return tomllib.loads(run(os.environ["RONDO"], *arguments.split(), "--cluster-key-file", key, "--print-config"))


def commands(job: Object) -> list[str]:
    pod = job["spec"]["template"]["spec"]
    return [" ".join(container["args"]) for container in pod.get("initContainers", []) + pod["containers"]]


def leaves(schema: Object, prefix: str = "") -> Iterator[str]:
    for name, inner in schema["properties"].items():
        if "properties" in inner:
            yield from leaves(inner, f"{prefix}{name}.")
        else:
            yield prefix + name


class Files(unittest.TestCase):
    def test_the_manifest_is_generated_from_the_chart(self) -> None:
        advice = "run: packaging/helm/print-manifest > packaging/kubernetes.yaml"
        self.assertEqual(MANIFEST.read_text(), run(PACKAGING / "helm/print-manifest"), advice)

    def test_the_chart_passes_its_linter(self) -> None:
        self.assertIn("0 chart(s) failed", run("helm", "lint", "--strict", CHART))

    def test_the_chart_has_the_version_of_the_program(self) -> None:
        version = re.split("[ +]", run(os.environ["RONDO"], "--version").strip())[1]
        self.assertIn(f"\nversion: {version}\nappVersion: {version}\n", (CHART / "Chart.yaml").read_text())
        self.assertIn(f"\nimage: rondo:{version}\n", (CHART / "values.yaml").read_text())

    def test_the_manual_names_every_value(self) -> None:
        manual = MANUAL.read_text()
        values = set(leaves(json.loads((CHART / "values.schema.json").read_text()))) - {"global"}
        self.assertEqual([value for value in values if f"`{value}`" not in manual], [])


class Values(InNamespace):
    def test_each_value_reaches_its_object(self) -> None:
        self.helm("install", "--no-hooks", values=EVERY_VALUE)
        self.create_first_pod("db")
        objects = self.objects()
        spec = objects["StatefulSet/db"]["spec"]
        pod, claim = spec["template"]["spec"], spec["volumeClaimTemplates"][0]["spec"]
        container = pod["containers"][0]
        self.assertEqual(spec["replicas"], 5)
        self.assertEqual((claim["resources"]["requests"]["storage"], claim["storageClassName"]), ("2Ti", "fast"))
        self.assertEqual(container["image"], EVERY_VALUE["image"])
        self.assertEqual(container["resources"]["requests"], {"cpu": "500m", "memory": "3Gi"})
        self.assertEqual(container["resources"]["limits"], {"cpu": "1", "memory": "3Gi"})
        self.assertEqual(container["envFrom"], [{"secretRef": {"name": "s3-login"}}])
        self.assertEqual(pod["imagePullSecrets"], [{"name": "login"}])
        self.assertEqual((pod["nodeSelector"], pod["tolerations"]), ({"disk": "nvme"}, [TOLERATION]))
        self.assertEqual(pod["serviceAccountName"], "role")
        self.assertEqual(pod["securityContext"]["seccompProfile"]["localhostProfile"], "rondo.json")
        self.assertEqual(pod["topologySpreadConstraints"][0]["minDomains"], 5)
        self.assertNotIn("affinity", pod)
        self.assertNotIn("prometheus.io/scrape", spec["template"]["metadata"]["annotations"])
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        secrets = {mounts[it["name"]]: it["secret"]["secretName"] for it in pod["volumes"] if "secret" in it}
        self.assertEqual(secrets, {"/run/secrets/rondo": "own-key", "/run/secrets/rondo-tls": "own-certificate"})

        rules = objects["NetworkPolicy/db"]["spec"]["ingress"]
        self.assertEqual(rules[1]["from"], [{"podSelector": {"matchLabels": {"db-client": "true"}}}])
        # No rule is left for the admin port: one without peers would admit everything.
        self.assertEqual([rule["from"] for rule in rules[2:]], [[PEER]])
        monitor = objects["PodMonitor/db"]
        endpoint = monitor["spec"]["podMetricsEndpoints"][0]
        self.assertEqual(monitor["metadata"]["labels"]["team"], "a")
        self.assertEqual(endpoint["basicAuth"]["password"], {"name": "scraper", "key": "password"})

        settings = self.node_settings("db")
        self.assertEqual(settings["join"], [f"db-{number}.db:7601" for number in range(5)])
        self.assertEqual((settings["rack"], settings["log-format"]), ("default", "json"))
        self.assertEqual(Path(settings["tls-key"]).name, "server.key")
        self.assertEqual(settings["connections-max"], 1000000)
        self.assertIn("carts", [keyspace["name"] for keyspace in settings["keyspace"]])
        for host in "db.shop.test", f"db-0.db.{self.namespace}.svc.inside.test", endpoint["tlsConfig"]["serverName"]:
            self.assertIn(host, settings["http-hosts"])

    def test_the_setup_job_can_start_where_the_first_node_runs(self) -> None:
        job = self.hooks("install", EVERY_VALUE)["Job"]
        self.assertEqual(commands(job), ["cluster init", "status", f"backup schedule --to={S3} --every=6h --keep=30d"])
        template = job["spec"]["template"]
        self.assertEqual(template["spec"]["tolerations"], [TOLERATION])
        self.assertEqual(template["spec"]["imagePullSecrets"], [{"name": "login"}])
        # With this label, the services and the disruption budget would take it for a node.
        self.assertNotIn("app", template["metadata"]["labels"])
        self.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "setup"}, "spec": template["spec"]})

    def test_zones_and_the_network_policy_can_be_turned_off(self) -> None:
        self.install("--set=zones.count=0,networkPolicy.enabled=false")
        objects = self.objects()
        self.assertNotIn("NetworkPolicy/rondo", objects)
        self.assertIn("PodDisruptionBudget/rondo", objects)
        self.assertNotIn("topologySpreadConstraints", objects["StatefulSet/rondo"]["spec"]["template"]["spec"])
        self.assertEqual(self.node_settings("rondo")["rack"], "default")

    def test_the_largest_cluster_with_the_longest_name_has_valid_pods(self) -> None:
        name = "n" * 52
        self.assertIn("Job", self.hooks("install", release=name))
        self.install("--set=replicas=100,cores=192", release=name)
        self.create_first_pod(name)
        self.assertEqual(len(self.node_settings(name)["join"]), 64)
        limits = self.get(f"pod/{name}-0")["spec"]["containers"][0]["resources"]["limits"]
        self.assertEqual(limits, {"cpu": "192", "memory": "192Gi"})

    def test_two_releases_share_a_namespace_even_if_yaml_reads_a_name_as_false(self) -> None:
        self.install()
        self.install(release="no")
        for name, found in self.objects().items():
            selector = found["spec"].get("selector") or found["spec"]["podSelector"]
            release = name.split("/")[1].removesuffix("-client")
            self.assertEqual(selector.get("matchLabels", selector), {"app": release})

    def test_helm_template_names_the_namespace_of_every_object(self) -> None:
        rendered = self.helm("template", values=EVERY_VALUE)
        self.assertEqual(rendered.count(f"\n  namespace: {self.namespace}\n"), rendered.count("\nkind: "))

    def test_bad_values_are_refused_with_advice(self) -> None:
        cases: list[tuple[Object, str]] = [
            ({"replicaCount": 5}, "replicaCount"),
            ({"replicas": 0}, "replicas"),
            ({"cores": 1.5}, "integer"),
            ({"name": "n" * 53}, "at most 52"),
            ({"name": "shop.db"}, "set `name`"),
            ({"memory": "8GB"}, "such as 8Gi"),
            ({"memory": "512Mi"}, "raise `memory`"),
            ({"cores": 16, "memory": "2Gi"}, "raise `memory`"),
            ({"storage": {"size": "100"}}, "such as 8Gi"),
            ({"tls": {"extraHosts": ["https://db.test"]}}, "without a scheme"),
            ({"extraArgs": ["--admin-listen=127.0.0.1:1"]}, "remove it"),
            ({"backups": {"s3": S3, "volumeClaim": "backups"}}, "set either"),
            ({"backups": {"s3": "/backups"}}, "s3://BUCKET/PREFIX"),
            ({"backups": {"s3": S3}}, "set backups.credentialsSecret"),
            ({"backups": {"every": "0 3 * * *"}}, "such as 6h"),
            ({"backups": {"every": "1d", "keep": "23h"}}, "at least until the next one"),
        ]
        for values, advice in cases:
            with self.subTest(values):
                self.assertIn(advice, self.helm("template", values=values, status=1))

    def test_racks_are_refused_where_pods_get_no_zone(self) -> None:
        self.assertIn("set zones.racks=false", self.helm("install", "--dry-run=server", status=1))
        self.assertNotIn("--rack", self.helm("install", "--dry-run=server", "--set=zones.racks=false"))


class Founding(InNamespace):
    def test_the_job_starts_although_helm_waits_and_no_pod_is_ready(self) -> None:
        failure = self.helm("install", LABELLED, "--wait", "--timeout=20s", status=1)
        self.assertIn("post-install", failure)
        self.assertEqual(commands(self.get("job/rondo-setup")), ["cluster init", "status"])

    def test_without_the_job_the_notes_have_its_commands(self) -> None:
        notes = self.install("--set=backups.volumeClaim=shared")
        self.assertIn("rondo cluster init\n", notes)
        self.assertIn("rondo backup schedule '--to=/backups/rondo' '--every=1h' '--keep=14d'", notes)
        self.assertEqual(self.get("jobs")["items"], [])

    def test_helm_template_creates_no_key_and_founds_no_cluster(self) -> None:
        rendered = self.helm("template", "--set=backups.volumeClaim=shared")
        self.assertNotIn("kind: Secret", rendered)
        self.assertNotIn('"init"', rendered)

    def test_an_upgrade_founds_no_cluster_even_without_volumes(self) -> None:
        self.install()
        self.assertEqual(self.hooks("upgrade"), {})

    def test_the_key_outlives_upgrade_rollback_and_reinstallation(self) -> None:
        self.install()
        self.create_first_pod()
        key = self.key()
        self.assertRegex(key, "^[0-9a-f]{64}\n$")
        self.upgrade("--set=image=rondo:next")
        run("helm", "rollback", "rondo", "1", "--namespace", self.namespace)
        run("helm", "uninstall", "rondo", "--namespace", self.namespace)
        self.assertEqual(self.hooks("install"), {})
        self.assertIn("has not founded a cluster", self.install())
        self.assertEqual(self.key(), key)

    def test_each_cluster_gets_another_key(self) -> None:
        self.assertNotEqual(self.hooks("install")["Secret"]["data"], self.hooks("install")["Secret"]["data"])

    def test_a_key_of_the_user_is_left_alone(self) -> None:
        self.assertEqual(list(self.hooks("install", {"clusterKey": {"secretName": "later"}})), ["Job"])
        self.kubectl("create", "secret", "generic", "rondo", "--from-literal=cluster.key=mine")
        self.assertEqual(list(self.hooks("install")), ["Job"])

    def test_a_lost_key_is_not_replaced(self) -> None:
        self.install()
        self.create_first_pod()
        self.kubectl("delete", "secret/rondo")
        self.assertIn("restore it", self.upgrade(status=1))
        run("helm", "uninstall", "rondo", "--namespace", self.namespace)
        self.assertIn("restore it", self.helm("install", LABELLED, status=1))

    def test_the_volumes_of_a_similar_name_do_not_count(self) -> None:
        self.install(release="rondo-2")
        self.create_first_pod("rondo-2")
        self.assertEqual(sorted(self.hooks("install")), ["Job", "Secret"])

    def test_a_namespace_that_helm_creates_counts_as_new(self) -> None:
        self.namespace = next(namespaces)
        self.install("--create-namespace")
        self.assertEqual(len(self.key()), 65)


class Upgrades(InNamespace):
    def test_the_manifest_of_the_last_release_is_upgraded_in_place(self) -> None:
        self.kubectl("apply", "-f", RELEASED)
        before = {name: found["metadata"]["uid"] for name, found in self.objects().items()}
        self.kubectl("apply", "-f", MANIFEST)
        after = self.objects()
        self.assertEqual({name: after[name]["metadata"]["uid"] for name in before}, before)
        self.assertEqual(self.node_settings("rondo")["listen"], "[::]:7600")
        self.create_first_pod()

    def test_helm_takes_over_a_cluster_of_the_released_manifest(self) -> None:
        self.kubectl("create", "secret", "generic", "rondo", "--from-literal=cluster.key=mine")
        self.kubectl("apply", "-f", RELEASED)
        before = self.get("statefulset/rondo")["metadata"]["uid"]
        self.helm("install", LABELLED, "--take-ownership", *force_conflicts(), "--timeout=20s")
        self.assertEqual((self.get("statefulset/rondo")["metadata"]["uid"], self.key()), (before, "mine"))
        self.assertEqual(self.node_settings("rondo")["listen"], "[::]:7600")

    def test_another_version_of_the_chart_changes_no_immutable_field(self) -> None:
        self.install()
        chart = shutil.copytree(CHART, self.directory / "rondo")
        (chart / "Chart.yaml").write_text("apiVersion: v2\nname: rondo\nversion: 99.0.0\nappVersion: 99.0.0\n")
        values = {key: value for key, value in EVERY_VALUE.items() if key not in ("name", "storage")}
        words = ("helm", "upgrade", "rondo", chart, "--namespace", self.namespace, "--no-hooks", "--values=-")
        run(*words, stdin=json.dumps(values))
        self.assertEqual(self.get("statefulset/rondo")["spec"]["replicas"], 5)

    def test_only_kubectl_scale_lowers_the_number_of_nodes(self) -> None:
        self.install()
        self.assertIn("cluster add --yes", self.upgrade("--set=replicas=4"))
        self.assertIn("set replicas=4", self.upgrade(status=1))
        self.kubectl("scale", "statefulset/rondo", "--replicas=3")
        self.upgrade()
        self.upgrade("--set=replicas=4", *force_conflicts())
        self.assertEqual(self.get("statefulset/rondo")["spec"]["replicas"], 4)

    def test_the_guard_refuses_fewer_nodes_from_a_manifest_or_a_rollback(self) -> None:
        self.kubectl("apply", "-f", PACKAGING / "kubernetes-guard.yaml")
        self.addCleanup(self.kubectl, "delete", "-f", PACKAGING / "kubernetes-guard.yaml")
        self.kubectl("apply", "-f", RELEASED)
        self.kubectl("scale", "statefulset/rondo", "--replicas=4")
        # The API server loads a policy some time after it has stored it.
        trial = ["kubectl", "--namespace", self.namespace, "apply", "--dry-run=server", "-f", str(MANIFEST)]
        deadline = time.monotonic() + 60
        while subprocess.run(trial, capture_output=True).returncode == 0 and time.monotonic() < deadline:
            time.sleep(0.2)
        self.assertIn("rondo has 4 replicas", self.kubectl("apply", "-f", MANIFEST, status=1))
        self.install(release="db")
        self.helm("upgrade", LABELLED, "--set=replicas=5", release="db")
        self.assertIn("db has 5 replicas", run("helm", "rollback", "db", "1", "--namespace", self.namespace, status=1))
        self.kubectl("scale", "statefulset/db", "--replicas=4")

    def test_other_volumes_need_a_new_statefulset(self) -> None:
        # The API server stores this size as 1Ti.
        self.install("--set=storage.size=1024Gi")
        self.upgrade("--set=storage.size=1024Gi")
        self.assertIn("set storage.size=1Ti", self.upgrade("--set=storage.size=2Ti", status=1))
        self.assertIn('className=""', self.upgrade("--set=storage.size=1Ti,storage.className=fast", status=1))
        # Without a garbage collector, --cascade=orphan would never end.
        self.kubectl("delete", "statefulset/rondo")
        self.upgrade("--set=storage.size=2Ti")
        claim = self.get("statefulset/rondo")["spec"]["volumeClaimTemplates"][0]
        self.assertEqual(claim["spec"]["resources"]["requests"]["storage"], "2Ti")

    def test_a_cluster_cannot_be_renamed(self) -> None:
        self.install()
        self.assertIn("set name=rondo", self.upgrade("--set=name=db,clusterKey.secretName=rondo", status=1))

    def test_the_schedule_waits_for_pods_that_can_reach_the_place(self) -> None:
        self.install()
        self.create_first_pod()
        values = {"backups": {"volumeClaim": "shared"}}
        self.assertEqual(self.hooks("upgrade", values), {})
        self.assertIn("not set yet", self.helm("upgrade", LABELLED, values=values))
        self.kubectl("delete", "pod/rondo-0", "pvc/data-rondo-0", "--wait=false")
        self.kubectl("patch", "pvc/data-rondo-0", '--patch={"metadata":{"finalizers":null}}')
        self.create_first_pod()
        job = self.hooks("upgrade", values)["Job"]
        self.assertEqual(commands(job), ["backup schedule --to=/backups/rondo --every=1h --keep=14d"])


def force_conflicts() -> list[str]:
    """Helm 4 changes a field that kubectl has set only with this flag. Helm 3 has no such flag."""
    return [] if run("helm", "version", "--short").startswith("v3.") else ["--force-conflicts"]


if __name__ == "__main__":
    unittest.main()
