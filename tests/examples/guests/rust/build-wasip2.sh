#!/usr/bin/env bash
# Rebuilds wasip2.wasm; run it after changing this guest. The component is committed because
# building it without rustup's wasm32-wasip2 target means compiling the standard library.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd ../../../.. && pwd -P)
rustlib=$(rustc --print sysroot)/lib/rustlib
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target/guests}
export RUSTFLAGS="--remap-path-prefix=$root=/aedile --remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo"
flags=(--quiet --locked --release --target wasm32-wasip2)

if [ -d "$rustlib/wasm32-wasip2" ]; then
    cargo build "${flags[@]}"
else
    # Debian's compiler and wasi-libc, with rustup's wasm-component-ld.
    PATH=$rustlib/$(rustc --print host-tuple)/bin:$PATH
    CARGO_TARGET_WASM32_WASIP2_LINKER=wasm-component-ld RUSTC=/usr/bin/rustc RUSTC_BOOTSTRAP=1 \
        /usr/bin/cargo rustc "${flags[@]}" -Zbuild-std=std,panic_abort \
        -- -Clink-self-contained=no -L/usr/lib/wasm32-wasi
fi
install -m 644 "$CARGO_TARGET_DIR/wasm32-wasip2/release/contract.wasm" wasip2.wasm
