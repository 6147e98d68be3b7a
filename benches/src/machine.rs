//! The counters that Linux keeps in `/proc` for processes and threads.

use std::fs;

use crate::AnyError;

/// The kernel's unit of processor time, the same on all machines.
const TICK_US: f64 = 10_000.0;

/// The ids and names of a process's threads. Linux keeps 15 bytes of a name.
pub(crate) fn threads(process: u32) -> Result<Vec<(u32, String)>, AnyError> {
    let mut threads = Vec::new();
    for entry in fs::read_dir(format!("/proc/{process}/task"))? {
        let entry = entry?;
        // A thread that has just ended has no name.
        if let Ok(name) = fs::read_to_string(entry.path().join("comm")) {
            threads.push((entry.file_name().to_string_lossy().parse()?, name.trim().to_owned()));
        }
    }
    Ok(threads)
}

/// The processor time of a thread so far. Fails if the thread has ended.
pub(crate) fn running_ns(process: u32, thread: u32) -> Result<u64, AnyError> {
    schedstat(&format!("/proc/{process}/task/{thread}/schedstat"), 0)
}

/// The time for which the calling thread has waited for a processor so far.
pub(crate) fn waited_ns() -> Result<u64, AnyError> {
    schedstat("/proc/thread-self/schedstat", 1)
}

/// Processor time of a process so far, its own and the kernel's for it.
pub(crate) fn processor_us(process: u32) -> Result<f64, AnyError> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The name, in brackets, may contain anything; the times are the 12th and 13th field after it.
    let (_, rest) = stat.rsplit_once(')').ok_or("the kernel names no process")?;
    let times = rest.split_ascii_whitespace().skip(11).take(2).map(str::parse::<u64>);
    Ok(times.sum::<Result<u64, _>>()? as f64 * TICK_US)
}

/// Memory that a process has now, MB.
pub(crate) fn resident_mb(process: u32) -> Result<f64, AnyError> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_ascii_whitespace().next());
    Ok(kib.ok_or("the kernel names no memory")?.parse::<f64>()? * 1024.0 / 1e6)
}

fn schedstat(path: &str, field: usize) -> Result<u64, AnyError> {
    let times = fs::read_to_string(path)?;
    Ok(times.split_ascii_whitespace().nth(field).ok_or("the kernel tells no time")?.parse()?)
}
