# Three nodes with TLS on one machine; see docs/operating/deploying.md.
# After a change, `docker compose up -d` recreates all three at once. Name one node at a time.
name: quorate

x-container: &container
  image: quorate:0.4.0
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  mem_limit: 1g
  depends_on:
    certs: {condition: service_completed_successfully}
  environment:
    QUORATE_SERVE_FOLDER: /var/lib/quorate/data
    QUORATE_SERVE_NODES: db0:7000,db1:7000,db2:7000
    QUORATE_SERVE_LISTEN: 0.0.0.0:7000
    QUORATE_SERVE_TLS: /etc/quorate/certs
    QUORATE_SERVE_STATUS: 0.0.0.0:9464
    QUORATE_SERVE_BACKUP_FOLDER: /var/lib/quorate/backups
  healthcheck:
    # The image has no HTTP client. Any node's certificate may ask for the status.
    test:
      - CMD
      - quorate
      - status
      - --node=127.0.0.1:7000
      - --timeout=3
      - --ca=/etc/quorate/certs/ca.pem
      - --cert=/etc/quorate/certs/node-0.pem
      - --key=/etc/quorate/certs/node-0.key
    interval: 5s
    timeout: 5s
    start_period: 1m

services:
  # Makes the certificates once. The nodes get neither the CA's key nor the operator's.
  certs:
    <<: *container
    network_mode: none
    volumes: ["ca:/var/lib/quorate", "certs:/etc/quorate/certs"]
    entrypoint: [sh, -ec]
    command:
      - |
        test -e certs/ca.pem || quorate cert ca certs
        test -e certs/node-0.pem || quorate cert node certs 0 1 2
        test -e certs/operator.pem || quorate cert operator certs
        cp certs/ca.pem certs/node-* /etc/quorate/certs

  db0:
    <<: *node
    hostname: db0
    volumes: ["db0:/var/lib/quorate", "certs:/etc/quorate/certs:ro"]
    ports: ["127.0.0.1:9464:9464"]

  db1:
    <<: *node
    hostname: db1
    volumes: ["db1:/var/lib/quorate", "certs:/etc/quorate/certs:ro"]
    ports: ["127.0.0.1:9465:9464"]

  db2:
    <<: *node
    hostname: db2
    volumes: ["db2:/var/lib/quorate", "certs:/etc/quorate/certs:ro"]
    ports: ["127.0.0.1:9466:9464"]

  # The command as an operator: docker compose run --rm client status
  client:
    <<: *container
    profiles: [client]
    volumes: ["ca:/var/lib/quorate"]
    command: [shell]
    environment:
      QUORATE_NODE: db0:7000
      QUORATE_CA: certs/ca.pem
      QUORATE_CERT: certs/operator.pem
      QUORATE_KEY: certs/operator.key

volumes: {ca: {}, certs: {}, db0: {}, db1: {}, db2: {}}
