//! `link promote --force`: promotes copies without a comparison, and reports what the destination knows that they lack.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::{Client, TopicPartition};
use broker_core::link::LinkState;
use broker_core::record::now_ms;
use broker_core::service::group::GroupType;

use crate::cuts::{Ending, end_at_cut, keep_all};
use crate::filter::Filter;
use crate::groups::{Groups, configs_warning, repeats_warning};
use crate::inventory::{Inventory, cluster_id};
use crate::link::Error;
use crate::origin::{Lacks, Origin, Stage};
use crate::promote::Promotion;
use crate::report::{Difference, Kind, Report, named};
use crate::status::{Status, TopicStatus, status};
use crate::unlink::unlink;
use crate::verify::missed;

/// The cluster whose copies to promote.
pub enum ChosenSource {
    /// Every cluster.
    All,
    /// The cluster with this id.
    Id(String),
    /// The cluster at these addresses, which the client uses. It may be down.
    At(Client, Vec<String>),
}

/// Promotes the chosen linked topics without their source. Their transactions end at the newest cut, unless
/// `allows_partial_transactions` is set.
///
/// # Errors
/// If it is not clear which copies belong to the source, or if the destination refuses. Some topics may be promoted then.
pub async fn force_promote(
    destination: &Client,
    topics: &Filter,
    source: ChosenSource,
    allows_partial_transactions: bool,
) -> Result<Promotion, Error> {
    let mut status = status(destination, topics).await?;
    if let Some(cluster) = identify(source, &status).await? {
        status.topics.retain(|topic| topic.source == cluster);
    }

    let mut report = Report::default();
    status.topics.iter().for_each(|topic| add_losses(topic, &mut report));
    let is_chosen = |carrier: &String| status.topics.iter().any(|topic| topic.name == *carrier);
    for (carrier, problem) in status.problems.iter().filter(|(carrier, _)| is_chosen(carrier)) {
        report.extend([accepted(Difference::new(
            Kind::Missing,
            carrier,
            format!("the link reported: {problem}"),
        ))]);
    }

    let ending =
        end_transactions(destination, &status, allows_partial_transactions).await.map_err(Error::NoCut)?;
    let active_groups = ending.move_groups(destination).await.map_err(Error::NoCut)?;
    report.warnings.extend(transaction_warnings(&ending, &active_groups));
    if !status.topics.is_empty() {
        report.warnings.push(general_warning(&report, &ending));
        report.warnings.extend(separate_links(destination, &status).await?);
        report.warnings.extend(queue_warnings(destination, &status).await);
    }

    let forced = |topic: &TopicStatus| {
        (topic.name.clone(), topic.origin.clone().map(|origin| Origin { stage: Stage::Forced, ..origin }))
    };
    unlink(destination, &status.topics.iter().map(forced).collect::<Vec<_>>())
        .await
        .map_err(Error::Destination)?;
    // A running link may have committed an older offset meanwhile.
    ending.move_groups(destination).await.map_err(Error::Destination)?;
    Ok(Promotion { topics: status.topics.into_iter().map(|topic| topic.name).collect(), report })
}

/// The cuts of different sources have nothing to do with each other.
async fn end_transactions(
    destination: &Client,
    status: &Status,
    allows_partial: bool,
) -> Result<Ending, broker_client::Error> {
    let mut ending = Ending::default();
    if allows_partial {
        keep_all(destination, status.topics.iter().flat_map(TopicStatus::copies).collect()).await?;
        ending.uncut.extend(status.topics.iter().map(|topic| topic.name.clone()));
        return Ok(ending);
    }

    for source in status.topics.iter().map(|topic| &topic.source).collect::<BTreeSet<_>>() {
        let topics: Vec<_> = status.topics.iter().filter(|topic| topic.source == *source).collect();
        end_at_cut(destination, &topics, &mut ending).await?;
    }
    Ok(ending)
}

fn transaction_warnings(ending: &Ending, active_groups: &[String]) -> Vec<String> {
    let mut warnings = Vec::new();
    if !ending.shortened.is_empty() {
        let topics = named(&Vec::from_iter(ending.shortened.iter().cloned()), "topic");
        warnings.push(format!(
            "the transactions after the newest cut are left out of {topics}, so that each is whole"
        ));
    }
    if !active_groups.is_empty() {
        let groups = named(active_groups, "group");
        warnings.push(format!(
            "the offsets of {groups} could not be moved to the cut, because of members in the destination cluster. An \
             exactly-once program may repeat work"
        ));
    }
    warnings
}

/// The id of the chosen cluster. `None` for all clusters.
async fn identify(source: ChosenSource, status: &Status) -> Result<Option<String>, Error> {
    let linked: BTreeSet<&String> = status.topics.iter().map(|topic| &topic.source).collect();
    let origins = || status.topics.iter().filter_map(|topic| topic.origin.as_ref()).chain(&status.promoted);
    let unclear = || Error::UnknownSource(linked.iter().map(|id| (*id).clone()).collect());

    let cluster = match source {
        ChosenSource::All => return Ok(None),
        _ if linked.is_empty() => return Ok(None),
        ChosenSource::Id(id) => id,
        ChosenSource::At(client, addresses) => {
            let is_at = |origin: &&Origin| origin.addresses.iter().any(|address| addresses.contains(address));
            let recorded: BTreeSet<&String> = origins().filter(is_at).map(|origin| &origin.cluster).collect();
            let answering = client.metadata(Some(&[])).await.ok().map(|metadata| cluster_id(&metadata));

            // After a disaster, the addresses may already lead to the destination or to an empty new cluster.
            match answering.filter(|id| linked.contains(id)) {
                Some(id) => id,
                None if recorded.len() == 1 => recorded.into_iter().cloned().collect(),
                None if linked.len() == 1 && origins().all(|origin| origin.addresses.is_empty()) => {
                    return Ok(None);
                }
                None => return Err(unclear()),
            }
        }
    };
    if linked.contains(&cluster) || origins().any(|origin| origin.cluster == cluster) {
        Ok(Some(cluster))
    } else {
        Err(unclear())
    }
}

