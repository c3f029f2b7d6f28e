# CLANG, SDK and OUT can be set, as in `make SDK=vendor/aedile-plugin`.
CLANG ?= clang
SDK ?= ../../sdk/c
OUT ?= archive.wasm

SOURCES = plugin.c
LAYER = $(SDK)/aedile.c $(SDK)/config.c $(SDK)/bindings/plugin.c
TYPE = $(SDK)/bindings/plugin_component_type.o

# Link without start files or an entry point, so the module imports only what it
# calls. The 64 KiB stack counts against the memory limit.
FLAGS = --target=wasm32-wasi -Oz -Wall -Wextra $(EXTRA) -I$(SDK) -I. \
    -nostartfiles -Wl,--no-entry -Wl,--gc-sections -Wl,--strip-debug -Wl,-z,stack-size=65536

$(OUT): $(SOURCES) $(LAYER) $(TYPE) manifest.json
	$(CLANG) $(FLAGS) $(SOURCES) $(LAYER) $(TYPE) -o $@

.PHONY: clean
clean:
	rm -f $(OUT)
