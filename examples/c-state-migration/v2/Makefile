SDK ?= ../../../sdk/c
OUT ?= checkpoint.wasm

include ../../c-archive/Makefile
