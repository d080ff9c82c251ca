# Three small nodes on one emulated machine.
image: rondo:old
cores: 1
cpuRequest: 100m
oneNodePerMachine: false
zones: { count: 1, podsAreLabelled: true }
storage: { size: 1Gi, className: local }
clusterDomain: test.example
backups: { volumeClaim: backups, every: 1d }
settings: |
  vnode-bits = 6

  [[keyspace]]
  name = "orders"
