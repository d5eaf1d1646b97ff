"""The page of the settings of `flotilla serve`, and of the profiles of client commands."""

import re
from collections.abc import Iterator

from ..commands import Command, Option
from .markdown import code, prose, table

INTRODUCTION = """\
# Configuration

`flotilla serve` takes each setting from a config file, a variable or a flag. A variable overrides the file, and a flag
overrides both. The key `default-replicas` is the variable `FLOTILLA_DEFAULT_REPLICAS` and the flag
`--default-replicas`. Without any setting, it runs a single node on 127.0.0.1.

## The config file

`--config FILE` or `FLOTILLA_CONFIG` names the file; none is read by default. It is TOML without tables. This one, with
the ids 1, 2 and 3 on three machines, makes a cluster in which each process runs a broker and a manager:

```toml
id = 1
managers = ["101=node1.example.com", "102=node2.example.com", "103=node3.example.com"]
data = "/var/lib/flotilla"
certs = "/etc/flotilla/certs"
```

A relative path starts at the file's directory, and `~/` at the home directory. An unknown key is an error that names
its line and the nearest key. An empty variable counts as unset. `flotilla config check` takes the same file, variables
and flags, and prints each effective value with its source. [Deploy](../operate/deploy.md) has the steps around it.

The file and the variables also take [cluster configs](cluster-configs.md), under Kafka's names: `log.retention.ms` and
`FLOTILLA_LOG_RETENTION_MS`. An unknown variable gets a warning, and quotes around its value are dropped.

SIGHUP reads the file again. It applies the cluster configs, `log-level` and `cleaner-rate`, and logs which other
changed settings need a restart. If the file has an error, the node logs it and changes nothing. A change that
would delete records [waits for a confirmation](cluster-configs.md#a-config-file-that-deletes-records).

## Settings"""
VALUES = """\
## Values

The other commands read their flags and topic configs in the same way.

| kind | examples | rules |
|---|---|---|
| duration | `500ms`, `30s`, `5m`, `1h30m`, `7d`, `2w`, `6mo`, `1y`, `1.5 hours` | A number alone counts in the unit that the setting names. `mo` is 30 days and `y` 365; `M` is refused |
| size | `500k`, `10MB`, `1MiB`, `1.5G` | `k`, `M`, `G` and `T` are powers of 1000, and `Ki`, `Mi`, `Gi` and `Ti` powers of 1024. A number alone counts in the unit that the setting names |
| address | `node1:9092`, `node1`, `9092`, `[::1]:9092`, `http://node1:8001/` | A host alone gets the default port. A port alone is on 127.0.0.1, or on `bind` if `flotilla serve` listens on it. To listen on all interfaces, write `:9092`. A scheme is ignored: `https://` does not turn TLS on |
| list | `["a", "b"]`, `a,b`, `a, b` | The first form is for the file. In `managers`, Kafka's `ID@HOST` also works |
| boolean | `true`, `false`, `yes`, `no`, `on`, `off`, `1`, `0` | A setting of the kind `switch` takes no value as a flag |

Units may have any letter case. Numbers may have a decimal point, but no comma.

## Profiles

The commands that talk to a cluster take their addresses and credentials from a profile. Profiles are the tables of
`~/.config/flotilla/profiles.toml`, or of the file that `FLOTILLA_PROFILES` names. `XDG_CONFIG_HOME` replaces
`~/.config`.

```toml
[production]
bootstrap = ["node1.example.com", "node2.example.com"]
admin = ["node1.example.com", "node2.example.com"]
certs = "~/flotilla/certs"
user = "ann"
password-file = "~/flotilla/ann.password"
```

`--profile production` or `FLOTILLA_PROFILE=production` selects this one. Otherwise the table `default` applies, if
there is one. The programs `broker` and `manager` read neither profiles nor these variables.

A flag overrides the variables and the profile, and a variable overrides the profile. But a profile stands for one
cluster and one identity, so these rules apply:

- If a profile has `bootstrap` but not `admin`, `flotilla cluster` exits with 2 instead of asking 127.0.0.1. If it has
  only `admin`, the other commands do the same. A profile for the default port on 127.0.0.1 needs only one of the keys.
- If a variable would give a command another address or another login than `--profile NAME`, the command exits with 2.
  With `FLOTILLA_PROFILE`, the variable applies, and the command prints a warning.
- A login from a flag or a variable replaces the whole login of the profile.
- If a profile has a login, commands ignore `FLOTILLA_TOKEN_FILE`, and do not look for the admin token on this machine.
  If that profile also has `token-file`, `flotilla cluster` uses this token, and the other commands use the login."""  # noqa: E501
PROFILE_KEYS = {
    "bootstrap": "`--bootstrap`, the Kafka addresses of brokers",
    "admin": "`--http` of `flotilla cluster`, the HTTP addresses of managers",
    "certs": "`--certs`",
    "user": "`--user`. Without `password-file`, the command asks for the password",
    "password-file": "`--password-file`",
    "client-cert": "`--client-cert`",
    "client-key": "`--client-key`",
    "oauth-token-file": "`--oauth-token-file`",
    "token-file": "`--token-file`",
    "schema-registry": "`--schema-registry` of `consume` and `produce`",
    "schema-registry-login-file": "`--schema-registry-login-file`",
}


def page(serve: Command) -> Iterator[str]:
    yield INTRODUCTION
    yield table(("key", "variable", "value", "default", "meaning"), map(_row, settings(serve)))
    yield VALUES
    yield table(("key", "variable", "default for"), ((code(k), _variable(k), v) for k, v in PROFILE_KEYS.items()))


def settings(serve: Command) -> list[Option]:
    return [option for option in serve.options if option.flags[-1] not in ("--config", "--profile")]


def _row(option: Option) -> tuple[str, ...]:
    key = option.flags[-1].removeprefix("--")
    meaning, _, derived = option.meaning.partition(" Default: ")
    value = re.search(r"<(.*)>", option.syntax)
    kind = code(*option.values) or (code(value[1]) if value else "switch")
    # The help names other settings by their flags.
    default, meaning = (prose(text).replace("`--", "`").removesuffix(".") for text in (derived, meaning))
    return code(key), _variable(key), kind, code(option.default) or default, meaning


def _variable(key: str) -> str:
    return code("FLOTILLA_" + key.upper().replace("-", "_"))
