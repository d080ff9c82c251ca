# Three nodes with a little work, Prometheus and Grafana, to look at: docker compose -f grafana/compose.yaml up --build
# The cluster is secured as docs/secure.md says: a cluster key, TLS, and a user for each program. http://localhost:3000 shows the dashboards.
# For https://localhost:7602, the page of n1, and https://localhost:7603/v1/kv/default/key-1, a value, make yourself a user:
#   docker compose -f grafana/compose.yaml exec n1 rondo user create me --all-rights
# `docker compose -f grafana/compose.yaml kill n2`, and the dashboards say so. Only this machine reaches the ports.

name: rondo

x-node: &node
  # Built once, by `key`, and never asked of a registry.
  image: rondo
  pull_policy: never
  # unready-seconds (2), drain-seconds (20), and then what is left to be made durable.
  stop_grace_period: 60s
  depends_on: { key: { condition: service_completed_successfully } }
  # For commands in the container, which need no login here.
  environment: { RONDO_CLUSTER_KEY_FILE: /run/cluster/key, RONDO_ADMIN: /var/lib/rondo/admin.sock }
  entrypoint: [sh, -c]
  command:
    - >-
      exec rondo serve --data=/var/lib/rondo --name=$$HOSTNAME --rack=$$HOSTNAME --join=n1:7601,n2:7601,n3:7601 --shards=1
      --peer-listen=0.0.0.0:7601 --peer-advertise=$$HOSTNAME:7601
      --listen=0.0.0.0:7600 --advertise=$$HOSTNAME:7600 --admin-listen=0.0.0.0:7602 --http-listen=0.0.0.0:7603
      --http-hosts=$$HOSTNAME

x-task: &task
  image: rondo
  pull_policy: never
  # It hands the files to the users of the other containers.
  user: "0:0"
  entrypoint: [sh, -ec]
  healthcheck: { disable: true }

services:
  # Makes the cluster key, once.
  key:
    <<: *task
    build: ..
    pull_policy: build
    volumes: ["cluster:/run/cluster"]
    command:
      - |
        umask 077
        [ -s /run/cluster/key ] || head -c 32 /dev/urandom | od -An -v -tx1 | tr -d ' \n' > /run/cluster/key
        chown -R 7600:7600 /run/cluster

  n1:
    <<: *node
    hostname: n1
    ports: ["127.0.0.1:7602:7602", "127.0.0.1:7603:7603"]
    volumes: ["cluster:/run/cluster:ro", "n1:/var/lib/rondo"]
  n2: { <<: *node, hostname: n2, volumes: ["cluster:/run/cluster:ro", "n2:/var/lib/rondo"] }
  n3: { <<: *node, hostname: n3, volumes: ["cluster:/run/cluster:ro", "n3:/var/lib/rondo"] }

  # Founds the cluster and creates the users, at the admin socket of n1.
  users:
    <<: *task
    depends_on: [n1, n2, n3]
    environment: { RONDO_ADMIN: /var/lib/rondo/admin.sock }
    volumes: ["logins:/run/rondo", "n1:/var/lib/rondo"]
    command:
      - |
        until rondo cluster status; do rondo cluster init || sleep 1; done
        create() {
          [ -s /run/rondo/$$1.password ] || { rondo user remove $$1 || true; rondo user create "$$@" > /run/rondo/$$1.password; }
        }
        create prometheus --monitor
        create work --write default
        rondo cluster ca > /run/rondo/ca.pem

  work:
    <<: *task
    depends_on: { users: { condition: service_completed_successfully } }
    environment: { RONDO_ADDR: "n1:7600,n2:7600,n3:7600", RONDO_USER: work, RONDO_CACERT: /run/rondo/ca.pem }
    volumes: ["logins:/run/rondo:ro"]
    command:
      - |
        export RONDO_PASSWORD=$$(cat /run/rondo/work.password)
        while true; do i=$$((i + 1)); rondo put key-$$((i % 1000)) "$$(date)" || true; rondo get key-$$((i * 7 % 1000)) || true; done > /dev/null 2>&1
    init: true

  prometheus:
    image: prom/prometheus:v3.5.0
    depends_on: { users: { condition: service_completed_successfully } }
    command: [--config.file=/etc/rondo/prometheus.yml, --storage.tsdb.retention.time=32d]
    volumes: [".:/etc/rondo:ro", "logins:/run/rondo:ro"]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /dashboards/overview.json
    volumes:
      - ./provisioning:/etc/grafana/provisioning:ro
      - ./dashboards:/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]

volumes: { cluster: {}, logins: {}, n1: {}, n2: {}, n3: {} }
