# A development cluster as one service, and a program in another container that uses it.
services:
  meridian:
    build: {context: ../.., dockerfile: deploy/Dockerfile, args: [RUST_IMAGE, DEBIAN_IMAGE, MERIDIAN_PROFILE]}
    command: [dev, --listen, 0.0.0.0, --seed, /keys.toml]
    volumes: ["./keys.toml:/keys.toml:ro,z"]

  app:
    image: ${APP_IMAGE:-curlimages/curl}
    depends_on:
      meridian: {condition: service_healthy}
    entrypoint: [sh, /app.sh]
    volumes: ["./app.sh:/app.sh:ro,z"]
