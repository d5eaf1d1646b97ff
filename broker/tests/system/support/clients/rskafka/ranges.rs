//! Prints ranges of records, as ../README.md describes.

use rskafka::client::{ClientBuilder, partition::UnknownTopicHandling};

use crate::Done;

pub async fn print(bootstrap: &str, ranges: &[String]) -> Done {
    let client = ClientBuilder::new(bootstrap.split(',').map(str::to_owned).collect()).build().await?;
    for range in ranges.chunks_exact(3) {
        let (topic, mut next, end): (_, i64, i64) = (&range[0], range[1].parse()?, range[2].parse()?);
        let partition = client.partition_client(topic.as_str(), 0, UnknownTopicHandling::Retry).await?;
        while next < end {
            for found in partition.fetch_records(next, 1..1_000_000, 100).await?.0 {
                let record = found.record;
                let headers = record.headers.iter().map(|(name, value)| format!("{name}={}", text(Some(value))));
                let headers = headers.collect::<Vec<_>>().join(",");
                let (key, value) = (text(record.key.as_ref()), text(record.value.as_ref()));
                let time = record.timestamp.timestamp_millis();
                println!("{topic} {} {time} {key} {value} {headers}", found.offset);
                next = found.offset + 1;
            }
        }
    }
    Ok(())
}

fn text(bytes: Option<&Vec<u8>>) -> String {
    bytes.map_or_else(|| "NULL".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
}
