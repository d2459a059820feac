# A three-node cluster for trying Trimaran on one machine. `docker compose up` builds the image and starts it, and the
# dashboard is then at http://127.0.0.1:2379/ui. See docs/start/install.md.
name: trimaran

x-node: &node
  image: localhost/trimaran:0.3.0
  pull_policy: never
  # A member that has been removed from the cluster exits with status 0, so it is not restarted.
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {core: 0}
  healthcheck:
    test: [CMD, trimaran, ctl, endpoint, health]
    interval: 5s
    start_period: 1m

# This cluster has no TLS or passwords (INSECURE), so the host and all containers on its network have full access.
x-initial-member: &initial-member
  <<: *node
  environment:
    TRIMARAN_INSECURE: "true"
    TRIMARAN_INITIAL_CLUSTER: n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380

x-extra-member: &extra-member
  <<: *node
  profiles: [five]
  environment:
    TRIMARAN_INSECURE: "true"
    TRIMARAN_JOIN: n1:2379,n2:2379,n3:2379

services:
  n1:
    <<: *initial-member
    # All nodes share one image, so only this service builds it.
    build: .
    command: server --name n1 --address n1
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["n1:/var/lib/trimaran"]
  n2:
    <<: *initial-member
    command: server --name n2 --address n2
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["n2:/var/lib/trimaran"]
  n3:
    <<: *initial-member
    command: server --name n3 --address n3
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["n3:/var/lib/trimaran"]
  n4:
    <<: *extra-member
    command: server --name n4 --address n4
    volumes: ["n4:/var/lib/trimaran"]
  n5:
    <<: *extra-member
    command: server --name n5 --address n5
    volumes: ["n5:/var/lib/trimaran"]

volumes:
  n1:
  n2:
  n3:
  n4:
  n5:
