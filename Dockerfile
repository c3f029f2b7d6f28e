# Aedile container image: docker build -t aedile .
#
# The image contains the binary, the C library, CA certificates and time zone rules, but
# no shell. It runs as user 65532, and its root file system can be read-only.

# Both stages use the same Debian release, so that they have the same C library.
FROM rust:1.100-slim-trixie AS build
WORKDIR /src
COPY . .
# Cache downloads and build output between builds. Only /out is copied to the image.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo install --locked --path host/cli --root /out && mkdir /out/empty

FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /out/bin/aedile /usr/local/bin/aedile
# The mount point for a store. A new volume takes its owner from this directory. Keep it
# empty: Docker can fail when it copies contents into a volume for two containers at once.
COPY --from=build --chown=65532:65532 /out/empty /var/lib/aedile-data/store
USER 65532:65532
# Probes the admin listener at the address in AEDILE_ADMIN.
HEALTHCHECK --interval=10s --timeout=6s --start-period=5m --retries=3 \
    CMD ["/usr/local/bin/aedile", "probe"]
ENTRYPOINT ["/usr/local/bin/aedile"]
CMD ["run"]
