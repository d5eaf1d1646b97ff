//! The metrics of the process, under the names that Prometheus's own libraries use. They are absent without Linux's `/proc`.

use std::fs::{read_dir, read_to_string};

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};

use super::MetricsText;

pub(super) fn add(page: &mut MetricsText) {
    let Ok(stat) = read_to_string("/proc/self/stat") else { return };
    // The second field is the program's name, which may contain spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
    let seconds = |ticks: u64| ticks as f64 / clock_ticks_per_second() as f64;
    page.float(
        "process_cpu_seconds_total",
        "User and system CPU time of the process.",
        seconds(field(14) + field(15)),
    );
    page.gauge(
        "process_resident_memory_bytes",
        "Resident memory of the process.",
        field(24) * page_size() as u64,
    );
    page.gauge("process_threads", "Threads of the process.", field(20));
    if let Ok(open) = read_dir("/proc/self/fd") {
        page.gauge("process_open_fds", "Open file descriptors.", open.count() as u64);
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        page.gauge("process_max_fds", "Maximum number of open file descriptors.", limit);
    }
    let system = read_to_string("/proc/stat").unwrap_or_default();
    if let Some(boot) = system.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<f64>().ok()) {
        page.float(
            "process_start_time_seconds",
            "Start time of the process, in seconds since 1970.",
            boot + seconds(field(22)),
        );
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn the_fields_are_those_of_this_process() {
        let mut page = MetricsText::default();
        add(&mut page);
        let value = |name: &str| -> f64 {
            page.as_str().lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
        };
        let age =
            SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - value("process_start_time_seconds");
        assert!((-2.0..86_400.0).contains(&age), "{age}");
        assert!((1e6..1e11).contains(&value("process_resident_memory_bytes")));
        assert!((3.0..value("process_max_fds")).contains(&value("process_open_fds")));
        assert!((1.0..10_000.0).contains(&value("process_threads")));
    }
}
