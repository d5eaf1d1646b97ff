//! The script of ../README.md with rskafka, which has no consumer groups: rskafka-script BOOTSTRAP NAME

mod ranges;

use std::{collections::BTreeMap, error::Error, time::Duration};

use chrono::Utc;
use rskafka::{
    client::{
        ClientBuilder,
        partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling},
    },
    record::Record,
};

const PARTITIONS: i32 = 4;
const RECORDS: i64 = 40;
const TIMEOUT_MS: i32 = 30_000;

type Done = Result<(), Box<dyn Error>>;

fn main() -> Done {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(Duration::from_secs(150), play()).await? })
}

async fn play() -> Done {
    if let [_, bootstrap, mode, ranges @ ..] = std::env::args().collect::<Vec<_>>().as_slice()
        && mode == "--read"
    {
        return ranges::print(bootstrap, ranges).await;
    }
    let [_, bootstrap, name] = std::env::args().collect::<Vec<_>>().try_into().expect("BOOTSTRAP NAME");
    let gone = format!("{name}-gone");
    let client = ClientBuilder::new(bootstrap.split(',').map(str::to_owned).collect()).build().await?;
    let admin = client.controller_client()?;
    for topic in [&name, &gone] {
        admin.create_topic(topic, PARTITIONS, 3, TIMEOUT_MS).await?;
    }
    println!("creates topics");

    let codecs = [
        ("none", Compression::NoCompression),
        ("gzip", Compression::Gzip),
        ("snappy", Compression::Snappy),
        ("lz4", Compression::Lz4),
        ("zstd", Compression::Zstd),
    ];
    let partition = client.partition_client(&name, 0, UnknownTopicHandling::Retry).await?;
    let mut expected = Vec::new();
    for (kind, codec) in codecs {
        let values: Vec<_> = (0..RECORDS).map(|number| format!("{kind} {number:030}")).collect();
        partition.produce(values.iter().map(|value| record(value)).collect(), codec).await?;
        expected.extend(values);
    }
    assert_eq!(read(&partition, 0).await?, expected);
    println!("reads what it has sent, with each compression");

    let partition = client.partition_client(&gone, 0, UnknownTopicHandling::Retry).await?;
    partition.produce((0..9).map(|number| record(&number.to_string())).collect(), Compression::Zstd).await?;
    partition.delete_records(5, TIMEOUT_MS).await?;
    assert_eq!(partition.get_offset(OffsetAt::Earliest).await?, 5);
    assert_eq!(partition.get_offset(OffsetAt::Latest).await?, 9);
    assert_eq!(read(&partition, 5).await?, ["5", "6", "7", "8"]);
    println!("deletes old records");

    admin.delete_topic(&gone, TIMEOUT_MS).await?;
    println!("deletes a topic");
    Ok(())
}

fn record(value: &str) -> Record {
    Record { key: None, value: Some(value.into()), headers: BTreeMap::new(), timestamp: Utc::now() }
}

/// Reads from `offset` to the end.
async fn read(partition: &PartitionClient, mut offset: i64) -> Result<Vec<String>, Box<dyn Error>> {
    let mut values = Vec::new();
    loop {
        let (records, end) = partition.fetch_records(offset, 1..1_000_000, 1000).await?;
        for found in records {
            assert_eq!(found.offset, offset);
            offset += 1;
            values.push(String::from_utf8(found.record.value.unwrap_or_default())?);
        }
        if offset == end {
            return Ok(values);
        }
    }
}
