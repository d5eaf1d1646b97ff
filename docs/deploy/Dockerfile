# An image with the static program `flotilla`, and nothing else to run. In the root of the repository:
#   docker build -f docs/deploy/Dockerfile --build-arg FLOTILLA_COMMIT="$(git rev-parse HEAD)" -t flotilla .
# docs/install.md also shows how to build it without a registry, and for another architecture.
FROM docker.io/library/rust:1-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends musl-tools python3 && \
    rustup target add "$(uname -m)-unknown-linux-musl"
WORKDIR /flotilla
COPY . .
# The build context has no .git, so `flotilla --version` needs this argument to print the commit.
ARG FLOTILLA_COMMIT
RUN broker/flotilla/packaging/release && mv target/packages/image/static /static

FROM scratch
# Under the names `broker` and `manager`, the program takes their commands and flags.
COPY --from=build /static/bin/ /usr/local/bin/
COPY --from=build --chown=900:900 /static/empty /data
COPY --from=build /static/doc/ /usr/share/doc/flotilla/
ENV PATH=/usr/local/bin FLOTILLA_DATA=/data
USER 900:900
# Give each container a volume of its own, and never two containers the same one.
VOLUME /data
CMD ["flotilla", "serve"]
