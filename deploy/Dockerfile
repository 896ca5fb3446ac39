# An image with the program `bellwether`. docs/deploying.md says how to add your guests. Build it in the root of the repository:
#
#   docker build --file deploy/Dockerfile --tag bellwether .

FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# The profile `release` builds sooner, and makes a slightly slower program.
ARG PROFILE=dist
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo install --locked --path cli --profile "$PROFILE" --root /out

FROM docker.io/library/debian:bookworm-slim
LABEL org.opencontainers.image.title="bellwether" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0"
# The certificates are for stores, registries and the requests of guests.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --no-create-home --shell /usr/sbin/nologin bellwether \
    && install --directory --owner bellwether --group bellwether /var/cache/bellwether
COPY --from=build /out/bin/bellwether /usr/local/bin/bellwether
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/bellwether/

# A number, so that Kubernetes can tell that the user is not root.
USER 10001:10001
ENV XDG_CACHE_HOME=/var/cache/bellwether
EXPOSE 8080 9464
ENTRYPOINT ["bellwether"]
CMD ["serve", "--config", "/etc/bellwether/bellwether.toml", "--listen", "0.0.0.0:8080", "--metrics", "0.0.0.0:9464"]
