apiVersion: v2
name: rondo
description: A leaderless, thread-per-core key-value store. docs/kubernetes.md is the manual of this chart.
version: 0.6.0
appVersion: 0.6.0
