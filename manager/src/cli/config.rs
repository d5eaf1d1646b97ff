//! `flotilla cluster config`: shows and changes the cluster configs.

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use clap::{Args, Subcommand};
use flotilla_ops::confirm::{confirmed, say_in_words};
use flotilla_ops::table::{self, Table};
use flotilla_ops::{note, output};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::retention::Deletions;
use crate::admin::client::Managers;
use crate::admin::configs::{self, Configs};

/// What to do with the cluster configs.
#[derive(Subcommand)]
pub enum ConfigAction {
    /// List the configs that are set.
    #[command(visible_alias = "describe")]
    List {
        /// Also those that have their default.
        #[arg(long)]
        all: bool,
    },
    /// Print the value of one config.
    Get {
        /// Its name, such as log.retention.ms.
        name: String,
    },
    /// Change configs for the whole cluster, at once. These values override the config files.
    #[command(visible_alias = "alter")]
    Set {
        /// Such as log.retention.ms=30d or log.level=debug.
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = assignment)]
        configs: Vec<String>,
        #[command(flatten)]
        how: How,
    },
    /// Let configs have the value of the config files again, or else their default.
    #[command(visible_alias = "unset")]
    Reset {
        /// Their names.
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        how: How,
    },
}

/// The flags of a change.
#[derive(Args)]
pub struct How {
    /// Only say what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask in the terminal, although a shorter retention deletes records.
    #[arg(long, short)]
    yes: bool,
}

fn assignment(text: &str) -> Result<String, &'static str> {
    if text.contains('=') { Ok(text.to_owned()) } else { Err("write NAME=VALUE") }
}

pub(super) fn run(action: Option<ConfigAction>, managers: &Managers, json: bool) -> anyhow::Result<ExitCode> {
    match action.unwrap_or(ConfigAction::List { all: false }) {
        ConfigAction::List { all } => {
            let mut listed = ask(managers, "GET /v1/configs")?;
            listed.configs.retain(|config| all || config.source != "default");
            if listed.configs.is_empty() && !json {
                note!(
                    "All cluster configs have their defaults. See them with: flotilla cluster config list --all"
                );
            } else {
                print(&listed, json)?;
            }
        }
        ConfigAction::Get { name } => {
            let name = configs::find(&name).map_err(|why| anyhow!(why))?.name;
            let listed = ask(managers, "GET /v1/configs")?.configs;
            let config = listed
                .iter()
                .find(|config| config.name == name)
                .context("the manager runs an older version")?;
            output::print(if json { serde_json::to_string(config)? } else { config.value.clone() } + "\n")?;
        }
        ConfigAction::Set { configs, how } => alter(managers, "set", &configs, &how, json)?,
        ConfigAction::Reset { names, how } => alter(managers, "reset", &names, &how, json)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn alter(
    managers: &Managers,
    parameter: &str,
    values: &[String],
    how: &How,
    json: bool,
) -> anyhow::Result<()> {
    let query: Vec<_> = values
        .iter()
        .map(|value| format!("{parameter}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    let request = format!("PATCH /v1/configs?{}", query.join("&"));
    let altered = ask(managers, &format!("{request}&dry_run"))?;
    say_in_words(&altered.configs.iter().map(|it| (it.name.clone(), it.value.clone())).collect::<Vec<_>>());
    for (name, affected) in altered.affected.iter().filter(|(_, affected)| !affected.topics.is_empty()) {
        note!("This is the {name} of {}.", table::count(affected.topics.len(), "topic"));
    }
    let deletions = Deletions::count(managers, &altered.affected);
    if !deletions.is_harmless() {
        note!("Warning: the shorter retention deletes up to {deletions}.");
        if !how.dry_run && !how.yes && std::io::stdin().is_terminal() && !confirmed("them")? {
            bail!("nothing was changed");
        }
    }
    if how.dry_run {
        note!("Nothing was changed, because of --dry-run.");
        return print(&altered, json);
    }
    print(&ask(managers, &request)?, json)
}

fn ask(managers: &Managers, request: &str) -> anyhow::Result<Configs> {
    serde_json::from_str(&managers.ask(request)?)
        .context("the manager runs another version: use the program of that version")
}

fn print(listed: &Configs, json: bool) -> anyhow::Result<()> {
    if json {
        return Ok(output::print(serde_json::to_string(listed)? + "\n")?);
    }
    let mut table = Table::new(["CONFIG", "VALUE", "SOURCE"]);
    for config in &listed.configs {
        table.row([config.name.clone(), config.value.clone(), config.source.clone()]);
    }
    Ok(output::print(table)?)
}
