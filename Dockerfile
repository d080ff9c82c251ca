# A node in a container. docs/install.md, "Containers", has the options.
#   docker build -t rondo .
#   docker run --stop-timeout 60 --network host -v rondo:/var/lib/rondo rondo

# Not the slim image: glommio's build asks for git.
FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked -p rondo && strip --strip-debug -o /usr/local/bin/rondo target/dist/rondo

FROM debian:bookworm-slim
COPY --from=build /usr/local/bin/rondo /usr/local/bin/
# A new volume takes over the owner and the mode of the directory that it covers.
RUN install -d -o 7600 -g 7600 -m 0700 /var/lib/rondo
USER 7600:7600
VOLUME /var/lib/rondo
EXPOSE 7600 7601 7602 7603 6379
# It asks the node wherever its flags and settings have it listen. One that moves its data to other cores takes its time before it answers.
HEALTHCHECK --start-period=10m --interval=10s CMD ["rondo", "health"]
ENTRYPOINT ["rondo"]
CMD ["serve", "--data=/var/lib/rondo"]
