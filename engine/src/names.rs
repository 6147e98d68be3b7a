//! "Did you mean": the known name nearest to a misspelled one.

/// The name nearest to `wrong`, if one is near enough to be meant: at most a third of its
/// characters, and at most three, are added, left out or changed.
pub(crate) fn nearest<'a>(
    wrong: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let limit = (wrong.chars().count() / 3).clamp(1, 3);
    known
        .into_iter()
        .map(|name| (strsim::levenshtein(&wrong.to_lowercase(), &name.to_lowercase()), name))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, name)| name)
}

/// The end of an error message that names `hint`, or nothing.
pub(crate) fn did_you_mean(hint: Option<&str>) -> String {
    hint.map(|name| format!("; did you mean {name}?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_name_is_found_and_a_far_one_is_not() {
        let known = ["Airport", "Country", "Runway"];
        assert_eq!(nearest("Airprot", known), Some("Airport"));
        assert_eq!(nearest("airport", known), Some("Airport"));
        assert_eq!(nearest("Runwya", known), Some("Runway"));
        assert_eq!(nearest("Passenger", known), None);
        assert_eq!(nearest("", known), None);
    }
}
