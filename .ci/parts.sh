# shellcheck shell=bash
# Runs the parts of .ci/long, and records which part has passed on which commit. It needs lib.sh.
#
# part GROUP NAME COMMAND...   declares a part. COMMAND calls `step` or `counted`, once or several times.
# run_parts ARGUMENT...        runs the parts that the command line selects. It calls `prepare` once for each commit.

records=${target:?}/long
names=()
declare -A group_of command_of

part() {
    names+=("$2")
    group_of[$2]=$1
    command_of[$2]=$(printf '%q ' "${@:3}")
}

usage() {
    cat <<END
usage: .ci/long [--since COMMIT] [--status] [GROUP | PART]...
  GROUP           run the group's parts that have not passed on this commit (default: all groups)
  PART            run this part, even if it has passed
  --since COMMIT  also skip the parts that have passed on COMMIT or later
  --status        run nothing, and list each part with its group and its last result
END
}

# A result does not count for a commit if the working tree has changes.
tested_commit() {
    printf '%s%s\n' "$(git rev-parse --short=8 HEAD)" "$([ -z "$(git status --porcelain)" ] || echo +changes)"
}

last_result() { # PART: prints its commit, its verdict, the numbers of passed and failed tests, and its seconds
    awk -v part="$1" '$1 == part { $1 = ""; last = $0 } END { print last }' "$records/results.tsv"
}

has_passed() { # PART SINCE
    local commit verdict
    read -r commit verdict _ <<<"$(last_result "$1")"

    [ "$verdict" = passed ] && [[ $commit$(tested_commit) != *+changes* ]] &&
        git merge-base --is-ancestor "$2" "$commit" 2>/dev/null && git merge-base --is-ancestor "$commit" HEAD
}

skip() { # REASON
    printf '%8d  SKIP  %s\n' "$SECONDS" "$1"
}

# A test that this machine cannot run has proved nothing about the commit.
has_no_skips() { # PART
    ! grep -E '^ *[0-9.]+ +SKIP ' "$records/$1.log"
}

# The first line stays the last result if the part is interrupted.
run_part() { # PART BUILT_COMMIT
    local commit=$2 begin=$SECONDS passed_before=${passed:?} failed_before=${failed:?} verdict=passed
    printf '%s\t%s\tunfinished\n' "$1" "$commit" >>"$records/results.tsv"

    eval "${command_of[$1]}" > >(tee "$records/$1.log")
    wait $!

    has_no_skips "$1" >/dev/null || step "$1: no test is skipped" has_no_skips "$1"

    [ "$failed" -eq "$failed_before" ] && [ "$passed" -gt "$passed_before" ] || verdict=FAILED
    [ "$commit" = "$(tested_commit)" ] || commit=${commit%+changes}+changes
    printf '%s\t%s\t%s\t%d\t%d\t%d\n' "$1" "$commit" "$verdict" $((passed - passed_before)) $((failed - failed_before)) \
        $((SECONDS - begin)) >>"$records/results.tsv"
}

# Fails unless all the parts have passed.
print_status() { # SINCE PART...
    local name commit verdict good bad seconds open=0 row='%-11s %-20s %-17s %-11s %7s %7s %8s\n'

    # shellcheck disable=SC2059
    printf "$row" GROUP PART COMMIT RESULT PASSED FAILED SECONDS
    for name in "${@:2}"; do
        read -r commit verdict good bad seconds <<<"$(last_result "$name")"
        # shellcheck disable=SC2059
        printf "$row" "${group_of[$name]}" "$name" "${commit:--}" "${verdict:-not run}" "$good" "$bad" "$seconds"
        has_passed "$name" "$1" || open=$((open + 1))
    done

    printf '%d of %d parts have passed since %s\n' $(($# - 1 - open)) $(($# - 1)) "$(git rev-parse --short=8 "$1")"
    [ "$open" -eq 0 ]
}

parts_of() { # GROUP | PART | all
    local name
    for name in "${names[@]}"; do
        if [[ $1 = all || $1 = "$name" || $1 = "${group_of[$name]}" ]]; then echo "$name"; fi
    done
}

refuse() { # MESSAGE
    echo "error: $1" >&2
    usage >&2
    exit 2
}

run_parts() {
    local since=HEAD is_status='' prepared='' words=() selected=() word name failed_before
    while [ $# -gt 0 ]; do
        case $1 in
        --since)
            since=$(git rev-parse --quiet --verify "${2:-}^{commit}") || refuse "--since needs a commit"
            shift
            ;;
        --status) is_status=1 ;;
        -h | --help) usage && exit ;;
        *)
            [ -n "$(parts_of "$1")" ] || refuse "$1 is not a group or a part: --status lists them"
            words+=("$1")
            ;;
        esac
        shift
    done

    for word in "${words[@]:-all}"; do
        mapfile -t -O "${#selected[@]}" selected < <(parts_of "$word")
    done
    mkdir -p "$records"
    touch "$records/results.tsv"
    if [ -n "$is_status" ]; then
        print_status "$since" "${selected[@]}"
        return
    fi

    for name in "${selected[@]}"; do
        if [[ " ${words[*]} " != *" $name "* ]] && has_passed "$name" "$since"; then
            echo "$name has already passed"
            continue
        fi
        # With an old program, a part would pass for a commit that it has not tested.
        if [ "$prepared" != "$(tested_commit)" ]; then
            prepared=$(tested_commit)
            failed_before=$failed
            prepare
            [ "$failed" -eq "$failed_before" ] || break
        fi
        run_part "$name" "$prepared"
    done
    [ $((passed + failed)) -eq 0 ] || finish
}
