//! Serves `add` and `get` on any node, whether or not that node hosts the shard.

use raft_net::Group;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::Result;
use crate::map::{Map, group_of};
use crate::shard::{Answer, Command, Shard};

const MAX_LINE_BYTES: u64 = 100;

pub(crate) async fn listen(listener: TcpListener, map: Group<Map>) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(serve(stream, map.clone()));
    }
}

async fn serve(stream: TcpStream, map: Group<Map>) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = String::new();
        (&mut stream).take(MAX_LINE_BYTES).read_line(&mut line).await?;
        // A line that was cut short could contain another amount.
        if !line.ends_with('\n') {
            return Ok(());
        }

        let answer = describe(run(&map, &line).await.map(|count| count.to_string()));
        stream.write_all(format!("{answer}\n").as_bytes()).await?;
    }
}

pub(crate) fn describe(result: Result<String>) -> String {
    match result {
        Ok(answer) => format!("ok {answer}"),
        Err(why) => format!("error: {why}"),
    }
}

pub(crate) async fn run(map: &Group<Map>, line: &str) -> Result<u64> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["add", key, amount] => route(map, key.parse()?, Some(amount.parse()?)).await,
        ["get", key] => route(map, key.parse()?, None).await,
        _ => Err("type: add KEY N, or get KEY".into()),
    }
}

/// Tries this node's copy of the map first. That is safe at any age, because a shard refuses a key that has left it.
async fn route(map: &Group<Map>, key: u32, amount: Option<u64>) -> Result<u64> {
    if let Some(start) = map.read_local(|map| map.shard_of(key))?
        && let Some(count) = ask(map, start, key, amount).await?
    {
        return Ok(count);
    }

    let start = map.read(|map| map.shard_of(key)).await?.ok_or("there is no shard yet: split 0")?;
    let count = ask(map, start, key, amount).await?;
    Ok(count.ok_or_else(|| format!("the shard of key {key} is being split or restored: try again"))?)
}

/// Adds an amount, or only reads. Returns `None` if the key belongs to another shard.
async fn ask(map: &Group<Map>, start: u32, key: u32, amount: Option<u64>) -> Result<Option<u64>> {
    let shard = map.node().remote::<Shard>(group_of(start));
    let answer = match amount {
        Some(amount) => shard.submit(Command::Add(key, amount)).await?,
        None => shard.query(Command::Get(key)).await?,
    };

    match answer {
        Answer::Count(count) => Ok(count),
        _ => Err("the shard has answered without a count".into()),
    }
}
