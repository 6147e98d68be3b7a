//! The macros of `tracing`, with targets that begin with `quorate_cluster`. Users' log filters and
//! Python's logger `quorate.cluster` know this crate's events under that name.

const PREFIX: &[u8; env!("CARGO_CRATE_NAME").len()] = b"quorate_cluster";

/// The path of a module of this crate, with [`PREFIX`] in place of the crate's name.
pub(crate) const fn renamed<const BYTES: usize>(module: &str) -> [u8; BYTES] {
    let mut target = [0; BYTES];
    target.copy_from_slice(module.as_bytes());
    target.split_at_mut(PREFIX.len()).0.copy_from_slice(PREFIX);
    target
}

macro_rules! target {
    () => {{
        const BYTES: &[u8; module_path!().len()] = &$crate::logging::renamed(module_path!());
        const TARGET: &str = match std::str::from_utf8(BYTES) {
            Ok(target) => target,
            Err(_) => module_path!(),
        };
        TARGET
    }};
}

macro_rules! debug {
    ($($event:tt)+) => { tracing::debug!(target: $crate::logging::target!(), $($event)+) };
}

macro_rules! info {
    (target: $($event:tt)+) => { tracing::info!(target: $($event)+) };
    ($($event:tt)+) => { tracing::info!(target: $crate::logging::target!(), $($event)+) };
}

// Under the name `warn` it would clash with the attribute.
macro_rules! warning {
    ($($event:tt)+) => { tracing::warn!(target: $crate::logging::target!(), $($event)+) };
}

pub(crate) use {debug, info, target, warning as warn};

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_is_the_modules_path_under_the_cluster() {
        assert_eq!(target!(), "quorate_cluster::logging::tests");
    }
}
