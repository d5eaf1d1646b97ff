//! `flotilla link`: the flags and the output of [`broker_link`].

mod copied_back;
mod results;
mod status;

use std::time::Duration;

use broker_client::Client;
use broker_client::security::{Credentials, Login, Security, Tls};
use broker_core::link::CLIENT_ID;
use broker_link::{ChosenSource, Depth, Error, Filter, LOOKUP_RETRY, Link, Notes, Pacer};
use flotilla_ops::note;
use flotilla_ops::process::StopSignals;
use flotilla_ops::table::printable;

use super::args::{Bootstrap, LinkArgs, LinkCommand, SaslMechanism, SourceArgs, TopicPatterns, token_login};
use super::failure::Failure;

/// How long a broker may be silent.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a forced promotion waits for the source to tell its id.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn run(command: LinkCommand) -> Result<(), Failure> {
    match command {
        LinkCommand::Run { link: args, dry_run: true, scan_all } => {
            results::show_preview(&link(&args)?.preview(scan_all).await?, args.at.json)
        }
        LinkCommand::Run { link: args, .. } => {
            let mut signals = StopSignals::listen()?;
            Ok(link(&args)?.run(signals.next()).await?)
        }
        LinkCommand::Status { topics, at } => status::show(&filter(&topics), &at).await,
        LinkCommand::Verify { link: args, quick, accepted } => {
            let depth = if quick { Depth::Quick } else { Depth::Full };
            results::show_verification(
                &link(&args)?.verify(depth, &accepted.accept).await?,
                depth,
                args.at.json,
            )
        }
        LinkCommand::Promote {
            link: args, force: true, from_cluster, allow_partial_transactions, ..
        } => {
            let source = match (from_cluster, &args.source.from) {
                (Some(id), _) => ChosenSource::Id(id),
                (None, Some(_)) => ChosenSource::At(
                    source(&args.source)?.with_timeout(IDENTIFY_TIMEOUT),
                    addresses(&args.source),
                ),
                (None, None) => ChosenSource::All,
            };
            let promotion = broker_link::force_promote(
                &destination(&args.at),
                &filter(&args.topics),
                source,
                allow_partial_transactions,
            )
            .await?;
            results::show_promotion(&promotion, args.at.json)
        }
        LinkCommand::Promote { link: args, accepted, .. } => {
            results::show_promotion(&link(&args)?.promote(&accepted.accept).await?, args.at.json)
        }
        LinkCommand::CopyBack { link: args, dry_run, accepted } => copied_back::show(
            &link(&args)?.copy_back(&accepted.accept, dry_run).await?,
            dry_run,
            args.at.json,
        ),
    }
}

fn link(args: &LinkArgs) -> Result<Link, Failure> {
    Ok(Link {
        source: source(&args.source)?,
        source_addresses: addresses(&args.source),
        destination: destination(&args.at),
        topics: filter(&args.topics),
        groups: Filter { include: args.groups.clone(), exclude: args.exclude_groups.clone() },
        copies_acls: args.acls,
        allows_anonymous: args.allow_anonymous,
        starts: args.start.clone(),
        pacer: Pacer::with_rate(args.rate),
        notes: Notes::new(|line| note!("{}", printable(line))),
    })
}

fn source(args: &SourceArgs) -> Result<Client, Failure> {
    Ok(client(addresses(args), security(args)?))
}

fn destination(at: &Bootstrap) -> Client {
    client(at.bootstrap.split(',').map(str::to_owned).collect(), at.security())
}

fn client(addresses: Vec<String>, security: Security) -> Client {
    Client::named(CLIENT_ID, addresses, security).with_timeout(TIMEOUT).with_retry(LOOKUP_RETRY)
}

fn addresses(source: &SourceArgs) -> Vec<String> {
    source.from.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
}

fn filter(patterns: &TopicPatterns) -> Filter {
    Filter { include: patterns.topics.clone(), exclude: patterns.exclude_topics.clone() }
}

fn security(source: &SourceArgs) -> Result<Security, Failure> {
    if let Some(file) = source.from_certs.as_ref().filter(|given| given.is_file()) {
        let failure =
            Failure::new(format!("{} is a file, but --from-certs requires a directory", file.display()));
        return Err(failure.hint("specify the directory that contains ca.pem"));
    }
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
    let login = source.from_oauth_token_file.clone().map(token_login).or(login);
    Ok(Security { tls: tls.map_err(|why| Failure::new(why.to_string()))?, login })
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let failure = Self::new(error.to_string());
        match error {
            Error::Destination(error) => error.into(),
            Error::Source(_) => failure.hint(
                "check --from. For TLS, add --from-tls or --from-certs. For authentication, add --from-user and \
                 --from-password-file, or --from-oauth-token-file",
            ),
            Error::SameCluster => {
                failure.hint("specify the source cluster with --from, and the destination cluster with --bootstrap")
            }
            Error::UnknownSource(_) => {
                failure.hint("nothing was promoted. Pass one of these ids to --from-cluster instead of using --from")
            }
            Error::Exposed(_) => failure.hint(
                "no record was copied. Require authentication on all listeners of the cluster that receives the \
                 records, for example with `flotilla cluster superuser NAME` and `flotilla cluster access on`. Apache \
                 Kafka and earlier releases cannot confirm that. To copy anyway, add --allow-anonymous",
            ),
            Error::NoCut(_) => failure.hint(
                "repeat the command when every partition has a leader, or add --allow-partial-transactions",
            ),
            Error::NotCreated { .. } => {
                failure.hint("create the topic in the source cluster manually, or leave it out with --exclude-topics")
            }
        }
    }
}
