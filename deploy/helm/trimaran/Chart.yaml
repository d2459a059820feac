apiVersion: v2
name: trimaran
description: A fault-tolerant, replicated key-value store for etcd, ZooKeeper and Consul clients
type: application
# Both versions follow the one in Cargo.toml.
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
keywords: [etcd, zookeeper, consul, raft, paxos, coordination]