fn add_losses(topic: &TopicStatus, report: &mut Report) {
    let name = &topic.name;
    let states = || topic.partitions.iter().flatten();
    let lags: Option<Vec<u64>> =
        topic.partitions.iter().map(|state| state.as_ref()?.lag_ms(now_ms())).collect();
    let known: u64 = states().map(LinkState::lag_records).fold(0, u64::saturating_add);
    report.warnings.push(match lags.into_iter().flatten().max() {
        Some(lag_ms) => format!(
            "topic '{name}' may lack the records of the last {} s. At the link's last check of the source, the lag in \
             records was {known}",
            lag_ms.div_ceil(1_000)
        ),
        None => format!("topic '{name}' has partitions that were never copied or that have no leader"),
    });

    let is_first_copy = topic.origin.as_ref().is_some_and(|origin| origin.is_first_copy);
    if is_first_copy && states().any(|state| state.start.as_i64() > 0) {
        report.warnings.push(format!(
"the link had not finished its first copy, and the source had already deleted records of topic '{name}'. \
             A program that reads this topic may skip work"
));
    }

    for (number, why) in topic.stops() {
        report.extend([accepted(Difference::new(
            Kind::Records,
            name,
            format!("{name}/{number} had stopped: {why}"),
        ))]);
    }
    for (number, state) in (0..).zip(&topic.partitions) {
        report.extend(state.and_then(|state| missed(&(name.clone(), number), &state)).map(accepted));
    }
}

/// A link holds positions and deletions back only for its own topics. The other link's topics may not be chosen now.
async fn separate_links(destination: &Client, status: &Status) -> Result<Option<String>, Error> {
    let inventory = Inventory::read(destination, &Filter::default()).await.map_err(Error::Destination)?;
    let sources: BTreeSet<&String> = status.topics.iter().map(|topic| &topic.source).collect();

    let mut examples = BTreeMap::new();
    for (name, topic) in inventory.topics.iter().filter(|(_, topic)| topic.source().is_some()) {
        if let Some(origin) = Origin::recorded(topic).filter(|origin| sources.contains(&origin.cluster)) {
            examples.entry((origin.cluster, origin.selections)).or_insert_with(|| format!("'{name}'"));
        }
    }

    let mut names: Vec<String> = examples.into_values().collect();
    names.sort_unstable();
    Ok((names.len() > 1).then(|| {
        format!(
            "separate links copied the topics, for example {}. A program whose input and output were copied by \
             different links may skip work",
            names.join(" and ")
        )
    }))
}

/// The share groups of which only the start offsets were copied, or no configs.
async fn queue_warnings(destination: &Client, status: &Status) -> Vec<String> {
    // A link of an earlier release records no selection, and copies neither jobs nor configs.
    let lacks = |topic: &TopicStatus| match &topic.origin {
        Some(origin) if origin.selections.is_empty() => Lacks { jobs: true, configs: true },
        Some(origin) => origin.lacks,
        None => Lacks::default(),
    };
    let lacking = status.topics.iter().filter(|topic| lacks(topic) != Lacks::default());
    let topics: BTreeMap<&String, &TopicStatus> = lacking.map(|topic| (&topic.name, topic)).collect();
    if topics.is_empty() {
        return Vec::new();
    }

    let end = |(name, number): &TopicPartition| {
        let topic = topics.get(name).filter(|topic| lacks(topic).jobs)?;
        Some(topic.partitions.get(usize::try_from(*number).ok()?)?.as_ref()?.end.as_i64())
    };
    let groups = Groups::read(destination, &Filter::default(), false).await;
    let unknown = groups.unknown("destination", |(name, _)| topics.contains_key(name));
    let mut warnings: Vec<String> =
        unknown.iter().map(|it| format!("cannot count the jobs that may run again: {}", it.text)).collect();

    for (name, group) in groups.all.iter().filter(|(_, group)| group.group_type == GroupType::Share) {
        warnings.extend(repeats_warning(name, group, end));
        if group.known().any(|((topic, _), _)| topics.get(topic).is_some_and(|topic| lacks(topic).configs)) {
            warnings.push(configs_warning(name));
        }
    }
    warnings
}

fn accepted(difference: Difference) -> Difference {
    Difference { is_accepted: true, ..difference }
}

fn general_warning(report: &Report, ending: &Ending) -> String {
    let has = |kind| report.differences.iter().any(|it| it.kind == kind);
    let repeats = match ending.uncut.is_empty() {
        true => "groups that commit outside transactions may read records again".to_owned(),
        false => format!(
            "there is no cut for {}. In those, a transaction may have been copied to only some of its partitions, \
             and groups may read records again",
            named(&Vec::from_iter(ending.uncut.iter().cloned()), "topic")
        ),
    };
    let mut warning =
        format!("{repeats}. A group that was created just before the link stopped copying has no offsets");
    if has(Kind::Missing) {
        warning.push_str(". A program whose output topic or offsets were not copied may skip work");
    }
    if has(Kind::Missed) {
        warning.push_str(". A program whose input was deleted before it was copied may skip work");
    }
    warning
}
