//! `flotilla link`: the flags and the output of [`broker_link`].

use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use broker_client::Client;
use broker_client::retry::RetryPolicy;
use broker_client::security::{Credentials, Login, Security, Tls};
use broker_core::link::LinkTotals;
use broker_link::{Error, Filter, Link, Notes, Preview, Promotion, TopicStatus};
use flotilla_ops::note;
use flotilla_ops::process::StopSignals;
use flotilla_ops::table::{Table, count, printable};
use serde_json::{Value, json};

use super::args::{Bootstrap, LinkArgs, LinkCommand, SaslMechanism, SourceArgs, TopicPatterns};
use super::connect::client;
use super::failure::Failure;

/// How long a broker may be silent, and how long a lookup waits for a leader.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: RetryPolicy = RetryPolicy::within(Duration::from_secs(3));
/// From this lag on, `status` looks twice, to tell the time left.
const BEHIND_MS: u64 = 3_000;
const SECOND_LOOK: Duration = Duration::from_secs(1);
/// How many of the things that a promotion lacks are named.
const NAMED: usize = 20;

pub(super) async fn run(command: LinkCommand) -> Result<(), Failure> {
    match command {
        LinkCommand::Run { link: args, dry_run: true } => {
            show_preview(&link(&args)?.preview().await?, args.at.json)
        }
        LinkCommand::Run { link: args, dry_run: false } => {
            let (link, mut signals) = (link(&args)?, StopSignals::listen()?);
            tokio::select! {
                ended = link.run() => Ok(ended?),
                () = signals.next() => Ok(()),
            }
        }
        LinkCommand::Status { topics, at } => status(&filter(&topics), &at).await,
        LinkCommand::Promote { link: args, force } => {
            let promotion = match force {
                true => broker_link::force_promote(&here(&args.at), &filter(&args.topics)).await?,
                false => link(&args)?.promote().await?,
            };
            show_promotion(&promotion, args.at.json)
        }
    }
}

fn here(at: &Bootstrap) -> Client {
    client(at).with_timeout(TIMEOUT).with_retry(RETRY)
}

fn filter(patterns: &TopicPatterns) -> Filter {
    Filter { include: patterns.topics.clone(), exclude: patterns.exclude_topics.clone() }
}

fn link(args: &LinkArgs) -> Result<Link, Failure> {
    let addresses = args.source.from.iter().flat_map(|list| list.split(',')).map(str::to_owned);
    Ok(Link {
        source: Client::new(addresses, security(&args.source)?).with_timeout(TIMEOUT).with_retry(RETRY),
        here: here(&args.at),
        topics: filter(&args.topics),
        groups: Filter { include: args.groups.clone(), exclude: args.exclude_groups.clone() },
        copies_acls: args.acls,
        notes: Notes::new(|line| note!("{}", printable(line))),
    })
}

fn security(source: &SourceArgs) -> Result<Security, Failure> {
    let authorities = source.from_certs.as_ref().map(|dir| dir.join("ca.pem"));
    let identity = source.from_cert.clone().zip(source.from_key.clone());
    let is_encrypted = source.from_tls || authorities.is_some() || identity.is_some();
    let tls = is_encrypted.then(|| Tls { authorities, identity }.load()).transpose();
    let login = source.from_user.as_ref().zip(source.from_password_file.as_ref()).map(|(user, password)| {
        let credentials = Credentials::new(user, password.as_str());
        match source.from_sasl {
            SaslMechanism::Scram => Login::Scram(credentials),
            SaslMechanism::Plain => Login::Plain(credentials),
        }
    });
    Ok(Security { tls: tls.map_err(|why| Failure::new(why.to_string()))?, login })
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| note!("Warning: {}", printable(warning)));
}

