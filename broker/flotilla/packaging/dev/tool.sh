# shellcheck shell=bash
# What the replacements of Kafka's tools share. Each tool maps its options to a command of flotilla.

tool=${0##*/}
server=localhost:9092

refuse() {
    echo "error: $tool: $1" >&2
    exit 2
}

# Calls the tool's function `option NAME VALUE` for each option. Like Kafka's tools, it accepts -name, --name=value and
# the beginning of a name. In NAMES, an option that takes a value ends with a colon.
parse() { # NAMES ARGUMENT...
    local names="$1 bootstrap-server: broker-list: command-config:" typed name value known matches
    shift

    while [ $# -gt 0 ]; do
        typed=$1
        shift
        name=${typed#-}
        name=${name#-}
        name=${name%%=*}

        matches=()
        for known in $names; do
            if [ "${known%:}" = "$name" ]; then matches=("$known") && break; fi
            if [[ $known == "$name"* ]]; then matches+=("$known"); fi
        done
        if [[ $typed != -* || ${#matches[@]} -ne 1 ]]; then
            refuse "this image does not support $typed. Its options are: ${names//:/}. See also flotilla --help"
        fi

        value=''
        if [[ $typed == *=* ]]; then
            value=${typed#*=}
        elif [[ ${matches[0]} == *: ]]; then
            [ $# -gt 0 ] || refuse "$typed needs a value"
            value=$1
            shift
        fi

        case ${matches[0]} in
        bootstrap-server: | broker-list:) set_server "$value" ;;
        # Such a file configures a login or timeouts, and the node requires neither.
        command-config:) ;;
        *) option "${matches[0]%:}" "$value" ;;
        esac
    done
}

# An address may lack its host, as in :9092 and PLAINTEXT://:9092.
set_server() {
    server=$(echo ",$1" | sed -E 's|,[A-Za-z_]+://|,|g; s|,:|,localhost:|g; s|^,||')
}

client() { flotilla "$@" --bootstrap "$server"; }

# A setup container often starts before the broker, and Kafka's tools then wait.
wait_for_broker() { # SECONDS
    local deadline=$((SECONDS + $1)) error status
    while true; do
        error=$(client cluster-id 2>&1 >/dev/null) && return
        status=$?

        # The exit code 2 means an invalid address.
        if [ "$status" -eq 2 ] || [ "$SECONDS" -ge "$deadline" ]; then
            echo "$error" >&2
            exit "$status"
        fi
        sleep 0.5
    done
}

# Prints the name, the number of partitions and the replication factor of each topic that matches a regular expression.
topics() { # [PATTERN]
    client topic list | PATTERN="^(${1:-.*})\$" awk 'NR > 1 && $1 ~ ENVIRON["PATTERN"] { print $1, $2, $3 }'
}
