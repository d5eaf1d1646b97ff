# An image with the static program `flotilla`, and nothing else to run. In the root of the repository:
#   docker build -f docs/deploy/Dockerfile -t flotilla .
# docs/install.md also shows how to build it without a registry.
FROM docker.io/library/rust:1-alpine AS build
RUN apk add --no-cache binutils musl-dev
WORKDIR /flotilla
COPY . .
# Under the names `broker` and `manager`, the program takes their commands and flags.
RUN cargo install --locked --profile dist --path broker/flotilla --root /static && strip /static/bin/flotilla && \
    ln -s flotilla /static/bin/broker && ln -s flotilla /static/bin/manager && mkdir /static/empty

FROM scratch
COPY --from=build /static/bin/ /usr/local/bin/
COPY --from=build --chown=900:900 /static/empty /data
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/flotilla/
ENV PATH=/usr/local/bin FLOTILLA_DATA=/data
USER 900:900
# Give each container a volume of its own, and never two containers the same one.
VOLUME /data
CMD ["flotilla", "serve"]
