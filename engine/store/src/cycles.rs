//! The processor's cycle counter, which tells that hardly any time has passed, at a third of the
//! cost of a clock. Unsafe, because the compiler's function for the instruction is.
#![allow(unsafe_code)]

/// At most this many cycles apart, two moments are near: under 3 ms at 100 MHz, the slowest
/// counter, and a tenth of a millisecond on usual machines.
const NEAR_CYCLES: u64 = 1 << 18;

/// A reading of the counter.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment(u64);

impl Moment {
    /// The present.
    #[inline]
    pub fn now() -> Moment {
        #[cfg(target_arch = "x86_64")]
        // SAFETY: every such processor has the instruction, and it touches no memory.
        return Moment(unsafe { std::arch::x86_64::_rdtsc() });
        #[cfg(not(target_arch = "x86_64"))]
        Moment(0)
    }

    /// True if less than 3 ms have passed since. It may be false although they have not: on other
    /// processors it always is. A counter that was reset or stood still while the machine slept
    /// gives false too, as waking up takes far more cycles.
    #[inline]
    pub fn is_near(self) -> bool {
        cfg!(target_arch = "x86_64") && Moment::now().0.wrapping_sub(self.0) < NEAR_CYCLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_not_near_after_a_pause_or_if_the_counter_went_back() {
        let before = Moment::now();
        let start = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("it is later than 1970");
        while std::time::SystemTime::UNIX_EPOCH
            .elapsed()
            .is_ok_and(|now| now.abs_diff(start) < std::time::Duration::from_millis(3))
        {}
        assert!(!before.is_near());
        assert!(!Moment(Moment::now().0.wrapping_add(1 << 50)).is_near());
    }
}
