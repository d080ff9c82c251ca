# A node in a container. docs/install.md, "Containers", has the options.
#   docker build -t rondo .
#   docker run --stop-timeout 60 --network host -v rondo:/var/lib/rondo rondo

# Not the slim image: glommio's build asks for git.
FROM rust:1.95-bookworm AS build
# The commit that `rondo --version` shows: --build-arg RONDO_REVISION=$(git rev-parse --short=8 HEAD)
ARG RONDO_REVISION
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked -p rondo -p rondo-loadgen && \
    strip --strip-debug -o /tmp/rondo target/dist/rondo && \
    strip --strip-debug -o /tmp/rondo-loadgen target/dist/rondo-loadgen && \
    sh packaging/lay-out-image.sh /tmp/rondo /

# `cargo xtask dist` builds this stage on an empty base, with a static program. So it must not run anything.
FROM debian:bookworm-slim
COPY --from=build /files/ /
# A new volume takes over the owner and the mode of the directory that it covers.
COPY --from=build --chown=7600:7600 /volume/ /var/lib/
ENV PATH=/usr/local/bin:/usr/bin:/usr/sbin:/bin
USER 7600:7600
VOLUME /var/lib/rondo
EXPOSE 7600 7601 7602 7603 6379
# It asks the node wherever its flags and settings have it listen. One that moves its data to other cores takes its time before it answers.
HEALTHCHECK --start-period=10m --interval=10s CMD ["rondo", "health"]
ENTRYPOINT ["rondo"]
CMD ["serve", "--data=/var/lib/rondo"]
