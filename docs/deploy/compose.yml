# outboxd and a PostgreSQL to try it with. Build the image in a clone, with `docker build -f docs/deploy/Containerfile -t outboxd .`.
# Then put a copy of this file beside your folder `plugins`, and run `docker compose up`.
# The admin UI is at http://127.0.0.1:8787, and its password is the token below.
services:
  outboxd:
    image: outboxd
    # Built locally from the Containerfile.
    pull_policy: never
    environment:
      DATABASE_URL: postgres://postgres:shop@database/postgres
      OUTBOXD_ADMIN_TOKEN: choose-a-token
    configs:
      - source: outboxd.toml
        target: /etc/outboxd/outboxd.toml
    volumes:
      - ./plugins:/etc/outboxd/plugins:ro
    ports:
      - 127.0.0.1:8787:8787
    # Longer than relay.grace (25s).
    stop_grace_period: 40s
    restart: always

  # The relay waits until the database is up.
  database:
    image: docker.io/library/postgres:18
    environment:
      POSTGRES_PASSWORD: shop
    volumes:
      - database:/var/lib/postgresql

configs:
  outboxd.toml:
    content: |
      admin = "0.0.0.0:8787"
      admin_token = { env = "OUTBOXD_ADMIN_TOKEN" }

volumes:
  database:
