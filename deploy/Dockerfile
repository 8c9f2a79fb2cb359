# The image of generators, their coordinator and refbroker's nodes. From the top of the repository:
#   docker build -f deploy/Dockerfile -t rmqbench .
# Go takes the version from Git, so build from the commit of the rmqbench that will use the image.
FROM --platform=$BUILDPLATFORM golang:1.26.10 AS build
ARG TARGETARCH
ENV GOCACHE=/cache/build GOMODCACHE=/cache/mod
WORKDIR /src
RUN --mount=type=bind --mount=type=cache,target=/cache \
    CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags='-s -w' -o /image/usr/local/bin/ \
        ./cmd/rmqbench ./cmd/refbroker ./cmd/mqadmin && \
    install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt && \
    install -d -m 1777 /image/tmp

# refbroker dev, for the tests of applications: see docs/guides/test-your-application.md. `make image-dev` builds it.
FROM scratch AS dev
COPY --from=build /image /
ENV PATH=/usr/local/bin HOME=/tmp REFBROKER_HOST=0.0.0.0 REFBROKER_ADVERTISE=127.0.0.1
USER 65532:65532
WORKDIR /tmp
EXPOSE 9876 10911 8081 9880
HEALTHCHECK --interval=1s --timeout=12s --retries=10 CMD ["refbroker", "ready"]
ENTRYPOINT ["refbroker", "dev"]

# A short run fetches a client's jars, verifies them, and compiles the adapter. The classes fit only this major version of Java.
# Exit code 98 says only that the machine was too busy for a valid measurement.
FROM maven:3.9.11-eclipse-temurin-17 AS clients
COPY --from=build /image/usr/local/bin /usr/local/bin
RUN export XDG_CACHE_HOME=/image/opt/cache && \
    for protocol in remoting grpc; do \
        rmqbench run --rate 10/s --duration 1s --driver client-java --set java.warmUp=false \
            --profile go-proxy --set protocol=$protocol --out "$(mktemp -d)" || [ $? = 98 ] || exit 1; \
    done

# The image for --driver client-java: see docs/guides/kubernetes.md. Add --target java to build it.
# The user owns the cache, so that an image on top of this one can compile the adapter for other jars.
FROM eclipse-temurin:17.0.16_8-jdk-noble AS java
COPY --from=build /image/usr/local/bin /usr/local/bin
COPY --from=clients --chown=65532:65532 /image/opt/cache /opt/cache
ENV HOME=/tmp XDG_CACHE_HOME=/opt/cache
USER 65532:65532
WORKDIR /tmp
ENTRYPOINT ["rmqbench"]

# The last stage is the default target.
FROM scratch
COPY --from=build /image /
ENV PATH=/usr/local/bin HOME=/tmp
USER 65532:65532
WORKDIR /tmp
ENTRYPOINT ["rmqbench"]
