//! `KAFKA_CREATE_TOPICS` of the image `wurstmeister/kafka`: the topics to create at the start.

use broker::dev::InitialTopic;

use super::KafkaVariables;

/// The separator for a topic on each line, as that image's manual spells it.
const LINE_FEED: &str = r"$'\n'";

pub(super) fn translate(variables: &mut KafkaVariables) -> Result<Vec<InitialTopic>, String> {
    let Some(list) = variables.take("create.topics") else { return Ok(Vec::new()) };
    let separator = variables.take("create.topics.separator");
    let separator = separator.as_ref().map_or(",", |separator| &separator.value);

    let is_separator =
        |letter: char| letter.is_whitespace() || separator != LINE_FEED && separator.contains(letter);
    let items = list.value.split(is_separator).filter(|item| !item.is_empty());
    items
        .map(|item| parse(item).map_err(|why| format!("{}: invalid topic {item:?}: {why}", list.name)))
        .collect()
}

/// Parses `NAME:PARTITIONS:REPLICAS[:POLICY]`. A single node keeps one replica, whatever the item asks for.
fn parse(item: &str) -> Result<InitialTopic, String> {
    let is_count = |text: &str| text.parse::<u16>().is_ok();

    match item.split(':').collect::<Vec<_>>()[..] {
        [_] | [_, _] => item.parse(),
        [name, partitions, replicas] if is_count(replicas) => format!("{name}:{partitions}").parse(),
        [name, partitions, replicas, policy] if is_count(replicas) => {
            format!("{name}:{partitions}:cleanup.policy={policy}").parse()
        }
        _ => Err("write NAME:PARTITIONS:REPLICAS, and optionally :compact or :delete".to_owned()),
    }
}