fn show_preview(Preview { topics, groups, acls, warnings }: &Preview, as_json: bool) -> Result<(), Failure> {
    if as_json {
        let topics = topics.iter().map(|(name, partitions, records)| json!({"topic": name, "partitions": partitions, "records": records}));
        let shown = json!({"topics": topics.collect::<Value>(), "groups": groups, "acls": acls, "warnings": warnings});
        return Ok(writeln!(stdout(), "{shown}")?);
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS"]);
    for (name, partitions, records) in topics {
        table.row([name.clone(), partitions.to_string(), records.to_string()]);
    }
    let (topics, groups, acls) =
        (count(topics.len(), "topic"), count(groups.len(), "group"), count(acls, "ACL"));
    writeln!(stdout(), "{table}A link would copy {topics}, the offsets of {groups}, and {acls}.")?;
    warn(warnings);
    Ok(())
}

fn show_promotion(Promotion { topics, warnings }: &Promotion, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return Ok(writeln!(stdout(), "{}", json!({"promoted": topics, "warnings": warnings}))?);
    }
    warn(warnings);
    match topics.len() {
        0 => writeln!(stdout(), "No linked topic is left to promote.")?,
        promoted => {
            writeln!(stdout(), "Promoted {}. Producers can write here now.", count(promoted, "topic"))?
        }
    }
    Ok(())
}

async fn status(filter: &Filter, at: &Bootstrap) -> Result<(), Failure> {
    let (here, mut time_left) = (here(at), None);
    let mut topics = broker_link::status(&here, filter).await?;
    let (first, begun) = (broker_link::totals(&topics), Instant::now());
    let is_behind = first.lag_records > 0 && first.lag_ms >= Some(BEHIND_MS);
    if is_behind {
        tokio::time::sleep(SECOND_LOOK).await;
        topics = broker_link::status(&here, filter).await?;
        time_left = broker_link::time_left(&first, &broker_link::totals(&topics), begun.elapsed());
    }
    if at.json {
        let topics: Value = topics.iter().map(topic_json).collect();
        writeln!(
            stdout(),
            "{}",
            json!({"topics": topics, "seconds-left": time_left.map(|left| left.as_secs())})
        )?;
    } else if topics.is_empty() {
        note!("{}", at.none("linked topics"));
    } else {
        write!(stdout(), "{}", table(&topics))?;
        if is_behind {
            writeln!(stdout(), "{}", broker_link::in_words(&broker_link::totals(&topics), time_left))?;
        }
        for topic in &topics {
            for (number, cause) in topic.stops() {
                writeln!(stdout(), "{}/{number} has stopped: {cause}.", topic.name)?;
            }
        }
    }
    match topics.iter().flat_map(TopicStatus::stops).count() {
        0 => Ok(()),
        stopped => Err(Failure::new(format!("the link has stopped in {}", count(stopped, "partition")))),
    }
}

fn totals(topic: &TopicStatus) -> LinkTotals {
    broker_link::totals(std::slice::from_ref(topic))
}

fn table(topics: &[TopicStatus]) -> Table {
    let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS", "LAG", "LAG SECONDS", "MISSED"]);
    for topic in topics {
        let LinkTotals { records, lag_records, lag_ms, missed_records, .. } = totals(topic);
        table.row([
            topic.name.clone(),
            topic.partitions.len().to_string(),
            records.to_string(),
            lag_records.to_string(),
            lag_ms.map_or("-".to_owned(), |lag| (lag / 1_000).to_string()),
            missed_records.to_string(),
        ]);
    }
    table
}

fn topic_json(topic: &TopicStatus) -> Value {
    let LinkTotals { records, lag_records, lag_ms, missed_records, .. } = totals(topic);
    let stopped: Value =
        topic.stops().map(|(number, cause)| json!({"partition": number, "cause": cause})).collect();
    json!({
        "topic": topic.name, "source": topic.source, "partitions": topic.partitions.len(), "records": records,
        "lag": lag_records, "lag-ms": lag_ms, "missed": missed_records, "stopped": stopped,
    })
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Here(error) => error.into(),
            Error::Source(_) => Self::new(error.to_string())
                .hint("check --from. For TLS add --from-tls or --from-certs, and for a login --from-user and --from-password-file"),
            Error::SameCluster => Self::new(error.to_string()).hint("name the source with --from, and this cluster with --bootstrap"),
            Error::Incomplete(mut missing) => {
                if let more @ 2.. = missing.len().saturating_sub(NAMED) {
                    missing.splice(NAMED.., [format!("and {more} more")]);
                }
                Self::new(Error::Incomplete(missing).to_string()).hint("nothing was promoted. --force promotes the copy as it is")
            }
        }
    }
}
