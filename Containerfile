# Build with `docker build -f Containerfile -t hqueue .`. Podman needs `--format docker` to keep the health check.
FROM rust:1-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3
WORKDIR /src
COPY . .
RUN python3 scripts/lib/package/notices.py "$(rustc --print host-tuple)" >THIRD-PARTY-NOTICES
RUN cargo install --locked --path cli --profile dist --root /out

FROM debian:bookworm-slim
# Webhooks need the CAs, and the health check needs curl.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --no-create-home --home-dir /var/lib/hqueue hqueue \
    && install -d -o hqueue -g hqueue -m 0750 /var/lib/hqueue
COPY --from=build /out/bin/hqueue /usr/local/bin/hqueue
COPY --from=build /src/LICENSE /src/hbase/NOTICE /src/THIRD-PARTY-NOTICES /usr/share/doc/hqueue/
USER 10001:10001
WORKDIR /var/lib/hqueue
VOLUME /var/lib/hqueue
EXPOSE 9190 9191
HEALTHCHECK --interval=10s --start-period=60s CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:9191/readyz"]
ENTRYPOINT ["hqueue"]
CMD ["standalone", "--data", "/var/lib/hqueue", "--security", "/etc/hqueue/security", "--listen", "0.0.0.0:9190", "--http", "0.0.0.0:9191"]
