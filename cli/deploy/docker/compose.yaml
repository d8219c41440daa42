# A CA and five agents on one machine. Run from the repository root, with
# F=cli/deploy/docker/compose.yaml:
#
#   docker compose -f $F build docker compose -f $F run --rm ca ca init --dir /var/lib/ifrit
#   --members 50 docker compose -f $F up -d ca export IFRIT_JOIN=$(docker compose -f $F exec -T ca
#   ifrit ca invite --dir /var/lib/ifrit --uses 5) docker compose -f $F up -d
#   docker compose -f $F exec node1 ifrit members --dir /var/lib/ifrit      # a moment later: 5 members, 5 live
#
# Afterwards, `docker compose -f $F up -d` restarts the same members without an invite.
name: ifrit

x-any: &any
  image: ifrit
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
    build:
      context: ../../..
      dockerfile: cli/deploy/docker/Dockerfile
    command: [ca, serve]
    environment:
      IFRIT_CA_LISTEN: 0.0.0.0:8300
      IFRIT_CA_ADVERTISE: ca:8300
    volumes: ["ca:/var/lib/ifrit"]
    healthcheck:
      test: [CMD, /usr/local/bin/ifrit, ca, list, --dir, /var/lib/ifrit]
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
