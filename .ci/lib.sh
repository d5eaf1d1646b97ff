# shellcheck shell=bash
# Steps for .ci/run, .ci/sim and .ci/long. The script continues after a step that fails.
#
# step NAME COMMAND...      runs a command and counts it as one passed or failed test.
# counted NAME COMMAND...   runs tests and adds up their results: cargo's lines "test result: ok. N passed; M failed", or a
#                           last line "N passed, M failed". If the command fails without such a line, counts one failure.
# finish                    prints the time of each step, then what failed, and as the last line "N passed, M failed".
#
# COMMAND can be a function. It runs without "set -e", so join its parts with "&&".

passed=0
failed=0
rows=()
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
touch "$logs/last"

run_step() { # NAME COMMAND...: sets status and seconds, leaves the output in $logs/step
    local begin=$SECONDS
    printf '\n=== %s\n' "$1"
    shift
    set +e
    "$@" </dev/null 2>&1 | tee "$logs/step"
    status=${PIPESTATUS[0]}
    set -e
    seconds=$((SECONDS - begin))
}

record() { # NAME PASSED FAILED
    passed=$((passed + $2))
    failed=$((failed + $3))
    local verdict=ok
    if [ "$3" -gt 0 ]; then
        verdict=FAILED
        reasons "$1" >>"$logs/last"
    fi
    rows+=("$(printf '%-8s %5d s  %6d passed %4d failed  %s' "$verdict" "$seconds" "$2" "$3" "$1")")
    printf -- '--- %s: %s, %d s\n' "$1" "$verdict" "$seconds"
}

# The lines of a failed step that say what failed, or else its last lines. Often only the end of a long output is kept.
reasons() { # NAME
    printf '\n%s\n' "$1"
    # The end-to-end tests end with one line for each failed test, which includes the reason.
    if grep -E '^FAILED .+ - ' "$logs/step" | tail -n 10 | grep .; then return; fi
    grep -A 3 -E '^ *[0-9.]+ +FAIL |^FAILED |^test .* FAILED$|panicked at|^error' "$logs/step" | head -n 40 | cut -c 1-300 | grep . || tail -n 15 "$logs/step"
}

step() {
    local status seconds
    run_step "$@"
    if [ "$status" -eq 0 ]; then record "$1" 1 0; else
        printf 'exit status %d\n' "$status"
        record "$1" 0 1
    fi
}

counted() {
    local status seconds good bad
    run_step "$@"
    read -r good bad < <(count "$logs/step")
    if [ "$status" -ne 0 ] && [ "$bad" -eq 0 ]; then
        printf 'exit status %d, but no test is reported as failed\n' "$status"
        bad=1
    elif [ "$status" -eq 0 ] && [ "$good" -eq 0 ]; then
        printf 'no test ran\n'
        bad=1
    fi
    record "$1" "$good" "$bad"
}

count() { # FILE: prints how many tests passed and failed
    awk '
        /^test result: / { cargo = 1; good += $4; bad += $6 }
        /^[0-9]+ passed, [0-9]+ failed$/ { last_good = $1; last_bad = $3 }
        END { if (cargo) print good + 0, bad + 0; else print last_good + 0, last_bad + 0 }
    ' "$1"
}

finish() {
    printf '\n=== all steps, %d s\n' "$SECONDS"
    printf '%s\n' "${rows[@]}"
    cat "$logs/last"
    printf '%d passed, %d failed\n' "$passed" "$failed"
    [ "$failed" -eq 0 ]
}

# The directory with cargo's output.
target=${CARGO_TARGET_DIR:-target}

one_core() { # COMMAND...: runs it on the first core that this process may use
    local cores
    cores=$(awk '/^Cpus_allowed_list/ { print $2 }' /proc/self/status)
    taskset -c "${cores%%[-,]*}" "$@"
}

# raft-core must build for WebAssembly. Without features or optimisation, that takes a few seconds.
core_for_wasm() {
    cargo build --locked -p raft-core --lib --target wasm32-unknown-unknown --config profile.dev.package.raft-core.opt-level=0
}

# raft-core must build alone: without std, with each feature, and with the oldest compiler that it supports.
core_alone() {
    local oldest
    oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1.0/p' raft-core/Cargo.toml)
    cargo check --locked -p raft-core --lib --target thumbv7em-none-eabi &&
        cargo check --locked -p raft-core --lib --target thumbv7em-none-eabi --features serde &&
        cargo check --locked -p raft-core --lib --target wasm32-unknown-unknown --all-features &&
        CARGO_TARGET_DIR="$target/oldest" cargo "+$oldest" check --locked -p raft-core --lib --features conformance &&
        CARGO_TARGET_DIR="$target/oldest" cargo "+$oldest" check --locked -p raft-core --lib &&
        CARGO_TARGET_DIR="$target/oldest" cargo "+$oldest" check --locked -p raft-core --lib --features serde
}

# "cargo test" has built most of what they need.
examples() {
    local name
    cargo build --locked --workspace --examples || return
    for name in three_replicas replace_a_replica backup_and_restore checked_host kv seats database; do
        "$target/debug/examples/$name" || return
    done
    timeout 600 python3 .ci/examples.d/kills.py "$target/debug/examples"
}
