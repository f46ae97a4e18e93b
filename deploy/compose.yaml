# A four-node cluster on one machine, for development and testing. Run these commands in the directory of this file:
#   umask 077
#   firecloud new-secret > secret
#   echo "FIRECLOUD_SECRET=$(cat secret)" > .env
#   echo "FIRECLOUD_PASSWORD_HASH=$(firecloud new-password password)" >> .env
#   docker compose up --detach
# Log in as the user "default": REDISCLI_AUTH=$(cat password) redis-cli -p 7379
# The firecloud command needs the option --secret-file secret. Library clients use the secret that this command prints:
#   firecloud client-secret --secret-file secret
# Redis clients connect to localhost:7379 through 7382, and the web UI is at http://localhost:9808. Library clients and the
# firecloud command connect to localhost:8808 through 8811, or to node-0:8808 from a container on the same network.
x-node: &node
  image: ${FIRECLOUD_IMAGE:-firecloud:1.3.0}
  command: [serve]
  restart: on-failure
  read_only: true
  tmpfs: [/tmp]
  working_dir: /home/app
  stop_grace_period: 30s

x-settings: &settings
  FIRECLOUD__MEMBERS: node-0:8808,node-1:8808,node-2:8808,node-3:8808
  FIRECLOUD__CONTROL__PORT: "8908"
  FIRECLOUD__RESP__LISTEN: "*:7379"
  FIRECLOUD__HTTP__LISTEN: "*:9808"
  # To run without a login, replace the next line with FIRECLOUD__SECURITY__ANONYMOUS_ACCESS: write and FIRECLOUD__SECURITY__PROTECTED_MODE: "off".
  FIRECLOUD__SECURITY__USERS: default ${FIRECLOUD_PASSWORD_HASH:?add it to .env as shown at the top of this file} admin, clients - write
  FIRECLOUD__SECURITY__DERIVED_CLIENT_SECRET: "on"
  FIRECLOUD__SECURITY__SECRETS: ${FIRECLOUD_SECRET:?add it to .env as shown at the top of this file}

services:
  node-0:
    <<: *node
    environment: { <<: *settings, FIRECLOUD__NODE: 0 }
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:9808:9808", "127.0.0.1:8808:8808/udp"]
    volumes: ["node-0:/home/app"]
  node-1:
    <<: *node
    environment: { <<: *settings, FIRECLOUD__NODE: 1 }
    ports: ["127.0.0.1:7380:7379", "127.0.0.1:9809:9808", "127.0.0.1:8809:8808/udp"]
    volumes: ["node-1:/home/app"]
  node-2:
    <<: *node
    environment: { <<: *settings, FIRECLOUD__NODE: 2 }
    ports: ["127.0.0.1:7381:7379", "127.0.0.1:9810:9808", "127.0.0.1:8810:8808/udp"]
    volumes: ["node-2:/home/app"]
  node-3:
    <<: *node
    environment: { <<: *settings, FIRECLOUD__NODE: 3 }
    ports: ["127.0.0.1:7382:7379", "127.0.0.1:9811:9808", "127.0.0.1:8811:8808/udp"]
    volumes: ["node-3:/home/app"]

volumes:
  node-0:
  node-1:
  node-2:
  node-3:
