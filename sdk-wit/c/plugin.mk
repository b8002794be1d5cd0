# Compiles a plugin. The plugin's Makefile sets KIND and then includes this file.
CC = clang
CFLAGS = -O2 -Wall -Wextra
SOURCES = plugin.c
COMPONENT = plugin.wasm

SDK_ROOT := $(dir $(lastword $(MAKEFILE_LIST)))
SDK := $(SDK_ROOT)src

# CJSON is the folder with cJSON.c and cJSON.h. If it is unset, the first build downloads
# CJSON_VERSION.
CJSON_VERSION ?= 1.7.15
CJSON_DOWNLOAD := $(SDK_ROOT).cache/cjson-$(CJSON_VERSION)
# The SDK of Millrace 0.1.0 bundled cJSON, which is still there if this SDK was copied over it.
CJSON ?= $(if $(wildcard $(SDK)/cJSON.c),$(SDK),$(CJSON_DOWNLOAD))
ifneq ($(CJSON),$(CJSON_DOWNLOAD))
ifneq ($(words $(wildcard $(CJSON)/cJSON.[ch])),2)
$(error CJSON is "$(CJSON)", which lacks cJSON.c or cJSON.h: name a folder with the source of cJSON, or unset CJSON to have it downloaded)
endif
endif

# The component linker ships with the Rust toolchain.
TOOLS = $(shell rustc --print sysroot)/lib/rustlib/$(shell rustc --print host-tuple)/bin
ifeq ($(wildcard $(TOOLS)/wasm-component-ld),)
$(error there is no wasm-component-ld in $(TOOLS): install Rust, or set TOOLS to the folder that has it)
endif

# A migrating plugin shares state.c with the stateful kind, which gets it from its own folder.
STATE = $(if $(filter migrating,$(KIND)),$(SDK)/stateful/state.c)

$(COMPONENT): $(SOURCES) $(wildcard $(SDK)/*.[ch] $(SDK)/$(KIND)/*) $(STATE) $(CJSON)/cJSON.c
	PATH="$$PATH:$(TOOLS):$(TOOLS)/gcc-ld" \
	$(CC) --target=wasm32-wasi -mexec-model=reactor -fuse-ld=$(TOOLS)/wasm-component-ld -Wl,--strip-debug \
	  $(CFLAGS) -DMR_$(KIND) -I$(SDK) -I$(SDK)/$(KIND) -I$(CJSON) $(filter %.c %.o,$^) -o $@

$(CJSON_DOWNLOAD)/cJSON.c:
	sh $(SDK_ROOT)fetch-cjson $(CJSON_VERSION) $(CJSON_DOWNLOAD)
