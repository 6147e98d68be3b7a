//! The value of `--memory` in the commands that load a backup or a znode tree.

/// A number of GiB. Beyond 32 it needs its unit, since scripts rely on the refusal of a bare one.
pub(crate) fn gibibytes(text: &str) -> Result<u64, &'static str> {
    let (number, most) = text.strip_suffix("GiB").map_or((text, 32), |number| (number, 1024));
    let number = number.parse().ok().filter(|number| (1..=most).contains(number));
    number.ok_or("expected 1 to 32, or with the unit up to 1024GiB")
}

#[test]
fn a_large_number_needs_its_unit() {
    let read = ["32", "33", "33GiB", "1024GiB", "1025GiB", "0", "GiB"].map(|it| gibibytes(it).ok());
    assert_eq!(read, [Some(32), None, Some(33), Some(1024), None, None, None]);
}
