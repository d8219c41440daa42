# A CA and five agents on one machine. Build the image (see Dockerfile), then run in this directory:
#
#   docker compose run --rm -T ca ca init --members 50
#   docker compose up --detach --wait ca
#   IFRIT_JOIN=$(docker compose exec -T ca ifrit ca invite --uses 5) docker compose up --detach --wait
#   docker compose exec -T node1 ifrit members
#
# Later starts need no invite. The members' identities are stored in the volumes, which
# `docker compose down` keeps unless you add `--volumes`.
name: ifrit

x-any: &any
  image: ifrit:0.4.0
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-agent: &agent
  <<: *any
  environment:
    # Use host names, because container addresses change.
    IFRIT_SEED_ADDR: node1:8301,node2:8301,node3:8301
    IFRIT_JOIN: ${IFRIT_JOIN:-}
    IFRIT_METRICS: 0.0.0.0:8390

services:
  ca:
    <<: *any
    command: [ca, serve]
    environment:
      IFRIT_CA_LISTEN: 0.0.0.0:8300
      IFRIT_CA_ADVERTISE: ca:8300
    volumes: ["ca:/var/lib/ifrit"]
    healthcheck:
      test: [CMD, ifrit, ca, list]
      interval: 10s
      timeout: 5s
      start_period: 10s
  node1:
    <<: *agent
    volumes: ["node1:/var/lib/ifrit"]
  node2:
    <<: *agent
    volumes: ["node2:/var/lib/ifrit"]
  node3:
    <<: *agent
    volumes: ["node3:/var/lib/ifrit"]
  node4:
    <<: *agent
    volumes: ["node4:/var/lib/ifrit"]
  node5:
    <<: *agent
    volumes: ["node5:/var/lib/ifrit"]

volumes:
  ca:
  node1:
  node2:
  node3:
  node4:
  node5:
