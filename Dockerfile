# Aedile container image: docker build -t aedile .
#
# The image contains the binary, the C library and CA certificates, but no shell.
# It runs as user 65532 and writes only its cache of compiled plugins.

FROM rust:1.95-slim-bookworm AS build
WORKDIR /src
COPY . .
# Cache downloads and build output between builds. Only /out is copied to the image.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo install --locked --path host/cli --root /out

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /out/bin/aedile /usr/local/bin/aedile
USER 65532:65532
# Probes the admin listener at the address in AEDILE_ADMIN.
HEALTHCHECK --interval=10s --timeout=6s --start-period=5m --retries=3 \
    CMD ["/usr/local/bin/aedile", "probe"]
ENTRYPOINT ["/usr/local/bin/aedile"]
CMD ["run"]
