# Three Regions on this machine, behind one endpoint: docker compose -f deploy/compose.yaml up -d --wait
# examples/compose.md shows how to use them.
name: meridian

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-build: &build
  context: ..
  dockerfile: deploy/Dockerfile
  # Each is taken from the environment if it is set there.
  args: [RUST_IMAGE, DEBIAN_IMAGE, MERIDIAN_COMMIT, MERIDIAN_PROFILE]

x-tools: &tools
  <<: *hardened
  build:
    <<: *build
    target: tools
  user: "65532:65532"

x-node: &node
  <<: *hardened
  build: *build
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    # All volumes of this trial are on one file system.
    MERIDIAN__BACKUP__REQUIRED: "false"
  depends_on:
    setup: {condition: service_completed_successfully}

services:
  # Makes certificates, keys and configuration at the first start.
  setup:
    <<: *tools
    # It hands the files over to the user of the Regions.
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    network_mode: none
    entrypoint: [sh, /setup, "${COMPOSE_PROJECT_NAME}"]
    volumes:
      - ./compose/setup:/setup:ro,z
      - cluster:/cluster
      - authority:/authority
      - us-east-1-config:/regions/us-east-1
      - eu-west-1-config:/regions/eu-west-1
      - ap-southeast-1-config:/regions/ap-southeast-1

  us-east-1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-us-east-1
    networks: [regions, us-east-1]
    volumes:
      - us-east-1-config:/etc/meridian:ro
      - us-east-1-data:/var/lib/meridian
      - us-east-1-backups:/var/backups/meridian

  eu-west-1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-eu-west-1
    networks: [regions, eu-west-1]
    volumes:
      - eu-west-1-config:/etc/meridian:ro
      - eu-west-1-data:/var/lib/meridian
      - eu-west-1-backups:/var/backups/meridian

  ap-southeast-1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME}-ap-southeast-1
    networks: [regions, ap-southeast-1]
    volumes:
      - ap-southeast-1-config:/etc/meridian:ro
      - ap-southeast-1-data:/var/lib/meridian
      - ap-southeast-1-backups:/var/backups/meridian

  # Passes each request to the Region for which it is signed.
  endpoint:
    <<: *tools
    restart: unless-stopped
    entrypoint: [haproxy, -W, -db, -f, /haproxy.cfg]
    environment:
      PROJECT: ${COMPOSE_PROJECT_NAME}
    ports: ["127.0.0.1:${ENDPOINT_PORT:-8710}:8710"]
    networks: [default, us-east-1, eu-west-1, ap-southeast-1]
    volumes:
      - ./compose/haproxy.cfg:/haproxy.cfg:ro,z
      - authority:/authority:ro
    healthcheck:
      test: [CMD, meridian, health]
      interval: 2s
      start_period: 1m
    depends_on:
      setup: {condition: service_completed_successfully}

  # Creates the mirror's operator at the first start.
  mirror-setup:
    <<: *tools
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    entrypoint: [sh, /mirror-setup]
    networks: [us-east-1, eu-west-1, ap-southeast-1]
    volumes:
      - ./compose/mirror-setup:/mirror-setup:ro,z
      - cluster:/cluster:ro
      - mirror-operator:/operator
      - mirror:/mirror
    depends_on: [us-east-1, eu-west-1, ap-southeast-1]

  # Keeps a verified copy of every Region's audit log.
  mirror:
    <<: *tools
    restart: unless-stopped
    entrypoint: [meridian, audit, mirror, --cluster, /operator/present, --out, /mirror]
    networks: [us-east-1, eu-west-1, ap-southeast-1]
    volumes:
      - mirror-operator:/operator:ro
      - mirror:/mirror
    depends_on:
      mirror-setup: {condition: service_completed_successfully}

  # Runs one command of `meridian` as the cluster's operator.
  operator: &operator
    <<: *tools
    profiles: [operator]
    # It becomes the owner of the caller's directory, and still reads the Regions' volumes.
    user: "0:0"
    cap_add: [DAC_OVERRIDE, SETUID, SETGID]
    entrypoint: [sh, /operator]
    networks: [us-east-1, eu-west-1, ap-southeast-1]
    volumes:
      - ./compose/operator:/operator:ro,z
      - ./compose/console.cfg:/console.cfg:ro,z
      - cluster:/cluster
      - mirror:/mirror:ro
      - us-east-1-data:/data/us-east-1:ro
      - eu-west-1-data:/data/eu-west-1:ro
      - ap-southeast-1-data:/data/ap-southeast-1:ro
      - us-east-1-backups:/backups/us-east-1:ro
      - eu-west-1-backups:/backups/eu-west-1:ro
      - ap-southeast-1-backups:/backups/ap-southeast-1:ro

  # Runs `meridian console`, for a browser on this machine.
  console:
    <<: *operator
    environment:
      CONSOLE_PORT: ${CONSOLE_PORT:-8750}
    ports: ["127.0.0.1:${CONSOLE_PORT:-8750}:8710"]
    networks: [default, us-east-1, eu-west-1, ap-southeast-1]

  prometheus:
    <<: *hardened
    profiles: [monitoring]
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    restart: unless-stopped
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    networks: [default, us-east-1, eu-west-1, ap-southeast-1]
    volumes:
      - ./compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro,z
      - ./prometheus/meridian.rules.yml:/etc/prometheus/meridian.rules.yml:ro,z
      - prometheus:/prometheus

  grafana:
    profiles: [monitoring]
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    environment:
      # Visitors may only view, and no account with a known password exists.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/meridian.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PUBLIC_KEY_RETRIEVAL_DISABLED: "true"
    volumes:
      - ./compose/grafana-datasource.yml:/etc/grafana/provisioning/datasources/meridian.yml:ro,z
      - ./compose/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/meridian.yml:ro,z
      - ./grafana/meridian.json:/etc/grafana/dashboards/meridian.json:ro,z

networks:
  # The only link between Regions.
  regions: {internal: true}
  # Clients and operators reach each Region over a network of its own, also during a partition.
  us-east-1: {internal: true}
  eu-west-1: {internal: true}
  ap-southeast-1: {internal: true}

volumes:
  cluster:
  authority:
  mirror:
  mirror-operator:
  us-east-1-config:
  us-east-1-data:
  us-east-1-backups:
  eu-west-1-config:
  eu-west-1-data:
  eu-west-1-backups:
  ap-southeast-1-config:
  ap-southeast-1-data:
  ap-southeast-1-backups:
  prometheus:
