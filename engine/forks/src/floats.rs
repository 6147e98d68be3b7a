//! Computes in the standard floating-point mode, whatever the calling thread has set.
//!
//! A program that is linked with `-Ofast` takes tiny numbers for zero. Others round upwards, or
//! trap on a division by zero. Keys and records must be the same on all nodes nevertheless.
#![allow(unsafe_code)] // only assembly reaches the processor's control register

use std::hint::black_box;

/// Runs `work` with rounding to nearest, with subnormal numbers and without traps. In a thread
/// that has this mode already, it costs one read of a register.
#[inline(always)]
pub fn with_standard_floats<T>(work: impl FnOnce() -> T) -> T {
    let is_standard = register::read() & register::MODE_BITS == register::STANDARD;
    if is_standard { work() } else { with_mode(register::STANDARD, work) }
}

/// The nearest `f32`.
#[inline]
pub fn narrow(number: f64) -> f32 {
    with_standard_floats(move || number as f32)
}

/// The same number as an `f64`.
#[inline]
pub fn widen(number: f32) -> f64 {
    with_standard_floats(move || number.into())
}

/// For tests: runs `work` once in each mode that differs from the standard one.
#[doc(hidden)]
pub fn in_other_modes<T>(work: impl Fn() -> T) -> Vec<T> {
    register::OTHERS.iter().map(|mode| with_mode(*mode, &work)).collect()
}

/// Gives a new thread the standard mode, in place of the one that it has inherited.
pub(crate) fn reset() {
    register::write(register::STANDARD);
}

#[cold]
#[inline(never)]
fn with_mode<T>(mode: u32, work: impl FnOnce() -> T) -> T {
    struct Restore(u32);
    impl Drop for Restore {
        fn drop(&mut self) {
            register::write(self.0);
        }
    }
    let _restore = Restore(register::read());
    register::write(mode);
    // The compiler knows no modes, and could otherwise move the arithmetic out of here.
    black_box(black_box(work)())
}

#[cfg(target_arch = "x86_64")]
mod register {
    use std::arch::asm;

    /// The bits of MXCSR, without those that record past exceptions.
    pub(super) const MODE_BITS: u32 = 0xFFC0;
    pub(super) const STANDARD: u32 = 0x1F80;
    /// Flush to zero, the three other directions of rounding, and traps.
    pub(super) const OTHERS: &[u32] = &[0x9FC0, 0x3F80, 0x5F80, 0x7F80, 0x1900];

    #[inline(always)]
    pub(super) fn read() -> u32 {
        let mut bits = 0;
        // SAFETY: it writes the four bytes of `bits`.
        unsafe { asm!("stmxcsr [{}]", in(reg) &raw mut bits, options(nostack, preserves_flags)) };
        bits
    }

    pub(super) fn write(bits: u32) {
        // SAFETY: it reads `bits`, which are a constant of this module or came from `read`.
        unsafe { asm!("ldmxcsr [{}]", in(reg) &raw const bits, options(nostack)) };
    }
}

#[cfg(target_arch = "aarch64")]
mod register {
    use std::arch::asm;

    pub(super) const MODE_BITS: u32 = u32::MAX;
    pub(super) const STANDARD: u32 = 0;
    /// Flush to zero, and the three other directions of rounding.
    pub(super) const OTHERS: &[u32] = &[1 << 24, 1 << 22, 2 << 22, 3 << 22];

    #[inline(always)]
    pub(super) fn read() -> u32 {
        let bits: u64;
        // SAFETY: it only reads a register.
        unsafe { asm!("mrs {}, fpcr", out(reg) bits, options(nostack, preserves_flags)) };
        bits as u32
    }

    pub(super) fn write(bits: u32) {
        // SAFETY: the bits are a constant of this module, or came from `read`.
        unsafe { asm!("msr fpcr, {}", in(reg) u64::from(bits), options(nostack)) };
    }
}

/// On other processors the program has to keep the standard mode.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
mod register {
    pub(super) const MODE_BITS: u32 = u32::MAX;
    pub(super) const STANDARD: u32 = 0;
    pub(super) const OTHERS: &[u32] = &[];

    pub(super) fn read() -> u32 {
        STANDARD
    }

    pub(super) fn write(_: u32) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_agree_in_all_modes_and_leave_the_mode_alone() {
        for number in [0.1, -0.1, 0.7, 1e-40, 1e300] {
            let expected = f64::from(number as f32).to_bits();
            in_other_modes(|| {
                let mode = register::read();
                assert_eq!(widen(narrow(black_box(number))).to_bits(), expected);
                assert_eq!(register::read(), mode);
            });
        }
    }

    #[test]
    fn a_thread_of_the_library_inherits_no_mode() {
        let start = || crate::Thread::named("test").spawn(register::read).unwrap();
        for thread in in_other_modes(start) {
            assert_eq!(thread.join().unwrap() & register::MODE_BITS, register::STANDARD);
        }
    }
}
