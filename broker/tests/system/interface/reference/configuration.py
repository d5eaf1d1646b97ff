"""The page of the settings of `flotilla serve`, and of the profiles of client commands."""

import re
from collections.abc import Iterator

from ..commands import Command, Option
from .markdown import code, prose, table

INTRODUCTION = """\
# Configuration

`flotilla serve` reads each setting from a config file, an environment variable or a flag. A variable overrides the
file, and a flag overrides both. For example, the key `default-replicas` is also the variable
`FLOTILLA_DEFAULT_REPLICAS` and the flag `--default-replicas`.

## The config file

Pass the file with `--config FILE` or `FLOTILLA_CONFIG`. By default, no file is read. The format is TOML, and only
[listeners](../operate/security.md#add-listeners) are tables. For example, this file with the ids 1, 2 and 3 on three
machines forms a cluster in which each process runs a broker and a manager:

```toml
id = 1
managers = ["101=node1.example.com", "102=node2.example.com", "103=node3.example.com"]
data = "/var/lib/flotilla"
certs = "/etc/flotilla/certs"
```

Paths are relative to the file's directory, and `~/` is the home directory. An unknown key causes an error that shows
the line and the most similar key. An empty variable is treated as unset. `flotilla config check` prints each effective
value with its source. [Deploy a cluster](../operate/deploy.md) shows a complete setup.

The file and the variables also accept [cluster configs](cluster-configs.md) under Kafka's names, such as
`log.retention.ms` or `FLOTILLA_LOG_RETENTION_MS`. An unknown variable causes a warning, but a misspelt variable of a
listener causes an error. Quotes around a variable's value are removed.

On SIGHUP, the node reloads the file. The node applies the cluster configs, `log-level` and `cleaner-rate`, and logs
which other changed settings need a restart. If the file is invalid, the node logs the error and changes nothing. A
change that would delete records [waits for a confirmation](cluster-configs.md#a-config-file-that-deletes-records).

## Settings"""
VALUES = """\
## Values

These formats apply to settings, and also to the flags and topic configs of the other commands.

| kind | examples | rules |
|---|---|---|
| duration | `500ms`, `30s`, `5m`, `1h30m`, `7d`, `2w`, `6mo`, `1y`, `1.5 hours` | A number without a unit uses the unit in the setting's description. `mo` is 30 days, and `y` is 365 days. `M` is refused |
| size | `500k`, `10MB`, `1MiB`, `1.5G` | `k`, `M`, `G` and `T` are powers of 1000, and `Ki`, `Mi`, `Gi` and `Ti` powers of 1024. A number without a unit uses the unit in the setting's description |
| address | `node1:9092`, `node1`, `9092`, `[::1]:9092`, `http://node1:8001/` | A host without a port gets the default port. A port without a host means 127.0.0.1, or `bind` for a port on which `flotilla serve` listens. To listen on all interfaces, write `:9092`. A scheme is ignored: `https://` does not turn TLS on |
| list | `["a", "b"]`, `a,b`, `a, b` | The first form is for the file. In `managers`, Kafka's `ID@HOST` also works |
| boolean | `true`, `false`, `yes`, `no`, `on`, `off`, `1`, `0` | A setting of the kind `switch` takes no value as a flag |

Units may have any letter case. Numbers may have a decimal point, but no comma.

## Profiles

A profile stores the addresses and credentials of a cluster for the commands. Each profile is a table in
`~/.config/flotilla/profiles.toml`, or in the file that you set in `FLOTILLA_PROFILES`. If `XDG_CONFIG_HOME` is set,
that directory replaces `~/.config`.

```toml
[production]
bootstrap = ["node1.example.com", "node2.example.com"]
admin = ["node1.example.com", "node2.example.com"]
certs = "~/flotilla/certs"
user = "ann"
password-file = "~/flotilla/ann.password"
```

`--profile production` or `FLOTILLA_PROFILE=production` selects this profile. Otherwise the commands use the table
`default`, if the file has that table. The programs `broker` and `manager` read neither profiles nor these variables.

A flag overrides the variables and the profile, and a variable overrides the profile. These rules keep a command from
mixing two clusters or two identities:

- If a profile has `bootstrap` but not `admin`, `flotilla cluster` exits with 2 instead of connecting to 127.0.0.1. If a
  profile has only `admin`, the other commands exit with 2. A profile for the default port on 127.0.0.1 needs only one
  of the two keys.
- If a variable specifies a different address or login than the profile that you have selected, the variable applies,
  and the command prints a warning.
- A login from a flag or a variable, or the flag `--token-file`, replaces the whole login of the profile.
- If a profile has a login, commands ignore `FLOTILLA_TOKEN_FILE`, and do not look for the admin token on this machine.
  If that profile also has `token-file`, `flotilla cluster` uses this token, and the other commands use the login."""  # noqa: E501
PROFILE_KEYS = {
    "bootstrap": "`--bootstrap`, the Kafka addresses of brokers",
    "admin": "`--admin` of `flotilla cluster`, `user`, `acl` and `dev kill`, the HTTP addresses of managers",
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
    yield table(("key", "value", "default", "meaning"), map(_row, settings(serve)))
    yield VALUES
    yield table(("key", "variable", "default for"), ((code(k), _variable(k), v) for k, v in PROFILE_KEYS.items()))


def settings(serve: Command) -> list[Option]:
    return [option for option in serve.options if option.flags[-1] not in ("--config", "--ephemeral", "--profile")]


def _row(option: Option) -> tuple[str, ...]:
    key = option.flags[-1].removeprefix("--")
    meaning, _, derived = option.meaning.partition(" Default: ")
    value = re.search(r"<(.*)>", option.syntax)
    kind = code(*option.values) or (code(value[1]) if value else "switch")
    # The help names other settings by their flags.
    default, meaning = (prose(text).replace("`--", "`").removesuffix(".") for text in (derived, meaning))
    return code(key), kind, code(option.default) or default, meaning


def _variable(key: str) -> str:
    return code("FLOTILLA_" + key.upper().replace("-", "_"))
