# Builds the Trimaran image, with Docker (BuildKit) or Podman. By default it compiles the binary from source:
#
#   docker build --tag trimaran .
#
# To use a binary that is already built, as `cargo xtask dist` does, put it in a directory under the name `trimaran`:
#
#   docker build --tag trimaran --build-arg BINARY_FROM=prebuilt --build-context bin=DIRECTORY .

# The image that compiles the binary. It needs Rust, a C compiler, make and a static C library.
ARG RUST_IMAGE=docker.io/library/rust:1-bookworm
# The base of the final image. The default is empty, so it has no shell or CA certificates and needs a static binary.
ARG RUNTIME_IMAGE=scratch
# The stage that provides the binary: `source` or `prebuilt`.
ARG BINARY_FROM=source

FROM ${RUST_IMAGE} AS source
WORKDIR /src
COPY . .
# Without `--target`, the flag for static linking would also apply to procedural macros, which must be shared libraries.
RUN target=$(rustc --print host-tuple) && \
    RUSTFLAGS="-C target-feature=+crt-static" \
    cargo build --locked --release --features jemalloc --bin trimaran --target "$target" && \
    mv "target/$target/release/trimaran" /trimaran && \
    rm -r target

FROM scratch AS prebuilt
COPY --from=bin trimaran /trimaran

FROM ${BINARY_FROM} AS binary

# This stage runs no commands, so it can be built for any architecture without emulation.
FROM ${RUNTIME_IMAGE}
# The modes are explicit, because they would otherwise depend on the umask of whoever cloned or built the files.
COPY --chmod=644 LICENSE /LICENSE
COPY --chmod=755 --from=binary /trimaran /usr/bin/trimaran
# A new Docker volume takes its owner from the mount point. Copying an empty directory stands in for `mkdir`, and the
# parent is created separately so that it belongs to root.
COPY --chmod=755 deploy/image/empty /var/lib
COPY --chmod=755 --chown=65532:65532 deploy/image/empty /var/lib/trimaran

LABEL org.opencontainers.image.title=Trimaran org.opencontainers.image.licenses=Apache-2.0
# The data is in a subdirectory, because the root of a mounted volume may belong to another user.
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TRIMARAN_DATA_DIR=/var/lib/trimaran/data
USER 65532:65532
WORKDIR /var/lib/trimaran
VOLUME /var/lib/trimaran
EXPOSE 2379 2380
ENTRYPOINT ["trimaran"]
CMD ["server"]
