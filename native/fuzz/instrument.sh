#!/bin/sh
# RUSTC_WORKSPACE_WRAPPER of `npm run fuzz`: this workspace's crates tell libFuzzer which edges they
# take and what they compare. Cargo keeps them apart from the ordinary build.
case " $* " in *" --target "*) ;; *) exec "$@" ;; esac
exec "$@" -Copt-level=2 -Cdebug-assertions -Cpasses=sancov-module \
  -Cllvm-args=-sanitizer-coverage-level=3 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
  -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares
