# A three-member cluster on one machine, with two optional extra members. See docs/start/install.md.
name: trimaran

x-node: &node
  image: localhost/trimaran:0.2.0
  pull_policy: never
  # A member that has been removed from the cluster exits with status 0, so it is not restarted.
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: 65536, core: 0}
  healthcheck:
    test: [CMD, trimaran, ctl, endpoint, health]
    interval: 5s
    start_period: 1m

x-settings: &settings
  TRIMARAN_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  TRIMARAN_LISTEN_PEER_URLS: http://0.0.0.0:2380
  # TLS is disabled, so the host and all containers on this network have full access.
  TRIMARAN_INSECURE: "true"

x-first: &first
  <<: *node
  environment:
    <<: *settings
    TRIMARAN_INITIAL_CLUSTER: n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380
    # Set this to let a removed node rejoin as a new member.
    TRIMARAN_JOIN: ${TRIMARAN_JOIN:-}

x-later: &later
  <<: *node
  profiles: [five]
  environment:
    <<: *settings
    TRIMARAN_JOIN: n1:2379,n2:2379,n3:2379

services:
  n1:
    <<: *first
    command: server --name n1 --advertise-client-urls http://n1:2379 --initial-advertise-peer-urls http://n1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["n1:/var/lib/trimaran"]
  n2:
    <<: *first
    command: server --name n2 --advertise-client-urls http://n2:2379 --initial-advertise-peer-urls http://n2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["n2:/var/lib/trimaran"]
  n3:
    <<: *first
    command: server --name n3 --advertise-client-urls http://n3:2379 --initial-advertise-peer-urls http://n3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["n3:/var/lib/trimaran"]
  n4:
    <<: *later
    command: server --name n4 --advertise-client-urls http://n4:2379 --initial-advertise-peer-urls http://n4:2380
    ports: ["127.0.0.1:42379:2379"]
    volumes: ["n4:/var/lib/trimaran"]
  n5:
    <<: *later
    command: server --name n5 --advertise-client-urls http://n5:2379 --initial-advertise-peer-urls http://n5:2380
    ports: ["127.0.0.1:52379:2379"]
    volumes: ["n5:/var/lib/trimaran"]

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
