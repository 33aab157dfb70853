#!/bin/bash
# Compiler wrapper that adds libFuzzer's coverage counters. Cargo uses it for this package only, so dependencies are not rebuilt.
exec "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
  -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
  -Cllvm-args=-sanitizer-coverage-trace-compares
