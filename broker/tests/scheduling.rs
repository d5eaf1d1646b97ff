//! Sending jobs for a later time with `flotilla produce`.

use broker_core::record::now_ms;
use serde_json::json;

use crate::support::{Shell, text};

const MINUTE_MS: i64 = 60_000;

#[test]
fn produce_schedules_records_only_where_that_has_an_effect() {
    let shell = Shell::shared();
    shell.ok("topic create plain -p 1");
    shell.ok("topic create mail -p 1 -c share.delivery.delay.ms=1000");
    shell
        .ok("topic create stamped -p 1 -c share.delivery.delay.ms=0 -c message.timestamp.type=LogAppendTime");

    shell.fails(
        "produce plain job --delay 10m",
        "flotilla topic alter plain --config share.delivery.delay.ms=0",
    );
    shell.fails("produce stamped job --delay 10m", "message.timestamp.type=CreateTime");
    shell.fails("produce absent job --delay 10m", "absent");
    shell.fails(
        "produce mail job --delay 1d",
        "at most 1 hour ahead. To raise the limit, run: flotilla topic alter mail ",
    );
    for (flag, remedy) in [("--delay 600", "use a duration"), ("--at 10m", "use --delay")] {
        let output = shell.run(&format!("produce mail job {flag}"));
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains(remedy), "{output:?}");
    }

    let begun = now_ms();
    let at = begun + 20 * MINUTE_MS;
    shell.ok("produce mail first --delay 10m");
    let ended = now_ms();
    assert_eq!(shell.json(&format!("produce mail second --at {at}"))["due-ms"], at + 1000);

    let printed = shell.ok("consume mail -o start -f %T\\n");
    let timestamps: Vec<i64> = printed.lines().map(|line| line.parse().expect("a timestamp")).collect();
    assert!((begun..=ended + 1).contains(&(timestamps[0] - 10 * MINUTE_MS)), "{printed}");
    assert_eq!(timestamps[1..], [at]);
    shell.warns("produce mail late --at 2026-01-01", "is in the past");
    let late: i64 = shell.ok("consume mail -o 2 -f %T").parse().expect("a timestamp");
    assert!(late >= begun - 1000, "retention must not delete the job");

    let in_seconds = json!({"value": "v", "timestamp_ms": at / 1000}).to_string();
    shell.fails_with("produce mail --json-lines", in_seconds.as_bytes(), "looks like seconds");
    shell.ok_with("produce plain --json-lines", in_seconds.as_bytes());
}
